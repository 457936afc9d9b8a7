# shellcheck shell=sh
# MATE and XFCE. Debian 12 has no xfce4-screensaver, and its xscreensaver does not run on x2goagent, so XFCE uses MATE's.

minimal bookworm "$(cat ./desktops.txt)"
