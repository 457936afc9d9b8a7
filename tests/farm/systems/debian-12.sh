# shellcheck shell=sh
# For the hosts of a lab. The tests themselves also run here, see enter-system.sh.

minimal bookworm "$(cat ./packages.txt ./tools.txt)"
# Its test starts it. `systemd-analyze verify` would report a deprecated setting in its unit.
rm "$ROOT/etc/systemd/system/multi-user.target.wants/freeradius.service"
