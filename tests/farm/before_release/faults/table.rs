//! The faults, and the words of cause and remedy that `x2gobrokerctl doctor` must print.

use tests::lab::HostName;

/// A fault of a host.
pub(super) struct Fault {
    pub(super) name: &'static str,
    /// The host that must be repaired.
    pub(super) host: HostName,
    /// Where the scripts run: another host only if that has the cause.
    pub(super) on: HostName,
    pub(super) breaks: &'static str,
    /// All in one line.
    pub(super) words: &'static [&'static str],
    pub(super) repair: Repair,
}

/// How a fault is repaired.
pub(super) enum Repair {
    /// With the command that `doctor` prints. This one only cleans up if it prints none.
    Printed(&'static str),
    /// With this script, as the printed text says.
    Command(&'static str),
}

use Repair::{Command, Printed};

impl Fault {
    const fn new(
        name: &'static str,
        host: HostName,
        breaks: &'static str,
        words: &'static [&'static str],
        repair: Repair,
    ) -> Self {
        Self {
            name,
            host,
            on: host,
            breaks,
            words,
            repair,
        }
    }

    const fn caused_on(mut self, host: HostName) -> Self {
        self.on = host;
        self
    }
}

pub(super) const B1: HostName = HostName::broker(1);
pub(super) const B2: HostName = HostName::broker(2);
pub(super) const S1: HostName = HostName::server(1);
pub(super) const S2: HostName = HostName::server(2);
pub(super) const S3: HostName = HostName::server(3);

/// Faults in the same group exist at the same time, and do not hide each other.
pub(super) const FAULTS: [&[Fault]; 3] = [&IN_FILES, &BETWEEN_HOSTS, &OF_SERVICES];

const IN_FILES: [Fault; 14] = [
    Fault::new(
        "a hook script is missing",
        B2,
        "sed -i '/^\\[global\\]/a select_session_scripts = lost' $settings
        $restart x2gobroker-daemon",
        &["hook script", "/etc/x2go/broker/scripts/lost", "install it, or remove its name"],
        Command("sed -i '/= lost$/d' $settings; $restart x2gobroker-daemon"),
    ),
    Fault::new(
        "the group of the operators is missing",
        B2,
        "groupdel wardens; $restart x2gobroker-daemon",
        &["[operators]", "wardens", "groupadd"],
        Printed("groupadd wardens"),
    ),
    Fault::new(
        "the audit file can't be written",
        B2,
        "sed -i '/^\\[global\\]/a audit-log = /var/log/audit.log' $settings
        $restart x2gobroker-daemon",
        &["/var/log/audit.log", "audit records are lost", "ReadWritePaths=/var/log"],
        Command("sed -i '/^audit-log/d' $settings; $restart x2gobroker-daemon"),
    ),
    Fault::new(
        "the PAM service is missing",
        B2,
        "mv /etc/pam.d/x2gobroker /root/pam",
        &["/etc/pam.d/x2gobroker", "missing", "install the file of the package"],
        Command("mv /root/pam /etc/pam.d/x2gobroker"),
    ),
    Fault::new(
        "the certificate that users see is near its end",
        B2,
        "mkdir /etc/x2go/broker/ssl
        cd /etc/x2go/broker/ssl
        # Of 90 days, three are left.
        LD_PRELOAD=/lab/clock/libfaketime.so.1 FAKETIME=-87d openssl req -x509 -newkey rsa:2048 -nodes \\
            -days 90 -subj /CN=broker2 -keyout broker.key -out broker.crt
        chgrp x2gobroker broker.key
        chmod 640 broker.key
        cd ..
        cp defaults.conf /root
        printf '[daemon]\\nDAEMON_BIND_ADDRESS=0.0.0.0:8443\\n' >defaults.conf
        printf 'X2GOBROKER_SSL_CERTFILE=%s\\n' $PWD/ssl/broker.crt >>defaults.conf
        printf 'X2GOBROKER_SSL_KEYFILE=%s\\n' $PWD/ssl/broker.key >>defaults.conf
        $restart x2gobroker-daemon",
        &["/etc/x2go/broker/ssl/broker.crt", "expires", "get a new one"],
        Command("cp /root/defaults.conf /etc/x2go/broker; rm -r /etc/x2go/broker/ssl; $restart x2gobroker-daemon"),
    ),
    Fault::new(
        "brokers have different profiles",
        B2,
        "printf '\\n[second]\\nname=Second\\nhost=s2\\n' >>$profiles",
        &["profiles", "broker1", "x2gobrokerctl push"],
        Command("cp /root/x2gobroker-sessionprofiles.conf $profiles"),
    ),
    Fault::new(
        "no server has the label of a profile",
        B1,
        "printf '\\n[3d]\\nname=3D\\nhost=@gpu\\n' >>$profiles",
        &["x2gobroker-sessionprofiles.conf:", "[3d] host", "labels"],
        Command("cp /root/x2gobroker-sessionprofiles.conf $profiles"),
    ),
    Fault::new(
        "sshd never reads the temporary keys",
        S2,
        "rm /etc/ssh/sshd_config.d/01-x2gobroker.conf
        systemctl reload ssh
        log_in_here bob",
        &["sshd", "x2gobrokerctl set-up-sshd"],
        Printed("x2gobrokerctl set-up-sshd"),
    ),
    Fault::new(
        "a unit of the administrator hides that of the package",
        S1,
        "cp /lib/systemd/system/x2gobroker-agentd.service /etc/systemd/system
        systemctl daemon-reload",
        &["/etc/systemd/system/x2gobroker-agentd.service", "run: "],
        Printed("rm /etc/systemd/system/x2gobroker-agentd.service; systemctl daemon-reload"),
    ),
    Fault::new(
        "the socket for privileged tasks is gone",
        S1,
        "rm /run/x2gobroker-task.sock",
        &["socket for privileged tasks", "run: "],
        Printed("systemctl restart x2gobroker-task.socket x2gobroker-agentd"),
    ),
    Fault::new(
        "the program of a profile is missing",
        S2,
        "mv /usr/bin/xterm /root",
        &["TERMINAL", "install"],
        Command("mv /root/xterm /usr/bin"),
    ),
    Fault::new(
        "a server lacks an account",
        S2,
        "userdel carol; log_in_here carol",
        &["carol", "account"],
        Command("useradd --shell /bin/bash carol"),
    ),
    Fault::new(
        "x2goserver lacks a Perl module",
        S3,
        "mv /usr/share/perl5/X2Go/Utils.pm /root; $restart x2gobroker-agentd",
        &["X2Go::Utils", "install it; x2gobrokerctl doctor on this server names the package"],
        Command("mv /root/Utils.pm /usr/share/perl5/X2Go"),
    ),
    Fault::new(
        "the agent can't read its PostgreSQL password",
        S3,
        "chown root /etc/x2go/x2gobroker-agentd.pgpass",
        &["/etc/x2go/x2gobroker-agentd.pgpass", "run: "],
        Printed("chown x2gobroker /etc/x2go/x2gobroker-agentd.pgpass"),
    ),
];

const BETWEEN_HOSTS: [Fault; 7] = [
    Fault::new(
        "a PAM module is missing",
        B1,
        "echo 'auth required pam_lost.so' >>/etc/pam.d/x2gobroker",
        &["/etc/pam.d/x2gobroker", "pam_lost.so", "install it"],
        Command("sed -i /pam_lost/d /etc/pam.d/x2gobroker"),
    ),
    Fault::new(
        "a section has no closing bracket",
        B1,
        "printf '\\n[broken\\nname=Broken\\nhost=s1\\n' >>$profiles",
        &["x2gobroker-sessionprofiles.conf:", "expected [name]"],
        Command("cp /root/x2gobroker-sessionprofiles.conf $profiles"),
    ),
    Fault::new(
        "a firewall blocks the port of an agent",
        S1,
        "nft add table inet faults
        nft add chain inet faults input '{ type filter hook input priority 0; }'
        nft add rule inet faults input tcp dport 7464 drop",
        &["7464", "firewall"],
        Command("nft delete table inet faults"),
    ),
    Fault::new(
        "the clock of a server is an hour fast",
        S2,
        "mkdir /etc/systemd/system/x2gobroker-agentd.service.d
        cd /etc/systemd/system/x2gobroker-agentd.service.d
        printf '[Service]\\nEnvironment=LD_PRELOAD=/lab/clock/libfaketime.so.1 FAKETIME=+1h' >clock.conf
        printf ' FAKETIME_DONT_FAKE_MONOTONIC=1\\n' >>clock.conf
        systemctl daemon-reload
        $restart x2gobroker-agentd",
        &["clock", "timedatectl"],
        Command(
            "rm -r /etc/systemd/system/x2gobroker-agentd.service.d
            systemctl daemon-reload
            $restart x2gobroker-agentd",
        ),
    ),
    Fault::new(
        "a broker advertises a wrong address",
        B2,
        "printf '\\n[mesh]\\nadvertise = 10.77.0.99:7465\\n' >>$settings
        $restart x2gobroker-daemon",
        &["10.77.0.99:7465", "check on broker2", "advertise"],
        Command("sed -i '/^advertise/d' $settings; $restart x2gobroker-daemon"),
    ),
    Fault::new(
        "the authservice was stopped",
        B1,
        "systemctl stop x2gobroker-authservice",
        &["authservice", "run: "],
        Printed("systemctl start x2gobroker-authservice"),
    ),
    Fault::new(
        "the CA has moved",
        S3,
        "systemctl disable --now x2gobroker-ca",
        &["broker1:7467", "x2gobroker-join"],
        Command("systemctl enable --now x2gobroker-ca"),
    )
    .caused_on(B1),
];

const OF_SERVICES: [Fault; 3] = [
    Fault::new(
        "the units for privileged tasks were stopped, and with them the agent",
        S2,
        "systemctl stop x2gobroker-task.socket",
        &["agent", "systemctl start x2gobroker-agentd"],
        Command("systemctl start x2gobroker-agentd"),
    ),
    Fault::new(
        "an agent was stopped",
        S3,
        "systemctl stop x2gobroker-agentd",
        &["agent", "systemctl start x2gobroker-agentd"],
        Command("systemctl start x2gobroker-agentd"),
    ),
    Fault::new(
        "a daemon was stopped",
        B1,
        "systemctl stop x2gobroker-daemon",
        &["doctor on broker1"],
        Command("systemctl start x2gobroker-daemon"),
    ),
];
