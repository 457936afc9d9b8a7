# shellcheck shell=sh
# For `cargo xtask demo --desktop`: MATE, and no clients. Programs that were built on Debian 12 or 13 run here.

minimal trixie "$(grep -vE 'chromium|fish|krb5|nginx|novnc|postgresql|pyhoca|python|remote-logon|xpra' ./packages.txt)
    mate-desktop-environment-core dbus-x11 fonts-dejavu-core librsvg2-common openbox pluma pulseaudio pulseaudio-utils python3 xdg-user-dirs"
