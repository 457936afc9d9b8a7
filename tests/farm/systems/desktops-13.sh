# shellcheck shell=sh
# MATE and XFCE, each with its screen saver, and KDrive, which Debian 12 lacks.

minimal trixie "$(cat ./desktops.txt) xfce4-screensaver mesa-utils pluma x2gokdriveclient x2goserver-x2gokdrive"
