# shellcheck shell=sh
# A Debian system that is arranged as Enterprise Linux 8: its package manager, paths, modes,
# names of PAM files and units, and no close_range(2). It still has Debian's builds of all programs, and no SELinux.

standard bookworm 'openssh-server openssh-client xterm curl wget x2goserver x2goserver-extensions libnotify-bin x11-utils
    libpam-systemd dbus dnf rpm gnupg firewalld python3-seccomp'

chroot "$ROOT" sh -e <<'END'
rm /usr/bin/apt /usr/bin/apt-get /usr/bin/dpkg /etc/debian_version /etc/os-release /etc/default/locale -f
printf 'ID=rocky\nID_LIKE="rhel centos fedora"\nVERSION_ID=8.10\nPLATFORM_ID="platform:el8"\n' >/etc/os-release
echo 'Rocky Linux release 8.10' >/etc/redhat-release
userdel www-data
mkdir -p /etc/yum.repos.d /etc/pki/rpm-gpg /etc/pki/ca-trust/extracted/pem
touch /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem
rm -f /etc/ssl/certs/ca-certificates.crt

cd /etc/pam.d
cat common-auth common-account common-password common-session >password-auth
cp password-auth system-auth
rm common-*
sed -i -E 's/^@include common-(auth|account|password|session).*/\1 include system-auth/' * /usr/lib/pam.d/*

rm -r /etc/ssh/sshd_config.d
sed -i '/^Include/d' /etc/ssh/sshd_config
echo 'AuthorizedKeysFile .ssh/authorized_keys' >>/etc/ssh/sshd_config
chmod 600 /etc/ssh/sshd_config

cd /usr/lib/systemd/system
rm -f ssh.socket /etc/systemd/system/sshd.service /etc/systemd/system/*/ssh.service /etc/init.d/x2goserver /etc/init.d/ssh
mv ssh.service sshd.service
mv x2goserver.service x2gocleansessions.service

# The setgid program of x2goserver has the path of its script built in.
mv /usr/lib/x2go /usr/lib64/x2go
install -D -t /usr/lib/x2go /usr/lib64/x2go/*wrapper.pl
sed -i 's|base/lib/x2go|base/lib64/x2go|' /usr/bin/x2gopath

# All processes inherit the filter from the first one.
mkdir /usr/lib/systemd/real
mv /usr/lib/systemd/systemd /usr/lib/systemd/real
install /dev/null /usr/lib/systemd/systemd
cat >/usr/lib/systemd/systemd <<'PYTHON'
#!/usr/bin/python3
import errno, os, seccomp, sys
if os.getpid() == 1:
    old_kernel = seccomp.SyscallFilter(seccomp.ALLOW)
    old_kernel.set_attr(seccomp.Attr.CTL_NNP, 0)
    old_kernel.add_rule(seccomp.ERRNO(errno.ENOSYS), "close_range")
    old_kernel.load()
os.execv("/usr/lib/systemd/real/systemd", sys.argv)
PYTHON

# One package tells dnf what Enterprise Linux 8 with EPEL provides, so a need for anything newer fails.
mkdir -p /etc/rpm
echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
{
    printf '%s\n' 'Name: base' 'Version: 8' 'Release: 1' 'Summary: -' 'License: -'
    echo 'Provides: system-release, system-release(releasever) = 8, systemd, x2goserver, /bin/sh, /bin/bash, rtld(GNU_HASH)'
    for library in libc.so.6 libm.so.6 libdl.so.2 libpthread.so.0 librt.so.1 ld-linux-x86-64.so.2; do
        for version in '' GLIBC_2.2.5 $(seq -f GLIBC_2.3.%g 2 4) $(seq -f GLIBC_2.%g 3 28); do
            echo "Provides: $library($version)(64bit)"
        done
    done
    for version in '' GCC_3.0 GCC_3.3 GCC_4.2.0; do echo "Provides: libgcc_s.so.1($version)(64bit)"; done
    printf '%s\n' 'Provides: libpam.so.0()(64bit), libpam.so.0(LIBPAM_1.0)(64bit)' %description %files
} >/tmp/base.spec
rpmbuild -bb --quiet --define '_topdir /tmp/base' /tmp/base.spec
rpm --install /tmp/base/RPMS/*/base-*.rpm
rm -r /tmp/base*
END
