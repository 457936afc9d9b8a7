//! Ordinary faults of a server, an account, a client or a broker.
//!
//! Scripts find the row's users in `$users`. sshd's files, PAM's files and `/etc/profile.d` are restored after each row.

use tests::lab::{CLIENT_HOST, HostName};

use super::SERVER;
use crate::site::BROKER;
use Expectation::{Harmless, Invisible, Listed, Named};

pub(super) struct Fault {
    pub(super) name: &'static str,
    pub(super) place: Place,
    pub(super) script: &'static str,
    pub(super) repair: &'static str,
    pub(super) expectation: Expectation,
    pub(super) is_in_ci: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Place {
    Server,
    Broker,
    /// In the namespaces of this host, beside its systemd. `nft` works only there.
    Namespace(HostName),
}

/// What `check-login` must say, beyond a true verdict.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expectation {
    /// Each login works.
    Harmless,
    /// It fails with these words before anybody has tried.
    Named(&'static str),
    /// After a failed login, it lists these words as unchecked, unless a check has found the cause.
    Listed(&'static str),
    /// No member sees the attempt, so the verdict may stay "works" beside these words.
    Invisible(&'static str),
}

const fn on(
    place: Place,
    name: &'static str,
    expectation: Expectation,
    script: &'static str,
) -> Fault {
    Fault {
        name,
        place,
        script,
        repair: "",
        expectation,
        is_in_ci: false,
    }
}

const fn server(name: &'static str, expectation: Expectation, script: &'static str) -> Fault {
    on(Place::Server, name, expectation, script)
}

const fn broker(name: &'static str, expectation: Expectation, script: &'static str) -> Fault {
    on(Place::Broker, name, expectation, script)
}

impl Fault {
    const fn repaired_by(self, repair: &'static str) -> Self {
        Self { repair, ..self }
    }

    const fn in_ci(self) -> Self {
        Self {
            is_in_ci: true,
            ..self
        }
    }
}

/// Adds lines to sshd's settings, and restarts it.
macro_rules! sshd {
    ($lines:literal) => {
        concat!(
            "printf '",
            $lines,
            "\\n' >/etc/ssh/sshd_config.d/10-site.conf; systemctl restart ssh"
        )
    };
}

/// Runs a command for each `$user`.
macro_rules! each_user {
    ($command:literal) => {
        concat!("for user in $users; do ", $command, "; done")
    };
}

/// Rejects connections to these ports.
macro_rules! reject {
    ($ports:literal) => {
        concat!(
            "nft 'add table inet site; add chain inet site input { type filter hook input priority 0; }; ",
            "add rule inet site input iifname != lo tcp dport { ", $ports, " } reject with tcp reset'"
        )
    };
}

/// Rejects the connections of this host that match.
macro_rules! reject_own {
    ($rule:literal) => {
        concat!(
            "nft 'add table inet site; add chain inet site output { type filter hook output priority 0; }; ",
            "add rule inet site output ", $rule, " tcp flags syn reject with tcp reset'"
        )
    };
}

const CLIENT: Place = Place::Namespace(CLIENT_HOST);
const OPEN_FIREWALL: &str = "nft delete table inet site";
const PAM: Expectation = Listed("PAM's rules");
const SSHD: Expectation = Listed("sshd's other settings");
const NETWORK: Expectation = Listed("the network");
const PASSWORD: Expectation = Listed("the password there");
const SOFTWARE: Expectation = Listed("x2goserver's installation");

#[rustfmt::skip]
pub(super) const FAULTS: &[Fault] = &[
    server("strict umask, shell timeout and no ECDSA keys", Harmless, concat!(
        "printf 'umask 077\nreadonly TMOUT=900\n' >/etc/profile.d/site.sh; ",
        sshd!("X11Forwarding no\nLoginGraceTime 60\nMaxAuthTries 4\nClientAliveInterval 15\nPubkeyAcceptedAlgorithms ssh-ed25519,rsa-sha2-512"),
    )).in_ci(),

    // sshd
    server("cloud image without passwords", Named("sshd takes no passwords"), "
        echo PasswordAuthentication no | install -m 600 /dev/stdin /etc/ssh/sshd_config.d/50-cloud-init.conf
        systemctl restart ssh").in_ci(),
    server("hardening role replaces sshd_config", Named("does not find temporary keys"), "
        printf '%s\n' 'UsePAM yes' 'AuthenticationMethods publickey' 'PasswordAuthentication no' >/etc/ssh/sshd_config
        systemctl restart ssh"),
    server("no TCP forwarding", Named("AllowTcpForwarding no"), sshd!("AllowTcpForwarding no")),
    server("only admins may log in", Named("AllowGroups"), sshd!("AllowGroups sudo")),
    server("passwords only for admins", Named("sshd takes no passwords"),
        sshd!("Match Group *,!sudo\nPasswordAuthentication no")),
    server("passwords only from the office", SSHD, sshd!("Match Address *,!192.0.2.0/24\nPasswordAuthentication no")),
    server("only keys from a security token", SSHD, sshd!("PubkeyAcceptedAlgorithms sk-ssh-ed25519@openssh.com")),
    server("only post-quantum key exchange", SSHD, sshd!("KexAlgorithms sntrup761x25519-sha512")),
    server("forced command of a bastion", SSHD, sshd!("ForceCommand echo use the portal")),
    server("chroot for SFTP users", SSHD, sshd!("ChrootDirectory /srv")),
    server("tunnels only to a database", Listed("PermitOpen"), sshd!("PermitOpen db.example.org:5432")),
    server("no sessions on a jump host", Named("MaxSessions 0"), sshd!("MaxSessions 0")),
    server("list of revoked keys is missing", SSHD, sshd!("RevokedKeys /etc/ssh/revoked")),
    server("sshd on another port", Named("no sshd listens"), sshd!("Port 2222")),
    server("sshd stopped", Named("no sshd listens"), "systemctl stop ssh"),

    // PAM and the network
    server("pam_access admits only root", PAM, "
        echo 'account required pam_access.so' >>/etc/pam.d/sshd
        echo '-:ALL EXCEPT root:ALL' >>/etc/security/access.conf"),
    server("pam_time has closed for the night", PAM, "
        echo 'account required pam_time.so' >>/etc/pam.d/sshd
        echo 'sshd;*;*;!Al0000-2400' >>/etc/security/time.conf"),
    on(Place::Namespace(SERVER), "firewall closes the server's loopback", Listed("loopback"), reject_own!("oifname lo"))
        .repaired_by(OPEN_FIREWALL),
    server("no further logins by maxlogins", PAM, "echo '* hard maxlogins 0' >/etc/security/limits.d/site.conf"),
    server("nologin is left behind", Named("nologin"), "touch /run/nologin").repaired_by("rm /run/nologin"),
    server("TCP wrappers deny sshd", NETWORK, "echo 'ALL: ALL' >/etc/hosts.deny").repaired_by("rm /etc/hosts.deny"),
    on(Place::Namespace(SERVER), "firewall closes sshd", NETWORK, reject!("22")).repaired_by(OPEN_FIREWALL),

    // Software
    server("desktop is removed", Named("not installed"), "mv /usr/local/bin/desk /root")
        .repaired_by("mv /root/desk /usr/local/bin"),
    server("setgid bits are removed", SOFTWARE, "chmod g-s /usr/lib/x2go/libx2go-server-db-sqlite3-wrapper")
        .repaired_by("chmod g+s /usr/lib/x2go/libx2go-server-db-sqlite3-wrapper"),
    server("xauth is removed", SOFTWARE, "mv /usr/bin/xauth /root").repaired_by("mv /root/xauth /usr/bin"),
    server("nxagent is not executable", SOFTWARE, "chmod -x /usr/bin/nxagent").repaired_by("chmod +x /usr/bin/nxagent"),
    server("folder of X sockets is closed", SOFTWARE, "install -d -m 700 /tmp/.X11-unix").repaired_by("chmod 1777 /tmp/.X11-unix"),
    server("desktop lacks a library", Listed("the program"), "mv /usr/lib/*/libXaw.so.7 /root")
        .repaired_by("rm /root/libXaw.so.7; ldconfig"),
    server("/tmp is closed", SOFTWARE, "chmod 755 /tmp").repaired_by("chmod 1777 /tmp"),
    server("login script needs a terminal", Listed("login files"), "echo '[ -t 0 ] || exit 1' >/etc/profile.d/record.sh"),

    // Accounts
    server("another password on the server", PASSWORD, each_user!("echo $user:older | chpasswd")).in_ci(),
    server("password is locked on the server", PASSWORD, each_user!("passwd -l $user")),
    server("password must be changed on the server", PAM, each_user!("chage -d 0 $user")),
    server("account has expired on the server", Named("expired"), each_user!("chage -E 1 $user")),
    server("shell is nologin", Named("runs no commands"), each_user!("usermod -s /usr/sbin/nologin $user")),
    server("no account on the server", Named("no such account"), each_user!("userdel $user")),
    server("home belongs to an old user ID", Named("belongs to another user"), each_user!("chown -R 1500 /home/$user; chmod 755 /home/$user")),
    server(".Xauthority belongs to root", Named(".Xauthority"), each_user!("install -m 600 /dev/null /home/$user/.Xauthority")),
    server("home is open to all", Harmless, each_user!("chmod 777 /home/$user")),

    server("file server was away at the boot", Named("/home is not mounted"), "
        echo 'files:/home /home nfs _netdev,nofail 0 0' >>/etc/fstab; for user in $users; do rm -r /home/$user; done")
        .repaired_by("sed -i /^files:/d /etc/fstab"),
    server("jobs have used up nproc", Named("nproc in limits.conf allows 20"), concat!(
        "echo '* hard nproc 20' >/etc/security/limits.d/site.conf; ",
        each_user!("for _ in $(seq 20); do setpriv --reuid $user setsid --fork sleep infinity >/dev/null 2>&1; done"),
    )),

    // The user's files and computer
    server("profile sources a missing file under set -e", Listed("login files"),
        each_user!("echo 'set -e; . /opt/modules/init.sh' >/home/$user/.profile")),
    server("profile loads a missing Perl module", Listed("login files"),
        each_user!("echo export PERL5OPT=-Mlocal::lib >>/home/$user/.profile")),
    server("profile names the console's X authority", Listed("login files"),
        each_user!("echo export XAUTHORITY=/run/user/1000/gdm/Xauthority >>/home/$user/.profile")),
    server(".x2go is a file", Listed("~/.x2go"), each_user!("install -o $user /dev/null /home/$user/.x2go")),
    on(CLIENT, "hotel blocks SSH to the server", NETWORK, reject_own!("ip daddr s1")).repaired_by(OPEN_FIREWALL),
    on(CLIENT, "virus scanner blocks local tunnels", Listed("the user's computer"), reject_own!("oifname lo"))
        .repaired_by(OPEN_FIREWALL),
    on(CLIENT, "client has an old address of the server", Listed("the server's name"), "
        sed 's/^[^ \t]*\\([ \t]s1\\b\\)/127.0.0.9\\1/' /etc/hosts >/run/hosts; mount --bind /run/hosts /etc/hosts")
        .repaired_by("umount /etc/hosts"),

    // The broker
    broker("users have no shell on the broker", Named("runs no commands"), each_user!("usermod -s /usr/sbin/nologin $user")),
    broker("users are not in the broker's group", Named("x2gobroker-users"), "gpasswd -M '' x2gobroker-users"),
    broker("only admins may log in to the broker", Named("AllowGroups"), sshd!("AllowGroups sudo")),
    broker("account has expired on the broker", Named("expired"), each_user!("chage -E 1 $user")),
    broker("authservice is masked", Named("authservice"), "systemctl mask --runtime --now x2gobroker-authservice.socket x2gobroker-authservice")
        .repaired_by("systemctl unmask --runtime x2gobroker-authservice.socket x2gobroker-authservice; systemctl start x2gobroker-authservice"),
    broker("another password on the broker", Invisible("Not checked: passwords"), each_user!("echo $user:older | chpasswd")),
    on(Place::Namespace(BROKER), "firewall closes the broker", Invisible("reaches the broker"), reject!("22, 8080, 8443"))
        .repaired_by(OPEN_FIREWALL),
];
