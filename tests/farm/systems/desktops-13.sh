# shellcheck shell=sh
# MATE and XFCE, each with its screen saver.

minimal trixie "$(cat ./desktops.txt) xfce4-screensaver"
