# shellcheck shell=sh
# The packages embed these functions, because a purge can't run our programs.

# name_kept_keys DESCRIPTION PATH...
name_kept_keys() {
    description=$1
    shift
    grep -Rls --devices=skip -e '-BEGIN .*PRIVATE KEY-' -e '-BEGIN X2GO CA FILE ' "$@" | sort -u | while read -r key; do
        echo "Kept $description in $key. Delete it before you give this disk away." >&2
    done
}

name_shared_host_keys() {
    if [ -e /var/lib/x2gobroker-setup/shares-host-keys ]; then
        echo "Kept the SSH host keys, which other brokers have, too. Replace them before you give this disk away." >&2
    fi
    name_kept_keys "an earlier SSH host key" /etc/ssh/*.before-x2gobroker
}
