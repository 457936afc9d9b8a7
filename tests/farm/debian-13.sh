# Creates the root folder $1 with Debian 13 and the packages of the farm tests, unless it exists.
# Uses the mirror and the configuration of apt on this machine.

# Tests run concurrently, in several processes.
exec 9>"$1.lock"
flock 9
# Debian 13 has no xpra, and no farm test uses haproxy or pgbouncer. Its x2goserver needs the last package to resume sessions, but does not depend on it.
packages=$(grep -vxE 'xpra|haproxy|pgbouncer' "$(dirname "$0")/packages.txt" | paste -sd,),libencode-locale-perl
if [ "$packages" = "$(cat "$1/packages" 2>&1)" ]; then exit; fi
rm -rf "$1" "$1.new"
mmdebstrap --quiet --variant=essential --include="$packages" \
    --aptopt='APT::Install-Recommends "false"' --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
    trixie "$1.new"
echo "$packages" >"$1.new/packages"
mv "$1.new" "$1"
