# shellcheck shell=sh
# A new Debian testing for the commands of the README. As on Ubuntu 25.10 and later, sudo and most coreutils are those in Rust.

# The lists of testing expire within days, so a machine that uses a snapshot must pass on its own setting for that.
expiry="Acquire::Check-Valid-Until \"$(apt-config dump --format %v --no-empty Acquire::Check-Valid-Until | grep . || echo true)\""
standard testing 'libpam-google-authenticator openssh-server rust-coreutils sudo sudo-rs wget' --aptopt="$expiry" \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*'
set -- x2goserver x2goserver-extensions openssh-client libencode-locale-perl libnotify-bin x11-utils xterm
download "$@"
download "$@" --no-install-recommends mate-desktop-environment mate-notification-daemon

for path in "$ROOT"/usr/lib/cargo/bin/coreutils/*; do
    name=${path##*/}
    case $name in cp | mv | rm) continue ;; esac
    if grep -qxF "/usr/bin/$name" "$ROOT/var/lib/dpkg/info/coreutils.list"; then
        ln -sf "${path#"$ROOT"}" "$ROOT/usr/bin/$name"
    fi
done
ln -sf /usr/lib/cargo/bin/sudo "$ROOT/usr/bin/sudo"
