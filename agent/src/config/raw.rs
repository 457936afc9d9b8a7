//! Format of the configuration file, with one field per key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proto::Step;
use serde::{Deserialize, Serialize};

use crate::keys::KeysMode;

/// Whether the lines of temporary keys have an expiry time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Expiry {
    /// Yes, if this server's sshd supports it.
    Auto,
    /// Yes.
    On,
    /// No.
    Off,
}

/// Defines [`RawConfig`], its defaults, and [`CONFIG_KEYS`] with the documentation of each field. A key
/// without documentation does not compile.
macro_rules! keys {
    ($(
        $(#[doc = $text:literal])+
        $(#[serde($($serde:tt)*)])?
        pub $name:ident: $kind:ty = $default:expr,
    )*) => {
        /// The file `/etc/x2go/x2gobroker-agentd.toml`. Every key is optional.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct RawConfig {
            $(
                $(#[doc = $text])+
                $(#[serde($($serde)*)])?
                pub $name: $kind,
            )*
        }

        impl Default for RawConfig {
            fn default() -> Self {
                Self { $($name: $default,)* }
            }
        }

        /// The keys of the file, each with the lines of its documentation.
        pub const CONFIG_KEYS: &[(&str, &[&str])] = &[$((stringify!($name), &[$($text),+]),)*];
    };
}

keys! {
    /// Host name of this X2Go server, as in its session records. Default: the output of
    /// `hostname`. The certificate must be issued for this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String> = None,
    /// Directory with leaf.crt, leaf.key and roots.pem.
    pub identity: PathBuf = PathBuf::from("/etc/x2go/pki/agent"),
    /// Address to listen on for brokers, operators and other members: `ADDRESS:PORT`. `[::]` stands for all
    /// addresses, `0.0.0.0` for all IPv4 addresses.
    pub listen: String = "[::]:7464".to_owned(),
    /// Address that other members connect to: `ADDRESS:PORT`. Default: the address of
    /// `listen`, or else the source address of the route to the seeds; the agent then follows changes without a
    /// restart. Set it behind NAT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise: Option<String> = None,
    /// Brokers of the farm: `HOST` or `HOST:PORT`. The default port is 7465. All addresses of a
    /// DNS name are used.
    pub seeds: Vec<String> = Vec::new(),
    /// Additional names of this server in session profiles.
    pub names: Vec<String> = Vec::new(),
    /// Directory for state that must survive a restart: generation, drain and temporary keys.
    pub state_directory: PathBuf = PathBuf::from("/var/lib/x2gobroker-agent"),
    /// SQLite session database of x2goserver. Default: `x2go_sessions` in the home directory of
    /// `x2gouser`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_database: Option<PathBuf> = None,
    /// File in which x2goserver selects its session database: `backend=sqlite` or
    /// `backend=postgres`.
    pub x2gosql: PathBuf = PathBuf::from("/etc/x2go/x2gosql/sql"),
    /// File with the password of the database role `x2gobroker`, with `backend=postgres`: only the
    /// password, or lines as in PostgreSQL's `.pgpass`. Only the agent's user may read it.
    pub postgres_password_file: PathBuf = PathBuf::from("/etc/x2go/x2gobroker-agentd.pgpass"),
    /// Whether the process of a session must belong to the user of the session, and the steps of a login
    /// are checked. `false` is only for tests and demos without accounts: local users could then forge
    /// sessions of others.
    pub check_session_owners: bool = true,
    /// Steps of a login that the agent does not check, because they give false alarms at this site: `name`, `port`,
    /// `account`, `sshd`, `keys`, `home`, `room`, `cleaner` or `desktop`. See STEPS OF A LOGIN.
    pub skip_steps: Vec<Step> = Vec::new(),
    /// Setuid program that suspends and terminates sessions and installs temporary keys, as the
    /// user concerned.
    pub agent_program: PathBuf = PathBuf::from("/usr/lib/x2go/x2gobroker-agent"),
    /// Temporary SSH keys, for brokers that log users in automatically. `files`: the agent writes
    /// them to the user's own authorized_keys file and removes them later. `command`: sshd looks
    /// them up, see `AuthorizedKeysCommand` in the examples. `off`: the agent refuses them.
    pub keys: KeysMode = KeysMode::Files,
    /// Socket for the lookups of sshd, with `keys = "command"`.
    pub keys_socket: PathBuf = PathBuf::from(KEYS_SOCKET),
    /// Socket where users list their sessions on other servers, see `x2golistsessions`.
    pub sessions_socket: PathBuf = PathBuf::from(SESSIONS_SOCKET),
    /// Whether a temporary key is valid only from the client address that the broker saw
    /// (`from=`). Do not use this if clients reach the broker or this server through a proxy, an
    /// SSH proxy or NAT.
    pub keys_from: bool = false,
    /// Whether the line of a temporary key has an expiry time (`expiry-time=` in UTC): `on`,
    /// `off`, or `auto` (on if the sshd of this server is OpenSSH 9.1 or later). Older versions
    /// reject the whole line. The agent removes the line in any case.
    pub keys_expiry: Expiry = Expiry::Auto,
    /// Speed of one core in MHz, if the detected value is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity_mhz: Option<u32> = None,
    /// Maximum number of sessions on this server, including suspended ones and those of xpra. A full
    /// server admits only users who have an X2Go session here. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<u32> = None,
    /// How long an X2Go session may stay suspended, such as `14d`. When a session has reached this limit, the
    /// agent warns its user, see NOTICES. It ends the session after
    /// `suspended_session_notice`, unless the user has resumed it. The time counts from when an agent on this
    /// server first saw the suspension, whatever the clock says. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_session_limit: Option<String> = None,
    /// The limit while this server has `max_sessions`. It then ends only the session that has been suspended
    /// longest, or the next one if that fails, and looks again after a minute. Default: `suspended_session_limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_session_limit_if_full: Option<String> = None,
    /// The time between the limit of a session and its end. During all of it, the agent must see that the
    /// session is beyond its limit. So a wrong limit that you correct in time ends no session. The
    /// time pauses while users can't resume here, and begins again when the agent is restarted.
    pub suspended_session_notice: String = "1d".to_owned(),
    /// Program that gets each message and warning for a user, and the reason when a session was suspended or
    /// ended, for example to send mail. See NOTICES. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice_program: Option<PathBuf> = None,
    /// Timing of the gossip: `lan`, or `local` for tests and demos on one machine.
    pub gossip: String = "lan".to_owned(),
    /// Whether brokers need a proof that a user has logged in before they get the sessions of the
    /// user, suspend one or install a key. `x2gobroker-authservice` issues the proofs, with a
    /// certificate for the role `auth`. `false` is for brokers that do not check passwords with
    /// PAM; then each broker can use all accounts of this server.
    pub require_login_proof: bool = true,
    /// Group whose members may drain this server on the operator page of a broker. They must be in it
    /// on this server, too.
    pub operators: String = "x2gobroker-operators".to_owned(),
    /// Group whose members may start xpra sessions on this server with `xpra start` through
    /// x2gobroker-gateway, until they have eight here. Needs `x2gobroker-xpra.socket`. By default, no
    /// user may.
    pub xpra_starters: String = String::new(),
    /// Labels by which operators select servers, for example `{ rack = "b", gpu = "yes" }`.
    pub labels: BTreeMap<String, String> = BTreeMap::new(),
    /// Other limits for suspended sessions of some groups and session profiles, also on a full server. For
    /// example `{ "group students" = "3d", "profile cad" = "off" }`. The limit of the profile comes first, then the
    /// longest of the user's groups. If this server can't look up a group, it ends no session. Sessions that were
    /// started without a broker, or before the agent had this setting, have no profile. If the user had asked
    /// for other profiles on this server during the day before a session started, the longest of their limits applies.
    pub suspended_session_limits: BTreeMap<String, String> = BTreeMap::new(),
    /// Accounts that users may log in with besides their own, as in `[logins]` of x2gobroker.conf.
    /// For example `{ 'CORP\*' = "%u" }`. Names are right in every spelling that the name service of this
    /// server accepts.
    pub logins: BTreeMap<String, String> = BTreeMap::new(),
}

/// Default of `keys_socket`, in the runtime directory of the service.
pub const KEYS_SOCKET: &str = "/run/x2gobroker-agent/keys.sock";
/// Default of `sessions_socket`.
pub const SESSIONS_SOCKET: &str = "/run/x2gobroker-agent/sessions.sock";
