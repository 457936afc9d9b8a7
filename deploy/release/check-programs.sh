# Starts each shipped program with the glibc of Enterprise Linux 8: check-programs.sh CPU PROGRAMS NAME...
# Runs in the system of create-system.sh.

cpu=$1 programs=$2
shift 2
libraries=/opt/toolchain/$cpu-conda-linux-gnu/sysroot
[ "$cpu" = "$(uname -m)" ] || emulator=qemu-$cpu
start() {
    LD_BIND_NOW=1 $emulator "$libraries/lib64/ld-2.28.so" --inhibit-cache --library-path \
        "$libraries/lib64:$libraries/usr/lib64:$(echo /opt/toolchain/lib/gcc/"$cpu"-conda-linux-gnu/*)" "$@"
}
fail() {
    echo "$name: $1" >&2
    exit 1
}

for name in "$@"; do
    if readelf --dynamic "$programs/$name" | grep -E 'RPATH|RUNPATH'; then fail 'it has its own path for libraries'; fi
    # Some programs have no --version, but their errors begin with their names, too. The loader's errors don't.
    printed=$(start "$programs/$name" --version 2>&1) || :
    case $printed in
    "$name "*"+$X2GOBROKER_COMMIT" | "x2gobroker-agent: "* | "x2gobroker-oidc: "* | "x2golistsessions: "*) ;;
    *) fail "it does not start: $printed" ;;
    esac
done
# This runs the cryptography, which is C and assembler.
start "$programs/x2gobroker-ca" init --farm test --dir /tmp/ca >/dev/null
