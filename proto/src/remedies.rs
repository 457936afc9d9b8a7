//! Alternative remedies for some problems of X2Go servers, besides the one in the table of codes.
//!
//! Operators run remedies as root. So other hosts show only known remedies, with the paths of our packages.

use std::fmt::Display;

/// For the program at this path.
pub fn setuid_program(path: impl Display, account: &str) -> String {
    format!("run: chown root:{account} {path} && chmod 4750 {path}")
}

/// For the file with the password of PostgreSQL.
pub fn password_file(path: impl Display, account: &str) -> String {
    format!("run: chown {account} {path} && chmod 600 {path}")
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

/// The account that an agent shares with a broker, and the one of its own.
pub const AGENT_ACCOUNTS: [&str; 2] = ["x2gobroker", "x2gobroker-agent"];

pub const CREATE_DATABASE: &str = "if it is missing, run: x2godbadmin --createdb";
pub const FIND_HANG: &str = "see whether a disk or the name service of this host hangs";
pub const INSTALL_AGENT: &str = "install the package x2gobroker-agent";
pub const RESTART_TASKS: &str = "run: systemctl restart x2gobroker-task.socket";

/// Returns the remedies above that an agent may propose for a session database.
pub(crate) fn for_session_database(account: &str) -> Vec<String> {
    vec![
        password_file("/etc/x2go/x2gobroker-agentd.pgpass", account),
        session_database("/var/lib/x2go/x2go_sessions"),
        CREATE_DATABASE.to_owned(),
    ]
}

/// The same for the setuid program.
pub(crate) fn for_setuid_program(account: &str) -> Vec<String> {
    vec![
        setuid_program("/usr/lib/x2go/x2gobroker-agent", account),
        FIND_HANG.to_owned(),
        INSTALL_AGENT.to_owned(),
        RESTART_TASKS.to_owned(),
    ]
}

/// The same for copies of units.
pub(crate) fn for_hidden_units() -> Vec<String> {
    Vec::from(UNITS.map(|unit| hidden_unit(format!("/etc/systemd/system/x2gobroker-{unit}"))))
}

const UNITS: [&str; 6] = [
    "agentd.service",
    "renew.service",
    "task.socket",
    "task@.service",
    "xpra.socket",
    "xpra@.service",
];
