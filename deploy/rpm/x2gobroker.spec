# The packages for Enterprise Linux 8 and 9. build.sh runs this in a copy of deploy/ that has the programs in programs/.
# It uses no macros of systemd or Red Hat, so that other distributions can build it, too.

%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# The same bytes from each build, in formats that Enterprise Linux 8 reads.
%global _buildhost build
%global source_date_epoch_from_changelog 0
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _binary_payload w2.xzdio
%global _binary_filedigest_algorithm 8

# Creates the accounts of a file in sysusers.d, which must exist before files get their groups.
%define create_accounts() %{expand:
systemd-sysusers --replace=/usr/lib/sysusers.d/%1 - <<'END'
%(grep -v '^#' %{_sourcedir}/sysusers.d/%1)
END
}
# After an update, the running ones of these units start again. Packages neither enable nor start any.
%define restart_units() %{expand:
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    [ $1 -eq 1 ] || systemctl try-restart %* || :
fi
}
%define remove_units() %{expand:
if [ $1 -eq 0 ]; then
    systemctl disable --quiet %* || :
    [ ! -d /run/systemd/system ] || systemctl stop %* || :
fi
}
# After a downgrade, a unit that the earlier version lacks is still running.
%define stop_if_gone() %{expand:
[ -e /usr/lib/systemd/system/%1 ] || systemctl stop %1 2>/dev/null || :
systemctl reset-failed %1 2>/dev/null || :
}
%define name_kept_keys %(grep -v '^#' %{_sourcedir}/name-kept-keys.sh)
%global broker_config /etc/x2go/x2gobroker.conf
%global new_marker /run/x2gobroker-new-profiles
%global profiles /etc/x2go/broker/x2gobroker-sessionprofiles.conf
# Tells the script after the installation that the earlier configuration meant RSA keys.
%global rsa_marker /etc/x2go/.x2gobroker-keeps-rsa

Name: x2gobroker
Version: %{program_version}
Release: %{build_id}
Summary: X2Go session broker
License: AGPL-3.0-or-later
Group: Applications/Internet
Packager: x2gobroker as a mesh

%description
A session broker for X2Go without a central server.

%package daemon
Summary: X2Go session broker
Requires: x2gobroker-common >= %{version}-%{release}
Requires(pre): systemd
Recommends: openssh-clients, systemd-pam
Suggests: js-jquery, xpra
Provides: x2gobroker = %{version}, x2gobroker-authservice = %{version}
Provides: x2gobroker-loadchecker = %{version}, x2gobroker-ssh = %{version}, x2gobroker-wsgi = %{version}
Obsoletes: x2gobroker < 0.1, x2gobroker-authservice < 0.1, x2gobroker-loadchecker < 0.1, x2gobroker-ssh < 0.1, x2gobroker-wsgi < 0.1

%description daemon
Tells X2Go Client which desktops a user may start, and on which X2Go server of
the farm. Any number of brokers can serve the same farm.

%package agent
Summary: X2Go session broker: agent of an X2Go server
Requires: x2gobroker-common >= %{version}-%{release}, x2goserver
Requires(pre): systemd, x2goserver
Recommends: dbus-tools, libnotify, procps-ng, systemd-pam, xorg-x11-utils, xterm
Suggests: x2gobroker-browser

%description agent
Reports the sessions and the load of an X2Go server to the brokers of its farm,
and decides who may start a session there.

The package contains a setuid program, x2gobroker-agent. Only root and the
user x2gobroker may run it, to suspend and terminate sessions and to install
temporary SSH keys.

%package browser
Summary: X2Go session broker: desktops in a browser
BuildArch: noarch
Requires: x2gobroker-agent >= %{version}-%{release}, nxproxy, tigervnc-server-minimal
Recommends: openbox, (pulseaudio or (wireplumber and pipewire-pulseaudio and pipewire-alsa)), x2goserver-xsession

%description browser
Install this on each X2Go server whose desktops users should be able to open
in a web browser. It depends on the agent and the programs that this needs.

%package common
Summary: X2Go session broker: tools for all hosts

%description common
Tools that join a host to a farm, renew its certificates, show the state of
X2Go servers and drain them.

%package ca
Summary: X2Go session broker: certification authority of a farm
Requires(pre): systemd
Recommends: x2gobroker-common

%description ca
Issues the certificates with which the brokers and X2Go servers of a farm
recognise each other. One host of the farm needs it.

%prep

%build

%install
sh -e install.sh %{buildroot} "$PWD/programs" >/dev/null
sh -e rpm/file-lists.sh
rm -r %{buildroot}/usr/share/licenses/x2gobroker %{buildroot}/usr/lib/pam.d %{buildroot}/usr/lib/x2go/extensions
install -m 755 -t %{buildroot}/usr/lib/x2gobroker rpm/connect-agent x2goserver/000_x2gobroker-wake
install -D -m 644 rpm/README.browser %{buildroot}/usr/share/doc/x2gobroker-browser/README
install -m 644 -t %{buildroot}/etc/pam.d rpm/pam.d/*
install -D -m 644 -t %{buildroot}/usr/lib/firewalld/services rpm/firewalld/*
install -D -m 644 -t %{buildroot}/usr/share/selinux/packages rpm/x2gobroker-keys-command.cil
for package in daemon agent common ca; do
    install -D -m 644 -t %{buildroot}/usr/share/licenses/x2gobroker-$package LICENSE programs/third-party-licences.txt
done
mkdir -p %{buildroot}/usr/share/bash-completion/completions
$EMULATOR programs/x2gobrokerctl completion bash >%{buildroot}/usr/share/bash-completion/completions/x2gobrokerctl
cd %{buildroot}/usr
sed -i 's/^SocketGroup=www-data/SocketGroup=apache/' lib/systemd/system/x2gobroker-daemon.socket
# rpm replaces a configuration that was never edited. That must not allow file transfers, so only a new file does.
sed -i 's/^broker-browser-files=both$/#&/' %{buildroot}%{profiles}
gzip -9 --no-name share/man/man*/*
ln -s ../sbin/x2gobroker-daemon bin/x2gobroker-daemon
ln -s ../man1/x2gobroker-daemon.1.gz share/man/man8/x2gobroker-daemon-debug.8.gz

%pre daemon
[ -e %{profiles} ] || touch %{new_marker}
%create_accounts x2gobroker.conf
if [ -e %{broker_config} ] && ! grep -q '^autologin-key-type' %{broker_config}; then
    touch %{rsa_marker}
fi

%post daemon
# rpm replaces a configuration that was never edited. That must not change the keys that clients get.
if [ -e %{rsa_marker} ]; then
    if grep -qx 'autologin-key-type = ecdsa' %{broker_config}; then
        sed -i 's/^autologin-key-type = ecdsa$/autologin-key-type = rsa/' %{broker_config}
    fi
    unlink %{rsa_marker}
fi
if [ -e %{new_marker} ]; then
    sed -i 's/^#\(broker-browser-files=both\)$/\1/' %{profiles}
    unlink %{new_marker}
fi
systemd-tmpfiles --create x2gobroker-daemon.conf || :
# x2gobroker-setup 0.2.0 could copy the private key into the certificate file, which all users can read.
x2gobroker-setup --withdraw-exposed-key || :
# Version 0.5.0 records the revisions of shared files only for root.
x2gobroker-setup --publish-revisions || :
[ $1 -eq 1 ] || x2gobroker new-refusals || :
# The authservice must not stop before the broker has answered its last clients. They would read "Access denied".
was_active=
if [ $1 -gt 1 ] && systemctl is-active --quiet x2gobroker-daemon.service; then
    if ! x2gobroker check-config --start-only; then
        echo "The broker is not restarted. Correct these errors, and run:" \
            "systemctl try-restart x2gobroker-authservice x2gobroker-gateway x2gobroker-daemon" >&2
        exit 0
    fi
    was_active=yes
    systemctl stop x2gobroker-daemon.service 2>/dev/null || :
fi
%restart_units x2gobroker-authservice.service x2gobroker-gateway.service x2gobroker-loadchecker.service
[ -z "$was_active" ] || systemctl start x2gobroker-daemon.service || :

%preun daemon
%remove_units x2gobroker-daemon.socket x2gobroker-loadchecker.socket
%remove_units x2gobroker-daemon.service x2gobroker-gateway.service x2gobroker-loadchecker.service x2gobroker-authservice.service

%postun daemon
%stop_if_gone x2gobroker-policy.timer

%pre agent
%create_accounts x2gobroker-agent.conf

%post agent
# rpm has reset the group that x2gobroker-setup --separate-accounts gave this file.
if [ -e /etc/systemd/system/x2gobroker-task@.service.d/10-own-account.conf ]; then
    echo 'z /usr/lib/x2go/x2gobroker-agent 4750 root x2gobroker-agent' | systemd-tmpfiles --create - || :
fi
/usr/lib/x2gobroker/connect-agent on || :
if [ -e /etc/x2go/x2gobroker-agentd.toml ] && ! x2gobroker-agentd --show-config >/dev/null; then
    echo "The agent is not restarted. Correct the error, and run: systemctl try-restart x2gobroker-agentd" >&2
    exit 0
fi
%restart_units x2gobroker-agentd.service

%preun agent
%remove_units x2gobroker-agentd.service x2gobroker-task.socket x2gobroker-xpra.socket
[ $1 -ne 0 ] || /usr/lib/x2gobroker/connect-agent off || :

%postun agent
%stop_if_gone x2gobroker-logins.socket

%post common
%restart_units x2gobroker-renew.service

%preun common
%remove_units x2gobroker-renew.service x2gobroker-usage.timer

%pre ca
%create_accounts x2gobroker-ca.conf

%post ca
%restart_units x2gobroker-ca.service

%preun ca
%remove_units x2gobroker-ca.service

%postun ca
%name_kept_keys
[ $1 -ne 0 ] || name_kept_keys "a key of the farm's CA" /var/lib/x2gobroker-ca* /var/lib/x2gobroker-spare-ca

%postun common
%name_kept_keys
[ $1 -ne 0 ] || name_kept_keys "a private key" /etc/x2go /var/lib/x2gobroker-setup
[ $1 -ne 0 ] || name_shared_host_keys
for secret in /etc/x2go/broker/sign-on.toml /etc/x2go/x2gobroker-agentd.pgpass; do
    [ $1 -ne 0 ] || [ ! -e $secret ] || echo "Kept a secret in $secret. Delete it before you give this disk away." >&2
done

%files daemon -f x2gobroker-daemon.files
%license /usr/share/licenses/x2gobroker-daemon
%dir /etc/fail2ban
%dir /etc/fail2ban/filter.d
%dir /etc/x2go
%dir /etc/x2go/broker
%dir /usr/lib/x2gobroker
%dir /usr/lib/systemd/system/ssh.socket.d
%dir /usr/share/doc/x2gobroker-daemon
%dir /usr/share/doc/x2gobroker-daemon/examples
/usr/bin/x2gobroker
/usr/bin/x2gobroker-daemon
%doc /usr/share/man/man8/x2gobroker-daemon-debug.8.gz

%files agent -f x2gobroker-agent.files
%license /usr/share/licenses/x2gobroker-agent
%dir /usr/lib/x2go
%dir /usr/lib/x2gobroker
%dir /usr/share/doc/x2gobroker-agent
%dir /usr/share/doc/x2gobroker-agent/examples
%dir /usr/share/selinux
%dir /usr/share/selinux/packages
%dir /usr/share/x2gobroker
%dir /usr/share/x2gobroker/xdg
%dir /usr/share/x2gobroker/xdg/xfce4
%dir /usr/share/x2gobroker/xdg/xfce4/xfconf
%dir /usr/share/x2gobroker/xdg/xfce4/xfconf/xfce-perchannel-xml
/usr/lib/x2gobroker/000_x2gobroker-wake
/usr/lib/x2gobroker/connect-agent
/usr/share/selinux/packages/x2gobroker-keys-command.cil

%files browser
%doc /usr/share/doc/x2gobroker-browser

%files common -f x2gobroker-common.files
%license /usr/share/licenses/x2gobroker-common
%doc /usr/share/doc/x2gobroker-common
%dir /usr/lib/systemd/system/x2gobroker-xpra-.service.d
%dir /usr/lib/firewalld
%dir /usr/lib/firewalld/services
%dir /usr/share/bash-completion
%dir /usr/share/bash-completion/completions
/usr/lib/firewalld/services/x2gobroker.xml
/usr/lib/firewalld/services/x2gobroker-farm.xml
/usr/lib/firewalld/services/x2gobroker-gateway.xml
/usr/share/bash-completion/completions/x2gobrokerctl

%files ca -f x2gobroker-ca.files
%license /usr/share/licenses/x2gobroker-ca

%changelog
* Tue Jan 05 2027 x2gobroker as a mesh - %{version}-%{release}
- See /usr/share/doc/x2gobroker-common/CHANGELOG.md.
