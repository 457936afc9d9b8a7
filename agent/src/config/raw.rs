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
    /// Name of this X2Go server in the farm. The certificate must be issued for this name. Default: the
    /// output of `hostname`. If that changes, the agent keeps the name in its certificate until the next boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String> = None,
    /// Certificate directory, containing leaf.crt, leaf.key and roots.pem.
    pub identity: PathBuf = PathBuf::from("/etc/x2go/pki/agent"),
    /// Address to listen on for connections from brokers, operators and other members, as
    /// `ADDRESS:PORT`. `[::]` means all addresses, and `0.0.0.0` all IPv4 addresses.
    pub listen: String = "[::]:7464".to_owned(),
    /// Address that other members connect to, as `ADDRESS:PORT`. Set this if the server is behind
    /// NAT. Default: the `listen` address, or else the source address of the route to the seeds, in
    /// which case the agent follows address changes without a restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise: Option<String> = None,
    /// Brokers of the farm, each as `HOST` or `HOST:PORT`, in addition to those that the CA lists and
    /// those that this server has seen. The default port is 7465. If a DNS name has several
    /// addresses, all of them are used.
    pub seeds: Vec<String> = Vec::new(),
    /// Additional names by which session profiles refer to this server.
    pub names: Vec<String> = Vec::new(),
    /// Directory for persistent state, such as the gossip generation, the drain state, temporary
    /// keys and the measured needs of profiles.
    pub state_directory: PathBuf = PathBuf::from("/var/lib/x2gobroker-agent"),
    /// Path of x2goserver's SQLite session database. Default: `x2go_sessions` in the home directory
    /// of `x2gouser`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_database: Option<PathBuf> = None,
    /// File that selects x2goserver's database backend: `backend=sqlite` or `backend=postgres`.
    pub x2gosql: PathBuf = PathBuf::from("/etc/x2go/x2gosql/sql"),
    /// With `backend=postgres`, the password file for the `x2gobroker` database role. It contains
    /// either the password alone or lines in PostgreSQL's `.pgpass` format, and must be readable
    /// only by the agent's user.
    pub postgres_password_file: PathBuf = PathBuf::from("/etc/x2go/x2gobroker-agentd.pgpass"),
    /// Verify that each session's process belongs to the session's user, and check the login steps.
    /// Set this to `false` only for tests and demos without real accounts, because local users
    /// could then forge other users' sessions.
    pub check_session_owners: bool = true,
    /// Login steps that the agent does not check, for sites where they cause false alarms: `name`,
    /// `port`, `account`, `sshd`, `keys`, `home`, `room`, `cleaner` or `desktop`. See STEPS OF A
    /// LOGIN.
    pub skip_steps: Vec<Step> = Vec::new(),
    /// Path of the setuid helper, which suspends and terminates sessions and installs temporary
    /// keys with the privileges of the affected user.
    pub agent_program: PathBuf = PathBuf::from("/usr/lib/x2go/x2gobroker-agent"),
    /// How the agent provides temporary SSH keys for automatic logins. With `files`, it adds them
    /// to the file that the broker names, by default ~/.x2go/authorized_keys, and removes them
    /// later. With `command`, sshd looks them up; see x2gobroker-authorizedkeys(8). With `off`, the
    /// agent refuses temporary keys.
    pub keys: KeysMode = KeysMode::Files,
    /// Socket for sshd's key lookups with `keys = "command"`.
    pub keys_socket: PathBuf = PathBuf::from(KEYS_SOCKET),
    /// Socket through which `x2golistsessions` lists a user's sessions on other servers. Starts wait
    /// for their turn at `starts.sock` in the same folder. Both programs use only the default path.
    pub sessions_socket: PathBuf = PathBuf::from(SESSIONS_SOCKET),
    /// Restrict temporary keys to the client address seen by the broker (`from=`), except for
    /// browsers and behind a profile's SSH proxy. Do not enable this if clients reach the broker or
    /// this server through another proxy or NAT.
    pub keys_from: bool = false,
    /// Add an expiry time to each temporary key (`expiry-time=`, in UTC): `on`, `off` or `auto`.
    /// `auto` enables it if this server runs OpenSSH 9.1 or later; older versions reject the entire
    /// key line. The agent removes expired keys regardless of this setting.
    pub keys_expiry: Expiry = Expiry::Auto,
    /// Speed of one CPU core in MHz. Set this if the detected value is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity_mhz: Option<u32> = None,
    /// Maximum number of sessions on this server, including suspended sessions, xpra sessions and
    /// logins in progress. A full server admits only users who already have an X2Go session on it.
    /// Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<u32> = None,
    /// Maximum time that an X2Go session may remain suspended, for example `14d`. When a session
    /// reaches the limit, the agent warns its user (see NOTICES) and terminates the session after
    /// `suspended_session_notice`, unless the user resumes it. The time is measured from when an
    /// agent on this server first saw the suspension, and is not affected by changes to the system
    /// clock. `off` means no limit. Default: the profile's `broker-suspended-limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_session_limit: Option<String> = None,
    /// Limit for suspended sessions while this server is at `max_sessions`. After the grace period,
    /// the agent terminates only the session that has been suspended longest, or the next session
    /// if that fails, and checks again after a minute. Default: `suspended_session_limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspended_session_limit_if_full: Option<String> = None,
    /// Grace period before a session that has exceeded its limit is terminated. The session must be
    /// over its limit for the entire period, so no sessions are lost if you correct a wrong limit
    /// in time. The period is paused while users cannot resume sessions on this server, and starts
    /// over when the agent restarts, but not when it reloads this file.
    pub suspended_session_notice: String = "1d".to_owned(),
    /// Time without keyboard or pointer input, and without progress of a browser's file transfer, after which a running
    /// X2Go session is suspended, for example `1h`. The desktop and the browser show a warning
    /// five minutes before, or after two thirds of a
    /// shorter limit. Programs keep running, but watching a film counts as idle. A session whose
    /// display the agent cannot ask is never suspended. `off` means no limit. Default: the profile's `broker-idle-limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_session_limit: Option<String> = None,
    /// Program to run for each message or warning to a user, and with the reason whenever an
    /// operator, a drain or a limit suspends or terminates a session, for example to send mail. See
    /// NOTICES. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice_program: Option<PathBuf> = None,
    /// Gossip timing: `lan`, or `local` for tests and demos on a single machine.
    pub gossip: String = "lan".to_owned(),
    /// Require brokers to prove that a user has logged in before they can resume, suspend or
    /// terminate the user's sessions or install a key. x2gobroker-authservice(8) signs these login
    /// proofs with a certificate for the `auth` role. Set this to `false` if the brokers do not
    /// verify passwords with PAM; every broker can then access every ordinary user's account on
    /// this server.
    pub require_login_proof: bool = true,
    /// Group whose members may drain this server, send messages to its users, and suspend and end
    /// its sessions from a broker's operator page. Operators must also belong to the group on this server. An empty name
    /// refuses the role. Default: the group that the brokers name (see RULES OF THE FARM), or `x2gobroker-operators`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operators: Option<String> = None,
    /// Group whose members may check logins, send messages, and suspend sessions except those of KDrive, from a
    /// broker's operator page. An empty name refuses the role. Default: the group that the brokers name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub help_desk: Option<String> = None,
    /// Group whose members may start xpra sessions on this server by running `xpra start` through
    /// x2gobroker-gateway, up to eight sessions per user. Requires `x2gobroker-xpra.socket`. By
    /// default, no user may start sessions.
    pub xpra_starters: String = String::new(),
    /// Labels for selecting this server, for example `{ rack = "b", gpu = "yes" }`.
    pub labels: BTreeMap<String, String> = BTreeMap::new(),
    /// Per-group and per-profile overrides of the limit for suspended sessions, for example `{
    /// "group students" = "3d", "profile cad" = "off" }`. They also apply on a full server. A
    /// profile limit takes precedence; otherwise the longest limit among the user's groups applies.
    /// If this server cannot look up a group, it terminates no sessions. Sessions that were started
    /// without a broker, or before the agent was installed, have no profile. If the user requested
    /// other profiles on this server in the 24 hours before the session started, the longest of
    /// their limits applies.
    pub suspended_session_limits: BTreeMap<String, String> = BTreeMap::new(),
    /// Overrides of `idle_session_limit` for groups and profiles, with the form and the rules of
    /// `suspended_session_limits`.
    pub idle_session_limits: BTreeMap<String, String> = BTreeMap::new(),
    /// Accounts that users may log in to in addition to their own, as in the `[logins]` section of
    /// x2gobroker.conf(5), for example `{ 'CORP\*' = "%u" }`. Names match in any spelling that NSS
    /// accepts on this server.
    pub logins: BTreeMap<String, String> = BTreeMap::new(),
}

/// Default of `keys_socket`, in the runtime directory of the service.
pub const KEYS_SOCKET: &str = "/run/x2gobroker-agent/keys.sock";
/// Default of `sessions_socket`.
pub const SESSIONS_SOCKET: &str = "/run/x2gobroker-agent/sessions.sock";
