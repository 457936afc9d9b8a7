# shellcheck shell=sh
# GNOME on KDrive, and Firefox.

minimal trixie "$(grep -vE 'desktop-base|featherpad|mate|mousepad|xfce' ./desktops.txt) gnome-session gnome-session-xsession
    mesa-utils x2gokdriveclient x2goserver-x2gokdrive firefox-esr xvfb"
