//! What to do about the problems of X2Go servers.
//!
//! Operators run remedies as root. So other hosts show only those of this list, with the paths of our packages. They
//! don't know the distribution of a server, so these texts fit all.

use std::fmt::Display;

/// For the program at this path.
pub fn setuid_program(path: impl Display) -> String {
    format!("run: chown root:x2gobroker {path} && chmod 4750 {path}")
}

/// For the file with the password of PostgreSQL.
pub fn password_file(path: impl Display) -> String {
    format!("run: chown x2gobroker {path} && chmod 600 {path}")
}

/// For the SQLite database of x2goserver.
pub fn session_database(path: impl Display) -> String {
    format!(
        "the agent's account must be in the group x2gouser; if it is, run: chown root:x2gouser {path} \
         && chmod 660 {path}"
    )
}

/// For the copy of a unit.
pub fn hidden_unit(path: impl Display) -> String {
    format!(
        "move your changes into a drop-in (systemctl edit), and run: rm {path} && systemctl daemon-reload"
    )
}

pub const CREATE_DATABASE: &str = "if it is missing, run: x2godbadmin --createdb";
pub const ALLOW_SERVICE: &str = "if sshd admits such users, allow the PAM service x2gobroker, too; with SSSD and Active \
    Directory, add ad_gpo_map_remote_interactive = +x2gobroker to the domain in sssd.conf, and restart sssd";
pub const FIND_OUTAGE: &str =
    "check the directory servers, and on this host: systemctl status sssd nslcd winbind";
pub const FIND_HANG: &str = "see whether a disk or the name service of this host hangs";
pub const INSTALL_AGENT: &str = "install the package x2gobroker-agent";
pub const RESTART_TASKS: &str = "run: systemctl restart x2gobroker-task.socket";

/// Returns the remedy for a code. If there are several, `proposed` selects one.
pub(crate) fn of_server(code: &str, proposed: &str) -> String {
    let choices = match code {
        "sessions-unreadable" => vec![
            password_file("/etc/x2go/x2gobroker-agentd.pgpass"),
            session_database("/var/lib/x2go/x2go_sessions"),
            CREATE_DATABASE.to_owned(),
        ],
        "setuid-program-unusable" => vec![
            setuid_program("/usr/lib/x2go/x2gobroker-agent"),
            FIND_HANG.to_owned(),
            INSTALL_AGENT.to_owned(),
            RESTART_TASKS.to_owned(),
        ],
        "unit-hidden" => Vec::from(
            UNITS.map(|unit| hidden_unit(format!("/etc/systemd/system/x2gobroker-{unit}"))),
        ),
        _ => Vec::new(),
    };
    let chosen = choices.into_iter().find(|choice| choice == proposed);
    chosen.unwrap_or_else(|| only_one(code).to_owned())
}

fn only_one(code: &str) -> &'static str {
    match code {
        "account-expired" => {
            "extend the accounts with chage --expiredate, or let other users only see these profiles"
        }
        "account-missing" => "create the accounts, or let other users only see these profiles",
        "broker-unknown" => {
            "write the name of one into the key seeds, and restart x2gobroker-agentd"
        }
        "ca-unreachable" => {
            "if the CA has another address now, run x2gobroker-join with a new token"
        }
        "certificate-expires" => "see: journalctl -eu x2gobroker-renew",
        "check-hangs" => FIND_HANG,
        "cleaner-stopped" => {
            "run: systemctl start x2goserver; on Enterprise Linux, the unit is x2gocleansessions"
        }
        "directory-down" => FIND_OUTAGE,
        "disk-full" | "no-room" => "free some space there; see: df; df --inodes",
        "handshake-fails" => {
            "check that this is the port of a broker of this farm, and run x2gobrokerctl doctor there"
        }
        "handshake-stalls" => {
            "check the MTU of the path, since large packets may get lost, and whether that broker hangs"
        }
        "home-missing" => "create it, unless PAM does so at the first login",
        "home-unusable" => "check the file server and the mount, or free some space",
        "keys-refused" | "sshd-forbids-sessions" => {
            "change this in /etc/ssh/sshd_config or sshd_config.d, and reload sshd"
        }
        "keys-account" => {
            "set AuthorizedKeysCommandUser x2gobroker-keys, or run: x2gobroker-agentd --set-up-sshd"
        }
        "keys-file-invalid" => {
            "change default-authorized-keys or broker-authorized-keys on the brokers"
        }
        "keys-harmful" | "keys-hidden" | "keys-unread" => "run: x2gobroker-agentd --set-up-sshd",
        "keys-unmatched" => "add the key file or command of 01-x2gobroker.conf to this block",
        "name-unknown" => "correct the name in the configuration, or add it to DNS or /etc/hosts",
        "name-unresolved" => {
            "add it to DNS; if only clients can resolve it, add \"name\" to skip_steps of this agent"
        }
        "notice-program-fails" => "correct the program; the next notice shows whether it works",
        "port-closed" => "check that its service runs, and that firewalls let this port pass",
        "program-missing" => "install them, or correct command or host of these profiles",
        "sessions-do-not-start" => {
            "try x2gobrokerctl check-login with one of them, see: journalctl -u x2gobroker-agentd -g 'got no session'; \
             brokers prefer other servers until a session starts"
        }
        "socket-missing" => {
            "set sessions_socket to a path where the agent can write, and restart x2gobroker-agentd"
        }
        "ssh-port-closed" => "start sshd, or correct sshport of the session profiles",
        "sshd-refuses" => {
            "change this in the settings of sshd, or let other users only see these profiles"
        }
        "user-missing" => "check the spelling, and write commas between names",
        "x2goserver-incomplete" => {
            "install it; x2gobrokerctl doctor on this server names the package"
        }
        "xpra-missing" => {
            "install xpra, from https://xpra.org if the distribution has none, or remove xpra_starters"
        }
        "xpra-unlisted" => {
            "use Linux 5.3 or later with the module unix_diag, or remove xpra_starters"
        }
        _ => "on this server, run: x2gobrokerctl doctor",
    }
}

const UNITS: [&str; 6] = [
    "agentd.service",
    "renew.service",
    "task.socket",
    "task@.service",
    "xpra.socket",
    "xpra@.service",
];
