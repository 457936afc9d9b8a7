# Creates the root folder $1 with Debian and the packages of the farm tests, unless it is up to date.
# The name of the folder selects the release.

list=$(cat "$(dirname "$0")/packages.txt")
case ${1##*/} in
debian-12)
    # The tests themselves run here, see enter-system.sh.
    release=bookworm
    list="$list $(cat "$(dirname "$0")/tools.txt")"
    ;;
debian-13)
    # Debian 13 has no xpra.
    release=trixie
    list="$(echo "$list" | grep -vx xpra) pipewire-audio pulseaudio-utils"
    ;;
demo-system)
    # For `cargo xtask demo --desktop`: MATE, and no clients. Programs that were built on Debian 12 or 13 run here.
    release=trixie
    list="$(echo "$list" | grep -vE 'chromium|fish|krb5|nginx|novnc|postgresql|pyhoca|python|remote-logon|xpra')
        mate-desktop-environment-core dbus-x11 fonts-dejavu-core librsvg2-common pluma pulseaudio pulseaudio-utils python3 xdg-user-dirs"
    ;;
desktops-12)
    # Debian 12 has no xfce4-screensaver, and its xscreensaver does not run on x2goagent. XFCE uses MATE's there.
    release=bookworm
    list=$(cat "$(dirname "$0")/desktops.txt")
    ;;
desktops-13)
    release=trixie
    list="$(cat "$(dirname "$0")/desktops.txt") xfce4-screensaver"
    ;;
*)
    echo "$1 must be named debian-12, debian-13, desktops-12, desktops-13 or demo-system" >&2
    exit 2
    ;;
esac
packages=$(echo $list | tr ' ' ,)

# Tests run concurrently, in several processes.
exec 9>"$1.lock"
flock 9
if [ "$packages" = "$(cat "$1/packages" 2>&1)" ]; then exit; fi
rm -rf --one-file-system "$1" "$1.new"
# In namespaces of its own, so that an interrupted run leaves no mounts behind. Tests turn on pam_krb5 and pam_tmpdir.
unshare --mount mmdebstrap --quiet --variant=apt --include="$packages" --skip=cleanup/apt/lists \
    --aptopt='APT::Install-Recommends "false"' --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/help/*' \
    --dpkgopt='path-exclude=/usr/share/pam-configs/krb5' --dpkgopt='path-exclude=/usr/share/pam-configs/tmpdir' \
    "$release" "$1.new"
echo "$packages" >"$1.new/packages"
mv "$1.new" "$1"
