# shellcheck shell=sh
# For the hosts of a lab. Debian 13 has no xpra.

minimal trixie "$(grep -vx xpra ./packages.txt) pipewire-audio pulseaudio-utils openbox x2gokdriveclient"
