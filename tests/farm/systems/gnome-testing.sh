# shellcheck shell=sh
# Debian testing with MATE, and with a GNOME that has no X11 session. GNOME Flashback can be added.

# The lists of testing expire within days, so a machine that uses a snapshot must pass on its own setting for that.
expiry="Acquire::Check-Valid-Until \"$(apt-config dump --format %v --no-empty Acquire::Check-Valid-Until | grep . || echo true)\""
minimal testing "$(cat ./server.txt) dbus-user-session gnome-session iproute2 libpam-systemd mate-session-manager procps systemd
    x2goserver-x2gokdrive" --aptopt="$expiry"
download gnome-session-flashback
