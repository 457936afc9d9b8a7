#!/bin/sh
# The programs of a host below a root directory, each as a link to this file. Ours are the real ones.
#
# The folder "state" stands for the running system. There, a unit's file says what its service has read at its start.
set -eu
root=${0%/usr/*} name=${0##*/}
cd "$root"

loaded_by() {
    case $1 in
    ssh.service) cat etc/ssh/sshd_config.d/*.conf etc/ssh/key ;;
    x2goserver.service) cat etc/x2go/x2goserver.conf ;;
    x2gobroker-daemon.service) cat etc/x2go/broker/defaults.conf && ls etc/x2go/pki/broker/leaf.crt state/x2gobroker:* ;;
    x2gobroker-agentd.service) cat etc/x2go/x2gobroker-agentd.toml state/drop-ins ;;
    x2gobroker-renew.service) ls etc/x2go/pki/*/ca-address var/lib/x2gobroker-spare-ca/ca.pem ;;
    x2gobroker-ca.service) timeout 200 sh -c 'until grep -q "is ready" run/ca.log; do sleep 0.02; done' ;;
    esac 2>/dev/null || true
}

start() {
    echo "$1" >>run/starts
    if [ -e "run/$1.fails" ]; then
        rm -f "run/$1.fails" "state/$1"
        exit 1
    fi
    loaded_by "$1" >"state/$1"
}

systemctl() {
    verb=$1
    shift
    if [ "$verb" = daemon-reload ]; then cat etc/systemd/system/*/*.conf >state/drop-ins 2>/dev/null || true; fi
    for unit; do
        case $verb:$unit in
        *:-* | reset-failed:*) ;;
        show:*)
            echo LoadState=loaded
            [ ! -e "state/$unit" ] || echo ActiveState=active
            [ ! -e "state/$unit.enabled" ] || echo UnitFileState=enabled
            ;;
        enable:*) : >"state/$unit.enabled" ;;
        disable:*) rm -f "state/$unit" "state/$unit.enabled" ;;
        stop:*) rm -f "state/$unit" ;;
        start:*) [ -e "state/$unit" ] || start "$unit" ;;
        try-*) [ ! -e "state/$unit" ] || start "$unit" ;;
        *restart:*) start "$unit" ;;
        *) exit 2 ;;
        esac
    done
}

# Prints the lines of a file of sshd, with the files that it includes.
expand() {
    while read -r keyword value; do
        case $keyword in
        Include) for file in ${value#/} $value; do
            case $file in etc/* | "$root"/*) [ ! -e "$file" ] || expand "$file" ;; esac
        done ;;
        '#'* | '') ;;
        *) echo "$keyword $value" ;;
        esac
    done <"$1"
}

sshd() {
    [ "${2-}" = -f ] || set -- -T -f etc/ssh/sshd_config
    {
        expand "$3"
        printf '%s\n' 'AuthorizedKeysFile .ssh/authorized_keys' 'PerSourcePenaltyExemptList none'
    } | awk '$1 == "Nonsense" { exit 1 } !seen[$1]++ { $1 = tolower($1); print }'
}

id() {
    for user; do :; done
    [ -e "state/$user:$user" ]
    for file in "state/$user":*; do
        if [ "$3" = --name ]; then printf '%s\0' "${file#*:}"; else printf '1\0'; fi
    done
}

sysusers() {
    if [ -e "etc/sysusers.d/$1" ]; then user=x2gobroker-agent; else user=x2gobroker; fi
    touch "state/$user:$user" "state/$user:x2gouser"
}

# The hosts are folders beside this one, with the name or the address of a destination.
ssh() {
    key=
    while [ "$1" != -- ]; do
        [ "$1" != -i ] || key=$2
        shift
    done
    [ ! -e "../$2/run/is-off" ] || exit 255
    if [ -n "$key" ]; then
        grep -qsFf "$key.pub" "../$2/root/.ssh/authorized_keys" || exit 255
    else
        [ ! -e "../$2/run/refuses-root" ] || exit 255
    fi
    program=$(realpath "../$2")$3
    if [ -e "../$2/run/requests" ]; then
        tee "../$2/run/requests" | "$program" "$4"
        exit
    fi
    shift 3
    exec "$program" "$@"
}

case $name in
x2gobroker-*) exec "run/programs/$name" "$@" --root "$root" ;;
x2gobroker) [ ! -e run/check-config.fails ] ;;
systemctl) systemctl "$@" ;;
ssh) ssh "$@" ;;
sshd) sshd "$@" ;;
id) id "$@" ;;
systemd-sysusers) sysusers "$@" ;;
getent) [ -e "state/$2:$2" ] && echo "$2:x:1:1::/var/lib/$2:/usr/sbin/nologin" ;;
gpasswd) rm "state/$2:$3" ;;
chgrp) echo "$1" >state/group-of-helper ;;
chmod | chown | findmnt) ;;
*) exit 2 ;;
esac
