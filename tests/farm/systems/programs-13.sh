# shellcheck shell=sh
# Large programs that sites publish, without a desktop. Java's package fails without the folder for its man pages.
# Without its plug-in for GTK, LibreOffice crashes on x2goagent.

minimal trixie "$(grep -vE 'desktop-base|featherpad|mate|mousepad|pyatspi|xfce' ./desktops.txt) default-jre emacs-gtk firefox-esr jedit
    libreoffice-calc libreoffice-gtk3 libreoffice-writer" --setup-hook="mkdir -p '$ROOT/usr/share/man/man1'"
