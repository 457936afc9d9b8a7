//! The table of problem codes. docs/reference.md is generated from it.
//!
//! Wire names are a promise: scripts, alerts and members of other versions compare them.

use std::fmt;

use crate::remedies::FIND_HANG;
use Remedy::{Always, General};

/// How serious a problem is. Errors sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work.
    Error,
    Warning,
}

/// A row of the table.
struct Definition<'a> {
    name: &'a str,
    meaning: &'static str,
    severity: Severity,
    stops_logins: bool,
    remedy: Remedy,
}

enum Remedy {
    /// Problems have this remedy, unless the check proposes a more specific one.
    Always(&'static str),
    /// The check gives specific advice, often in its text. This remedy is for the manual, and replaces the
    /// advice that an X2Go server sends.
    General(&'static str),
}

macro_rules! codes {
    ($(
        $(#[doc = $meaning:literal])+
        $variant:ident = $name:literal, $severity:ident, stops_logins: $stops_logins:literal, $remedy:expr;
    )+) => {
        /// The kind of a problem, or of a failed login step.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $($(#[doc = $meaning])+ $variant,)+
            /// A code from a newer member.
            Other(UnknownCode),
        }

        impl Code {
            /// All codes of this version.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            fn definition(&self) -> Definition<'_> {
                match self {
                    $(Self::$variant => Definition {
                        name: $name,
                        meaning: concat!($($meaning),+),
                        severity: Severity::$severity,
                        stops_logins: $stops_logins,
                        remedy: $remedy,
                    },)+
                    Self::Other(UnknownCode(name)) => Definition {
                        name,
                        meaning: "A code from a newer version.",
                        severity: Severity::Error,
                        stops_logins: false,
                        remedy: General("on this server, run: x2gobrokerctl doctor"),
                    },
                }
            }
        }
    };
}

// Sorted by wire name.
codes! {
    /// A user's account on a server has expired.
    AccountExpired = "account-expired", Warning, stops_logins: false,
        Always("extend the accounts with chage --expiredate, or let other users only see these profiles");
    /// A user has no account or no usable shell on a server.
    AccountMissing = "account-missing", Warning, stops_logins: false,
        Always("create the accounts with a shell that is installed, or let only other users see these profiles");
    /// PAM's account step on a broker refuses users.
    AccountStepRefuses = "account-step-refuses", Error, stops_logins: false,
        Always("if sshd admits such users, allow the PAM service x2gobroker, too; with SSSD and Active Directory, \
                add ad_gpo_map_remote_interactive = +x2gobroker to the domain in sssd.conf, and restart sssd");
    /// x2goserver cannot handle the name or the home directory of an account.
    AccountUnsupported = "account-unsupported", Warning, stops_logins: false,
        Always("rename the account or its home directory");
    /// The ACL of a session profile denies the user. Only in `check-login`.
    AclDenies = "acl-denies", Error, stops_logins: false,
        General("change the ACL of the profile if the user needs it");
    /// Another member answers at the address that a member advertises.
    AddressWrong = "address-wrong", Error, stops_logins: false,
        General("correct the address that this host advertises");
    /// A broker's call to an agent fails or times out.
    AgentFails = "agent-fails", Error, stops_logins: false,
        Always("see: journalctl -eu x2gobroker-agentd");
    /// The agent's checks could not be run on this host.
    AgentUnknown = "agent-unknown", Error, stops_logins: false,
        General("on this server, run as root: x2gobroker-agentd --check");
    /// A broker cannot write its audit log.
    AuditUnwritable = "audit-unwritable", Error, stops_logins: false,
        General("create the directory of the audit log, and let the broker's account write to it");
    /// The authservice does not respond, so the broker cannot check passwords.
    AuthserviceDown = "authservice-down", Error, stops_logins: false,
        Always("run: systemctl restart x2gobroker-authservice");
    /// The authservice started without a certificate, so it cannot sign login proofs.
    AuthserviceUnproven = "authservice-unproven", Error, stops_logins: false,
        Always("run: systemctl restart x2gobroker-authservice");
    /// An agent knows no broker.
    BrokerUnknown = "broker-unknown", Error, stops_logins: false,
        Always("let a broker join the farm, or write the name of one into the key seeds and restart x2gobroker-agentd");
    /// Browsers do not get a session profile.
    BrowsersExcluded = "browsers-excluded", Error, stops_logins: false,
        General("use X2Go Client, or change the setting");
    /// Servers of a browser profile with sound lack a working sound server, so browsers play nothing.
    BrowsersSilent = "browsers-silent", Warning, stops_logins: false,
        Always("install pulseaudio there, or pipewire and wireplumber; or set sound = no in the profile; \
                to test a server, run: /usr/lib/x2gobroker/x2gobroker-screen --check-sound");
    /// Servers of a browser profile lack something that browser desktops need.
    BrowsersUnserved = "browsers-unserved", Warning, stops_logins: false,
        General("install or enable what the message names on these servers");
    /// `x2gobroker-renew` cannot reach the CA.
    CaUnreachable = "ca-unreachable", Warning, stops_logins: false,
        Always("start x2gobroker-ca there; if the CA has moved, run x2gobroker-join with a new token; if its host is lost, \
                run on the broker with the spare: x2gobrokerctl promote");
    /// A catalogue of the site has a mistake, so users see another text in place of that entry.
    CatalogueWrong = "catalogue-wrong", Warning, stops_logins: false,
        General("correct or remove the entry");
    /// The certificate of a member has expired.
    CertificateExpired = "certificate-expired", Error, stops_logins: false,
        General("on this host, see: journalctl -eu x2gobroker-renew");
    /// A member's certificate expires soon and has not been renewed.
    CertificateExpires = "certificate-expires", Warning, stops_logins: false,
        Always("see: journalctl -eu x2gobroker-renew");
    /// A member rejects a broker's certificate.
    CertificateRefused = "certificate-refused", Error, stops_logins: false,
        General("run x2gobrokerctl doctor on both hosts");
    /// A member presents a revoked certificate.
    CertificateRevoked = "certificate-revoked", Error, stops_logins: false,
        General("let this host join again, with a new token from x2gobrokerctl token");
    /// A member's own certificate is missing, unreadable, or for another name or role.
    CertificateUnusable = "certificate-unusable", Error, stops_logins: false,
        General("restore the files, or let this host join again, with a new token from x2gobrokerctl token");
    /// A health check has crashed.
    CheckFailed = "check-failed", Warning, stops_logins: false,
        General("this is a bug; report it with the log of the service");
    /// A health check has been running for more than a minute.
    CheckHangs = "check-hangs", Warning, stops_logins: false,
        Always(FIND_HANG);
    /// `x2gocleansessions` is not running on a server.
    CleanerStopped = "cleaner-stopped", Warning, stops_logins: false,
        Always("run: systemctl start x2goserver; on Enterprise Linux, the unit is x2gocleansessions");
    /// The clocks of two members differ too much.
    TimeWrong = "clock-wrong", Error, stops_logins: false,
        Always("correct it; see: timedatectl");
    /// A member's port is open, but the TLS handshake fails.
    ConnectionFails = "connection-fails", Error, stops_logins: false,
        General("check that the service runs on this host, and that it advertises the right address");
    /// PostgreSQL has few free connections left.
    DatabaseBusy = "database-busy", Warning, stops_logins: false,
        Always("raise max_connections of PostgreSQL");
    /// x2goserver uses PostgreSQL, and a user has no password for it. Only in `check-login`.
    DatabaseRoleMissing = "database-role-missing", Error, stops_logins: true,
        Always("on an X2Go server, run mkhomedir_helper if the home is missing, and then x2godbadmin --adduser, each with the name of the account");
    /// The directory service of a host is offline, or its client has stopped.
    DirectoryDown = "directory-down", Error, stops_logins: true,
        Always("check the directory servers, and on this host: systemctl status sssd nslcd winbind");
    /// The disk with a member's state directory is full.
    DiskFull = "disk-full", Error, stops_logins: false,
        Always("free some space there; see: df; df --inodes");
    /// The agents of several hosts use the same name.
    DuplicateName = "duplicate-name", Error, stops_logins: false,
        Always("stop the agent of the copy, and let it join with a name of its own");
    /// A broker lacks a second factor that another broker asks for.
    FactorMissing = "factor-missing", Error, stops_logins: false,
        Always("give both brokers the same auth lines, also in included PAM files such as common-auth");
    /// The folder or file with the secrets of a second factor does not exist on a broker.
    FactorSecretsMissing = "factor-secrets-missing", Error, stops_logins: false,
        Always("mount, copy or restore it, see /usr/share/doc/x2gobroker-common/docs/second-factors.md");
    /// A server's sshd asks for more than the brokers do. Temporary keys would get around that, so logins with a password alone get none.
    FactorSkipped = "factor-skipped", Warning, stops_logins: false,
        Always("add the factor to /etc/pam.d/x2gobroker on the brokers, see /usr/share/doc/x2gobroker-common/docs/second-factors.md; or set keys-may-skip-factors = yes");
    /// The brokers' PAM service has a second factor, but a password alone is enough.
    FactorUnreached = "factor-unreached", Warning, stops_logins: false,
        Always("move the line for passwords that says sufficient into a file, and include that with auth substack");
    /// Only one broker runs keepalived with a floating address, or a weight there cannot move it.
    FailoverMissing = "failover-missing", Warning, stops_logins: false,
        Always("set up keepalived on another broker, see /usr/share/doc/x2gobroker-common/docs/brokers.md; if the address is not for clients of the broker, set keep-own = keepalived");
    /// `doctor` could not query any broker.
    FarmUnknown = "farm-unknown", Error, stops_logins: false,
        General("check the operator certificate, and that a broker is running");
    /// The directory for a configured socket does not exist.
    FolderMissing = "folder-missing", Error, stops_logins: false,
        General("create the directory, or use the default");
    /// A file that the xpra gateway needs is missing.
    GatewayFileMissing = "gateway-file-missing", Warning, stops_logins: false,
        General("create or install the file, or correct its path in x2gobroker.conf");
    /// A group named in the configuration does not exist.
    GroupMissing = "group-missing", Warning, stops_logins: false,
        Always("create the group, or correct this key in the configuration");
    /// A server names another group for operators or for the help desk than the operator page does.
    GroupsDiffer = "groups-differ", Warning, stops_logins: false,
        Always("name the same group in [operators] of x2gobroker.conf on all brokers, and remove the key from x2gobroker-agentd.toml");
    /// A seed's port is open, but the TLS handshake fails.
    HandshakeFails = "handshake-fails", Error, stops_logins: false,
        Always("check that this is the port of a broker of this farm, and run x2gobrokerctl doctor there");
    /// A seed's port is open, but the TLS handshake times out.
    HandshakeStalls = "handshake-stalls", Error, stops_logins: false,
        Always("check the MTU of the path, since large packets may get lost, and whether that broker hangs");
    /// A user's home directory does not exist yet. Only in `check-login`.
    HomeMissing = "home-missing", Warning, stops_logins: false,
        Always("create it, unless PAM does so at the first login");
    /// The file system with the homes is not mounted on a server, so users would get no home there, or an empty one.
    HomeNotMounted = "home-not-mounted", Error, stops_logins: true,
        Always("check the file server, and mount it again, for example with: mount -a; first rescue any files that users have saved in the bare mount point");
    /// Home directories on a server hang, or are full or read-only.
    HomeUnusable = "home-unusable", Error, stops_logins: true,
        Always("check the file server and the mount, or free some space");
    /// The host name of a member has changed. After the next boot, the member does not start, unless its configuration sets `node`.
    HostRenamed = "host-renamed", Warning, stops_logins: false,
        Always("before the next boot, change it back, or follow \"Renaming a server\" in /usr/share/doc/x2gobroker-common/docs/operate.md");
    /// A connection to a member times out, or there is no route to it.
    HostUnreachable = "host-unreachable", Error, stops_logins: false,
        General("check that this host is up, that it advertises the right address, and that firewalls let its port pass");
    /// All users can read the private key for HTTPS.
    KeyReadable = "key-readable", Warning, stops_logins: false,
        General("remove the permissions of other users with chmod o=");
    /// sshd runs the helper for temporary keys with the agent's account.
    KeysAccount = "keys-account", Warning, stops_logins: false,
        Always("set AuthorizedKeysCommandUser x2gobroker-keys, or run: x2gobrokerctl set-up-sshd");
    /// Brokers request temporary keys in a file whose name sshd cannot express.
    KeysFileInvalid = "keys-file-invalid", Error, stops_logins: false,
        Always("change default-authorized-keys or broker-authorized-keys on the brokers");
    /// sshd does not understand a file name in `01-x2gobroker.conf`, and drops connections.
    KeysHarmful = "keys-harmful", Error, stops_logins: false,
        Always("run: x2gobrokerctl set-up-sshd");
    /// `01-x2gobroker.conf` overrides the site's own sshd settings for keys.
    KeysHidden = "keys-hidden", Error, stops_logins: false,
        Always("run: x2gobrokerctl set-up-sshd");
    /// Temporary keys do not work in a user's home directory. Only in `check-login`.
    KeysInHome = "keys-in-home", Warning, stops_logins: false,
        Always("keep temporary keys outside the homes with keys = \"command\", see /usr/share/doc/x2gobroker-common/docs/directories.md");
    /// sshd asks for more than a key, and a profile does not let browsers answer.
    KeysInsufficient = "keys-insufficient", Warning, stops_logins: false,
        Always("set broker-browser-login = key-and-prompts in the profiles, or exempt the brokers; see /usr/share/doc/x2gobroker-common/docs/second-factors.md");
    /// A login got no temporary key within the last minute, because an agent did not install it.
    KeysNotInstalled = "keys-not-installed", Warning, stops_logins: false,
        Always("for the cause, see on that server: journalctl -eu x2gobroker-agentd");
    /// sshd does not accept logins with temporary keys.
    KeysRefused = "keys-refused", Warning, stops_logins: false,
        Always("change this in /etc/ssh/sshd_config or sshd_config.d, and reload sshd");
    /// A login got no temporary key within the last hour, because a broker ran short of RSA keys.
    KeysTooSlow = "keys-too-slow", Warning, stops_logins: false,
        Always("set autologin-key-type = ecdsa if your clients allow it, or add a broker; see x2gobroker.conf(5)");
    /// A `Match` block of sshd disables temporary keys for some users.
    KeysUnmatched = "keys-unmatched", Warning, stops_logins: false,
        Always("add the key file or command of 01-x2gobroker.conf to this block");
    /// sshd does not look for temporary keys where the agent installs them.
    KeysUnread = "keys-unread", Error, stops_logins: false,
        Always("run: x2gobrokerctl set-up-sshd");
    /// An agent cannot write its journal of temporary keys.
    KeysUnsaved = "keys-unsaved", Error, stops_logins: false,
        General("check that the agent can write to its state_directory, and that the disk has room");
    /// A profile selects servers by a label, and thus also one on which the label is set to "no".
    LabelSaysNo = "label-says-no", Warning, stops_logins: false,
        General("give the label a value in the profile, or remove the label from the server");
    /// No server has the labels that a profile selects.
    LabelUnused = "label-unused", Warning, stops_logins: false,
        General("correct the labels in the profile, or set them in x2gobroker-agentd.toml");
    /// There are more sessions than a limit allows.
    LimitExceeded = "limit-exceeded", Warning, stops_logins: false,
        Always("no new sessions start until enough have ended; see: x2gobrokerctl sessions");
    /// A limit in a server's own file applies instead of a profile's. `doctor` shows it as a note.
    LimitOverridden = "limit-overridden", Warning, stops_logins: false,
        Always("to apply the limits of the profiles, remove it from x2gobroker-agentd.toml");
    /// A broker cannot reach a server that other brokers can reach.
    LinkBroken = "link-broken", Error, stops_logins: false,
        General("check the routes and firewalls between the two hosts");
    /// A login file keeps X2Go Client's commands from running, or disturbs them. Only in `check-login`.
    LoginFileWrong = "login-file-wrong", Warning, stops_logins: false,
        Always("correct the login file, or let only interactive shells run that line");
    /// The login rules give the user no account. Only in `check-login`.
    LoginRefused = "login-refused", Error, stops_logins: false,
        General("check the user name and the login rules in x2gobroker.conf");
    /// logind kills a desktop when the connection that has started it ends.
    LogoutKills = "logout-kills", Warning, stops_logins: false,
        Always("change this setting in logind.conf, and restart systemd-logind");
    /// For five minutes, a server has been short of memory, or no server of a profile has had memory for a typical session.
    MemoryShort = "memory-short", Warning, stops_logins: false,
        Always("end forgotten sessions or large jobs, or add memory or a server; see: x2gobrokerctl sessions --sort memory");
    /// A broker can resolve none of the server names that clients get.
    NameDoubtful = "name-doubtful", Warning, stops_logins: false,
        Always("add them to DNS; if only clients can resolve them, add them to /etc/hosts of the brokers");
    /// The name of a seed cannot be resolved.
    NameUnknown = "name-unknown", Error, stops_logins: false,
        Always("correct the name in the configuration, or add it to DNS or /etc/hosts");
    /// Brokers cannot resolve the name that clients get for a server.
    NameUnresolved = "name-unresolved", Error, stops_logins: true,
        Always("add it to DNS; if only clients can resolve it, add \"name\" to skip_steps of this agent");
    /// `/tmp` or the directory of the session database is full or unusable.
    NoRoom = "no-room", Error, stops_logins: true,
        Always("free some space there; see: df; df --inodes");
    /// A broker lacks the secret of a user's second factor. Only in `check-login`.
    NotEnrolled = "not-enrolled", Warning, stops_logins: false,
        Always("enrol the user, and give the secret to all brokers");
    /// The site's `notice_program` has failed.
    NoticeProgramFails = "notice-program-fails", Warning, stops_logins: false,
        Always("correct the program; the next notice shows whether it works");
    /// Browser desktops are enabled, but the broker has no noVNC 1.3 or later.
    NovncMissing = "novnc-missing", Error, stops_logins: false,
        Always("install a package of the broker that includes noVNC, or set novnc-directory in [http]");
    /// A member presents a certificate from another CA.
    OtherFarm = "other-farm", Error, stops_logins: false,
        General("let this host join again, with a new token from x2gobrokerctl token");
    /// The PAM service `x2gobroker` refers to a missing module or file.
    PamServiceIncomplete = "pam-service-incomplete", Error, stops_logins: false,
        General("install what is missing, or remove its line");
    /// The PAM service `x2gobroker` does not exist.
    PamServiceMissing = "pam-service-missing", Error, stops_logins: false,
        Always("install the file of the package x2gobroker-daemon");
    /// The user's password has expired. Only in `check-login`.
    PasswordExpired = "password-expired", Error, stops_logins: false,
        Always("the user can change it on the page for users if allow-password-change is on");
    /// A server refuses the limits of profiles, or its agent is too old for them or for planned drains.
    PolicyRefused = "policy-refused", Warning, stops_logins: false,
        General("update x2gobroker-agent there, and compare its clock with that of the brokers");
    /// A server follows the limits or groups of a broker that it has not heard from.
    PolicyStale = "policy-stale", Warning, stops_logins: false,
        Always("start that broker and run x2gobrokerctl push, or revoke it if it is gone for good");
    /// Root on a broker has not signed the current limits of the profiles, so the servers do not get them.
    PolicyUnsigned = "policy-unsigned", Warning, stops_logins: false,
        Always("for the reason, run: x2gobroker-setup --sign-policy");
    /// The port of a member or seed does not accept connections.
    PortClosed = "port-closed", Error, stops_logins: false,
        Always("check that its service runs, and that firewalls let this port pass");
    /// An entry of `broker-prefer` matches none of its profile's servers.
    PreferenceUnused = "preference-unused", Warning, stops_logins: false,
        Always("correct the entry, or add its server to host; for the labels, see: x2gobrokerctl status");
    /// A user runs nearly as many processes as `nproc` in limits.conf or `TasksMax` of the user's slice allows.
    ProcessLimit = "process-limit", Warning, stops_logins: false,
        Always("end some of the user's processes or sessions on that server, or raise the limit");
    /// The sessions of a profile end within seconds, for several users and on several servers.
    ProfileFails = "profile-fails", Warning, stops_logins: false,
        Always("check the command of this profile; if it works for you, run x2gobrokerctl check-login with these users");
    /// An agent's `suspended_session_limits` names a profile that does not exist.
    ProfileUnknown = "profile-unknown", Warning, stops_logins: false,
        Always("write the name of its section in the session profiles");
    /// Two brokers have had different session profiles for ten minutes.
    ProfilesDiffer = "profiles-differ", Warning, stops_logins: false,
        Always("on the broker with the right ones, run: x2gobrokerctl push");
    /// The program that a profile starts is not installed on a server, or its desktop has no X11 session there.
    ProgramMissing = "program-missing", Error, stops_logins: true,
        Always("install them, or correct command or host of these profiles");
    /// A profile starts a desktop that does not run properly on x2goagent, such as GNOME.
    ProgramNeedsKDrive = "program-needs-kdrive", Warning, stops_logins: false,
        Always("use MATE or XFCE; or set kdrive=true in the profile, and install x2goserver-x2gokdrive on its servers, but a resize or a resume in X2Go Client can crash KDrive");
    /// A server has a desktop, but not under the name that X2Go Client asks for. `doctor` shows it as a note, and the metrics omit it.
    ProgramOnlyInBrowsers = "program-only-in-browsers", Warning, stops_logins: false,
        Always("for X2Go Client, add a link with the missing name in /usr/local/bin");
    /// Within the last minute, an agent has refused the proof that a user has logged in.
    ProofRefused = "proof-refused", Warning, stops_logins: false,
        Always("for the cause, see on that server: journalctl -u x2gobroker-agentd -g 'refused to act'");
    /// A broker lacks a change of the session profiles that another broker has pushed.
    PushMissed = "push-missed", Warning, stops_logins: false,
        Always("on the broker with the right profiles, run: x2gobrokerctl push");
    /// A broker cannot reach any server, and refuses clients.
    ReplicaCutOff = "replica-cut-off", Error, stops_logins: false,
        Always("check its network and its firewall");
    /// A broker is down.
    ReplicaDown = "replica-down", Error, stops_logins: false,
        General("on this host, run: systemctl restart x2gobroker-daemon");
    /// A broker is running, but calls from another broker fail.
    ReplicaFails = "replica-fails", Error, stops_logins: false,
        Always("see: journalctl -eu x2gobroker-daemon");
    /// A broker does not respond to `doctor`.
    ReplicaSilent = "replica-silent", Error, stops_logins: false,
        General("run x2gobrokerctl doctor on this host");
    /// A broker refuses clients in favour of another one, because it cannot check logins or lacks a second factor.
    ReplicaWithoutLogins = "replica-without-logins", Error, stops_logins: false,
        Always("on this host, see: x2gobrokerctl check-config");
    /// A change in an agent's file takes effect only at its next start.
    RestartNeeded = "restart-needed", Warning, stops_logins: false,
        Always("run: systemctl restart x2gobroker-agentd");
    /// A revoked host or a retired broker still has an SSH key with which it can log in as root.
    RootKeyLeft = "root-key-left", Warning, stops_logins: false,
        Always("delete this line");
    /// A hook script is missing or cannot be run.
    ScriptUnusable = "script-unusable", Error, stops_logins: false,
        Always("install it, or remove its name from x2gobroker.conf");
    /// Users have desktops of the same profile on two servers.
    SecondDesktop = "second-desktop", Warning, stops_logins: false,
        Always("ask them to log out of one; see: x2gobrokerctl sessions --user USER");
    /// A section of `x2gobroker.conf` has an obsolete name.
    SectionRenamed = "section-renamed", Warning, stops_logins: false,
        General("rename the section");
    /// A server went down without notice.
    ServerDown = "server-down", Error, stops_logins: false,
        General("start the server, or remove it with x2gobrokerctl forget");
    /// A server does not accept new sessions.
    ServerNotReady = "server-not-ready", Error, stops_logins: false,
        General("on this server, see: journalctl -eu x2gobroker-agentd");
    /// A server's agent keeps missing a broker's deadline, so the server gets few new sessions.
    ServerSlow = "server-slow", Warning, stops_logins: false,
        Always("check the load and the name service of this server, and the network between it and the broker");
    /// A server's agent was stopped more than two minutes ago.
    ServerStopped = "server-stopped", Warning, stops_logins: false,
        General("on this server, run: systemctl start x2gobroker-agentd");
    /// A profile names a server that is not in the farm.
    ServerUnknown = "server-unknown", Warning, stops_logins: false,
        Always("correct it, or let this server join");
    /// An enabled service is not running on the host that runs `doctor`.
    ServiceDown = "service-down", Error, stops_logins: false,
        General("read the journal of the unit, and restart it");
    /// `doctor` could not query systemd.
    ServicesUnknown = "services-unknown", Error, stops_logins: false,
        General("check that systemctl works on this host");
    /// Several users in a row got no session on a server. A warning while the users or their profile may be the cause.
    SessionsDoNotStart = "sessions-do-not-start", Error, stops_logins: true,
        Always("try x2gobrokerctl check-login with one of them, see: journalctl -u x2gobroker-agentd -g 'got no session'; \
                brokers prefer other servers until a session starts");
    /// An agent cannot read x2goserver's session database.
    SessionsUnreadable = "sessions-unreadable", Error, stops_logins: false,
        General("check that the database is available, and that the agent's account may read it");
    /// A setting is known, but has no effect. `check-config` shows it as a note, and `doctor` omits it.
    SettingIgnored = "setting-ignored", Warning, stops_logins: false,
        General("remove the setting");
    /// A setting can trigger a bug in other software. `check-config` shows it as a note.
    SettingRisky = "setting-risky", Warning, stops_logins: false,
        General("change the setting, if the note applies to your farm");
    /// A key or section is unknown.
    SettingUnknown = "setting-unknown", Warning, stops_logins: false,
        General("the man page of this file lists the known keys");
    /// A line of a configuration file cannot be parsed.
    SettingUnreadable = "setting-unreadable", Error, stops_logins: false,
        General("correct the line");
    /// A setting is invalid, or a configuration file cannot be used.
    SettingWrong = "setting-wrong", Error, stops_logins: false,
        General("correct the file as the message describes");
    /// Two brokers have had different settings or files for ten minutes.
    SettingsDiffer = "settings-differ", Warning, stops_logins: false,
        Always("on the broker with the right ones, run: x2gobrokerctl push");
    /// An agent cannot run the setuid helper.
    SetuidProgramUnusable = "setuid-program-unusable", Error, stops_logins: false,
        General("check that this program is installed with owner root, the group of the agent and mode 4750");
    /// Single sign-on is turned on, but its settings or the provider cannot be used.
    SignOnFails = "sign-on-fails", Error, stops_logins: false,
        General("see /usr/share/doc/x2gobroker-common/docs/single-sign-on.md");
    /// A user is in none of the groups to which single sign-on is limited.
    SignOnRefuses = "sign-on-refuses", Error, stops_logins: false,
        General("add the user to the group if they need single sign-on");
    /// An `auth` line of the brokers' PAM service bars some users, but single sign-on runs only the `account` lines.
    SignOnSkipsRule = "sign-on-skips-rule", Error, stops_logins: false,
        Always("repeat the line with account in place of auth; or, if it is meant only for passwords, run x2gobrokerctl sign-on with --waive-access-rules");
    /// An agent could not create the socket for `x2golistsessions --all-servers`.
    SocketMissing = "socket-missing", Warning, stops_logins: false,
        Always("set sessions_socket to a path where the agent can write, and restart x2gobroker-agentd");
    /// The CA was rotated after a broker had copied it.
    SpareCaOutdated = "spare-ca-outdated", Warning, stops_logins: false,
        Always("on this broker, run: x2gobroker-setup --from CA-HOST --spare-ca");
    /// Clients can use some brokers over SSH, but this one refuses them all.
    SshAccessDiffers = "ssh-access-differs", Warning, stops_logins: false,
        Always("on that broker, add the users to the group x2gobroker-users, or to the one in [ssh] of x2gobroker.conf, and check AllowUsers and AllowGroups of its sshd");
    /// A user is not in the group that may use a broker over SSH.
    SshGroupLacksUser = "ssh-group-lacks-user", Warning, stops_logins: false,
        Always("on that broker, add the user to the group; brokers do not copy local groups");
    /// Nothing listens on the SSH port of a profile.
    SshPortClosed = "ssh-port-closed", Error, stops_logins: true,
        Always("start sshd, or correct sshport of the session profiles");
    /// A setting of sshd prevents X2Go sessions.
    SshdForbidsSessions = "sshd-forbids-sessions", Error, stops_logins: true,
        Always("change this in /etc/ssh/sshd_config or sshd_config.d, and reload sshd");
    /// sshd accepts none of the authentication methods that a session profile uses.
    SshdLacksMethod = "sshd-lacks-method", Error, stops_logins: false,
        Always("set broker-session-autologin = true in the profile, and run on the server: x2gobrokerctl set-up-sshd; or allow passwords in sshd; if users have keys of their own, set autologin = true");
    /// The settings of sshd exclude a user.
    SshdRefuses = "sshd-refuses", Warning, stops_logins: false,
        Always("change this in the settings of sshd, or let other users only see these profiles");
    /// The brokers ask for a second factor, but an sshd that clients reach from outside accepts the password alone.
    SshdTakesPassword = "sshd-takes-password", Warning, stops_logins: false,
        Always("turn off sshd's passwords for outside addresses, see /usr/share/doc/x2gobroker-common/docs/outside.md");
    /// sshd does not print its settings.
    SshdUnknown = "sshd-unknown", Error, stops_logins: false,
        General("correct the settings of sshd; to test them, run: sshd -t");
    /// A user's last session on a server did not start, or ended within seconds. Only in `check-login`.
    StartFailed = "start-failed", Warning, stops_logins: false,
        General("check what the message names: the user's startup files, the profile's command, or the server");
    /// A copy in `/etc/systemd/system` overrides a packaged unit.
    UnitHidden = "unit-hidden", Warning, stops_logins: false,
        General("move your changes into a drop-in (systemctl edit), and remove the copy");
    /// A file that a user's login needs has another owner.
    UserFileWrong = "user-file-wrong", Warning, stops_logins: false,
        Always("give the file to the user");
    /// An agent's login rules name an account that does not exist on its server.
    UserMissing = "user-missing", Warning, stops_logins: false,
        Always("check the spelling, and write commas between names");
    /// The broker host has no account for the user. Only in `check-login`.
    UserUnknown = "user-unknown", Warning, stops_logins: false,
        General("check the user name, unless PAM or the web server has its own users");
    /// Users are asked to try again, because the server with their desktop can't resume it.
    UsersWait = "users-wait", Warning, stops_logins: false,
        General("repair the server, or give them new desktops elsewhere with x2gobrokerctl stop-waiting");
    /// A server or a broker is older than the previous release.
    VersionTooOld = "version-too-old", Error, stops_logins: false,
        Always("update its packages");
    /// The certificate for HTTPS or the xpra gateway expires soon, or has expired.
    WebCertificateExpires = "web-certificate-expires", Error, stops_logins: false,
        Always("get a new one");
    /// The certificate or key for HTTPS cannot be used.
    WebCertificateUnusable = "web-certificate-unusable", Error, stops_logins: false,
        General("check that the broker can read both files, and that they belong together");
    /// The file of the HTTPS certificate lacks its issuer, or has the chain of another certificate.
    WebChainIncomplete = "web-chain-incomplete", Warning, stops_logins: false,
        Always("append the certificate of that CA to the file; certbot's fullchain.pem has it");
    /// A private key for HTTPS or the xpra gateway is, or was, in a certificate file that all users can read, or on a revoked broker.
    WebKeyExposed = "web-key-exposed", Warning, stops_logins: false,
        Always("replace the key, get a certificate for the new key, and revoke the old certificate; see EXPOSED KEYS \
                in x2gobroker-setup(8)");
    /// A Perl module that x2goserver needs is missing.
    X2goserverIncomplete = "x2goserver-incomplete", Error, stops_logins: false,
        Always("install it; x2gobrokerctl doctor on this server names the package");
    /// `xpra_starters` is set, but xpra is not installed.
    XpraMissing = "xpra-missing", Warning, stops_logins: false,
        Always("install xpra, from https://xpra.org if the distribution has none, or remove xpra_starters");
    /// The kernel does not list the sockets of xpra sessions.
    XpraUnlisted = "xpra-unlisted", Warning, stops_logins: false,
        Always("use Linux 5.3 or later with the module unix_diag, or remove xpra_starters");
}

/// A wire name that is not in the table. It is safe to print, and to use as the label of a metric.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnknownCode(String);

impl Code {
    /// Parses a wire name. Drops characters that no code contains.
    pub fn from_wire(name: &str) -> Self {
        let is_allowed = |c: &char| c.is_ascii_lowercase() || c.is_ascii_digit() || *c == '-';
        let name: String = name.chars().filter(is_allowed).take(MAX_CHARS).collect();
        let known = Self::ALL.iter().find(|code| code.name() == name);
        known.cloned().unwrap_or(Self::Other(UnknownCode(name)))
    }

    /// Returns the name on the wire, and in output for machines.
    pub fn name(&self) -> &str {
        self.definition().name
    }

    /// Returns a description for the manual, in Markdown.
    pub fn meaning(&self) -> &'static str {
        self.definition().meaning.trim_start()
    }

    /// Returns the highest severity of problems with this code.
    pub fn severity(&self) -> Severity {
        self.definition().severity
    }

    /// Returns whether an error with this code makes logins on a server fail, so that brokers avoid the server.
    pub fn stops_logins(&self) -> bool {
        self.definition().stops_logins
    }

    /// Returns what to do. It fits all hosts and distributions.
    pub fn remedy(&self) -> &'static str {
        let (Always(remedy) | General(remedy)) = self.definition().remedy;
        remedy
    }

    /// Returns the remedy of a new problem. It is empty if the check gives its own advice.
    pub(crate) fn initial_remedy(&self) -> &'static str {
        match self.definition().remedy {
            Always(remedy) => remedy,
            General(_) => "",
        }
    }

    /// For a failed call to a member: returns whether its host has responded at all. A timeout has either of
    /// the other two codes.
    pub fn host_answered(&self) -> bool {
        !matches!(self, Self::HostUnreachable | Self::AgentFails)
    }

    /// For a failed call to a member: returns whether a route or a firewall can be the cause.
    pub fn may_be_network_fault(&self) -> bool {
        matches!(
            self,
            Self::HostUnreachable | Self::PortClosed | Self::ConnectionFails | Self::AgentFails
        )
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Severity {
    /// Parses a wire name. An unknown severity counts as an error.
    pub(crate) fn from_wire(name: &str) -> Self {
        if name == Self::Warning.name() {
            Self::Warning
        } else {
            Self::Error
        }
    }

    /// Returns the name on the wire, and in all output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Members of all versions cut longer codes.
const MAX_CHARS: usize = 40;

#[cfg(test)]
mod tests {
    use super::{Code, MAX_CHARS};

    #[test]
    fn each_code_has_its_own_name_that_survives_the_wire() {
        for code in Code::ALL {
            assert_eq!(Code::from_wire(code.name()), *code);
        }
        for pair in Code::ALL.windows(2) {
            assert!(pair[0].name() < pair[1].name(), "not sorted: {pair:?}");
        }
    }

    #[test]
    fn unknown_code_passes_through_as_a_short_plain_word() {
        let long = "x".repeat(MAX_CHARS + 1);
        for (sent, expected) in [
            ("gpu-2-missing", "gpu-2-missing"),
            ("A b\"{c}\n", "bc"),
            (&long[1..], &long[1..]),
            (&long, &long[1..]),
        ] {
            let code = Code::from_wire(sent);
            assert!(matches!(code, Code::Other(_)), "{code:?}");
            assert_eq!(code.name(), expected);
        }
    }
}
