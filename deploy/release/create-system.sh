# Creates the root folder $1, in which releases are built, unless this script has created it before.
# It is a Debian 12 with the tools for both kinds of packages, and C compilers for glibc 2.28 in /opt/toolchain.

system=$1
if cmp -s "$0" "$system/recipe"; then exit; fi
rm -rf --one-file-system "$system" "$system.new"

packages=apt-utils,binutils-aarch64-linux-gnu,createrepo-c,debhelper,gnupg,lintian,qemu-user,rpm,rpmlint
# debhelper derives the dependencies of the packages from these libraries.
packages=$packages,libc6:arm64,libgcc-s1:arm64,libpam0g:arm64
# In namespaces of its own, so that an interrupted run leaves no mounts behind.
unshare --mount mmdebstrap --quiet --variant=apt --architectures=amd64,arm64 --include=$packages \
    --aptopt='APT::Install-Recommends "false"' --dpkgopt=force-unsafe-io bookworm "$system.new"

# Exact versions, since other compilers produce other bytes. The sysroots contain the glibc of Enterprise Linux 8.
toolchain=$system.new/opt/toolchain
MAMBA_ROOT_PREFIX=$system.new/tmp/mamba micromamba create --quiet --yes --channel conda-forge --override-channels \
    --prefix "$toolchain" --relocate-prefix /opt/toolchain \
    cargo-deny==0.19.0 \
    gcc_impl_linux-64==14.3.0 binutils_impl_linux-64==2.46.1 sysroot_linux-64==2.28 \
    gcc_impl_linux-aarch64==14.3.0 binutils_impl_linux-aarch64==2.45.1 sysroot_linux-aarch64==2.28
rm -rf "$system.new/tmp/mamba"

# The sysroots have no libpam, and Debian's needs a newer glibc. The linker needs only the names of its functions.
for function in acct_mgmt authenticate chauthtok end get_item set_item start strerror; do
    echo "void pam_$function(void) {}"
done >"$system.new/tmp/pam.c"
echo 'LIBPAM_1.0 { pam_*; };' >"$system.new/tmp/pam.map"
for cpu in x86_64 aarch64; do
    # Otherwise, these compilers write the folder of their own libraries into each program, as an RPATH.
    find "$toolchain/lib/gcc/$cpu-conda-linux-gnu" -name '*specs' -exec sed -i 's| *-rpath /opt/toolchain/lib||' {} +
    libraries=/opt/toolchain/$cpu-conda-linux-gnu/sysroot/usr/lib64
    chroot "$system.new" /opt/toolchain/bin/$cpu-conda-linux-gnu-gcc -shared -o $libraries/libpam.so.0 \
        -Wl,-soname,libpam.so.0,--version-script,/tmp/pam.map /tmp/pam.c
    ln -s libpam.so.0 "$system.new$libraries/libpam.so"
done
rm "$system.new"/tmp/pam.*

cp "$0" "$system.new/recipe"
mv "$system.new" "$system"
