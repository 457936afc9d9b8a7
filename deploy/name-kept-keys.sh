# shellcheck shell=sh
# The packages embed this function, because a purge can't run our programs: name_kept_keys DESCRIPTION PATH...
name_kept_keys() {
    description=$1
    shift
    grep -Rls --devices=skip -e '-BEGIN .*PRIVATE KEY-' -e '-BEGIN X2GO CA FILE ' "$@" | sort -u | while read -r key; do
        echo "Kept $description in $key. Delete it before you give this disk away." >&2
    done
}
