# shellcheck shell=sh
# Large programs that sites publish, without a desktop. Java's package fails without the folder for its man pages.

minimal trixie "$(grep -vE 'desktop-base|featherpad|mate|mousepad|pyatspi|xfce' ./desktops.txt) default-jre jedit
    libreoffice-calc libreoffice-writer" --setup-hook="mkdir -p '$ROOT/usr/share/man/man1'"
