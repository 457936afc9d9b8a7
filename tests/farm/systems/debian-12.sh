# shellcheck shell=sh
# For the hosts of a lab. The tests themselves also run here, see enter-system.sh.

minimal bookworm "$(cat ./packages.txt ./tools.txt)"
