	# The administrator's files, such as the HTTPS key, must not go to the next user or group with the same ID. Root gets
	# those in the folders that no other account can change. For any others, the name stays.
	give_up_files_of() {
		for folder in /etc/x2go /etc/x2go/broker /etc/x2go/broker/ssl; do
			chown --no-dereference --from="$1" root "$folder" "$folder"/* 2>/dev/null || true
			chown --no-dereference --from=":$1" :root "$folder" "$folder"/* 2>/dev/null || true
		done
		left=$(for kind in -user -group; do find /etc/x2go "$kind" "$1" 2>/dev/null || true; done | head -n 1)
		[ -z "$left" ] || echo "$1 is not removed, because $left belongs to it." >&2
		[ -z "$left" ]
	}
	# It would try to renew the removed certificates until the next start.
	[ ! -d /run/systemd/system ] || systemctl try-restart x2gobroker-renew.service 2>/dev/null || true
	# The account and its files belong to x2gobroker-daemon and x2gobroker-agent. A package that was
	# removed, but not purged, still has keys of the account.
	if ! dpkg-query --show --showformat='${db:Status-Status} ${Package}\n' \
		x2gobroker-daemon x2gobroker-agent 2>/dev/null |
		grep -qv -e '^not-installed ' -e " $DPKG_MAINTSCRIPT_PACKAGE\$"; then
		# With an unknown owner in this list, dpkg would stop working.
		dpkg-statoverride --list | while read -r owner group mode path; do
			case "$owner:$group" in
			x2gobroker:* | *:x2gobroker | *:x2gobroker-users)
				dpkg-statoverride --remove "$path" ;;
			esac
		done
		rm -rf /var/lib/x2gobroker /var/log/x2gobroker
		# The gateway first, since it is a member of the other group.
		for account in x2gobroker-gateway x2gobroker-oidc x2gobroker; do
			! getent passwd $account >/dev/null || ! give_up_files_of $account || userdel $account || true
		done
		! getent group x2gobroker-users >/dev/null || ! give_up_files_of x2gobroker-users || groupdel x2gobroker-users || true
	fi
	for folder in /etc/x2go/broker /etc/x2go/pki /etc/x2go; do
		[ ! -d "$folder" ] || rmdir --ignore-fail-on-non-empty "$folder"
	done
