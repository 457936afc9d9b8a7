# shellcheck shell=sh
# A new system for the commands of the README. Without manuals, the desktop is installed faster.

standard trixie 'libpam-google-authenticator openssh-server sudo wget' \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*'
set -- x2goserver x2goserver-extensions openssh-client libencode-locale-perl libnotify-bin x11-utils xterm zutty
download "$@"
download "$@" --no-install-recommends mate-desktop-environment mate-notification-daemon
download "$@" mate-desktop-environment
