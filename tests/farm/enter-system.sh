# Cargo's runner for `cargo xtask test --farm`: enter-system.sh SYSTEM TEST-PROGRAM [ARGUMENT...]
#
# Ignored tests run with the root folder SYSTEM, which has the software that they need, so this machine
# does not need it. They keep the machine's network and /tmp, the sources, the build, and the Rust toolchain.
# Other tests run directly, as they do without --farm. The demo with desktops and the build of the released version also run
# in a system.

system=$1
shift
case " $* " in
*" --list "*) exec "$@" ;;
*" --ignored "* | *" --desktop "* | */build-released.sh*) ;;
*) exec "$@" ;;
esac

workspace=$(cd "$(dirname "$0")/../.." && pwd)
target=${system%/*/*}
toolchain=$(rustc --print sysroot)
export CARGO="$toolchain/bin/cargo" CARGO_HOME="${CARGO_HOME:-$HOME/.cargo}"
export PATH="/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$toolchain/bin"

exec unshare --mount --propagation private sh -ec '
    system=$1 folder=$PWD
    mount --bind "$system" "$system"
    for kernel in /dev /proc /sys; do mount --rbind $kernel "$system$kernel"; done
    mount -t tmpfs -o mode=755 run "$system/run"
    for shared in /tmp "${TMPDIR:-/tmp}" "$2" "$3" "$4" "$CARGO_HOME"; do
        # A toolchain of the distribution would hide the programs of the system.
        if [ "$shared" = /usr ] || [ ! -d "$shared" ]; then continue; fi
        mkdir -p "$system$shared"
        mount --bind "$shared" "$system$shared"
    done
    # Cargo and curl may download through a proxy that only this machine trusts.
    trusted=${CARGO_HTTP_CAINFO:-/etc/ssl/certs/ca-certificates.crt}
    if [ -f "$trusted" ]; then
        export CARGO_HTTP_CAINFO=/run/machine-ca.crt
        cp "$trusted" "$system$CARGO_HTTP_CAINFO"
    fi
    shift 4
    # Not chroot: tests enter mount namespaces of their own, which would undo it.
    cd "$system"
    pivot_root . mnt
    umount --lazy /mnt
    cd "$folder"
    exec "$@"
' enter "$system" "$workspace" "$target" "$toolchain" "$@"
