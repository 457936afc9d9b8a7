//! All keys of `x2gobroker.conf` and settings of `defaults.conf`.
//!
//! The parser knows exactly these keys and uses these defaults, and x2gobroker.conf(5) lists them.

pub use crate::ini::KeyDoc;
use crate::ini::key;

/// The default of `state-directory`.
pub const DEFAULT_STATE_DIRECTORY: &str = "/var/lib/x2gobroker";

/// The sections of `x2gobroker.conf` with their keys. A name in capitals stands for any key.
pub const SECTIONS: &[(&str, &[KeyDoc])] = &[
    ("global", GLOBAL),
    ("broker_inifile", BROKER_INIFILE),
    ("broker_zeroconf", BROKER_ZEROCONF),
    ("authmech_https_get", AUTHMECH_HTTPS_GET),
    ("http", HTTP),
    ("ssh", SSH),
    ("mesh", MESH),
    ("gateway", GATEWAY),
    ("status", STATUS),
    ("operators", OPERATORS),
    ("limits", LIMITS),
    ("scripts", SCRIPTS),
    (
        "logins",
        &[key(
            "USER",
            "list of accounts",
            "",
            "Accounts that a user may log in to in addition to the user's own. USER is a user name or one of the patterns DOMAIN\\*, *@REALM and *. In the account list, %u stands for the user name without its domain, and * for any account except root; * requires USER to be a user name. Names match in any spelling that NSS accepts. The X2Go servers need the same rules in x2gobroker-agentd.toml(5). See EXAMPLES.",
        )],
    ),
    (
        "brokers",
        &[key(
            "NAME",
            "path",
            "",
            "Additional broker served by the same x2gobroker-daemon process. The value is the path of its own x2gobroker.conf, in which host-names or base-path selects its requests.",
        )],
    ),
];

/// The settings of `defaults.conf`, which can also be environment variables.
#[rustfmt::skip]
pub const SETTINGS: &[KeyDoc] = &[
    key("X2GOBROKER_CONFIG", "path", "/etc/x2go/x2gobroker.conf", "Main configuration file, also read by x2gobrokerctl. The file must exist unless this variable is unset and /etc/x2go/broker does not exist."),
    key("X2GOBROKER_SESSIONPROFILES", "path", "/etc/x2go/broker/x2gobroker-sessionprofiles.conf", "Session profile file, unless session-profiles is set."),
    key("X2GOBROKER_DEFAULT_BACKEND", "inifile or zeroconf", "inifile", "Backend for URLs that do not specify a backend."),
    key("X2GOBROKER_DEBUG", "0 or 1", "0", "Enable debug logging."),
    key("X2GOBROKER_DAEMON_USER", "user", "x2gobroker", "User that the broker switches to with --drop-privileges."),
    key("X2GOBROKER_DAEMON_GROUP", "group", "x2gobroker", "Group that the broker switches to with --drop-privileges."),
    key("X2GOBROKER_AUTHSERVICE_SOCKET", "path", "/run/x2gobroker/x2gobroker-authservice.socket", "Socket of x2gobroker-authservice(8)."),
    key("X2GOBROKER_AGENT_USER", "user", "x2gobroker", "SSH account on X2Go servers that have a legacy agent."),
    key("X2GOBROKER_AGENT_CMD", "path", "/usr/lib/x2go/x2gobroker-agent", "Path of the legacy agent on those servers."),
    key("X2GOBROKER_SSL_CERTFILE", "path", "", "HTTPS certificate and its chain. The file is reloaded when it changes."),
    key("X2GOBROKER_SSL_KEYFILE", "path", "", "Private key for the HTTPS certificate."),
    key("DAEMON_BIND_ADDRESS", "[address:]port", "127.0.0.1:8080", "Address to listen on for clients. It serves HTTPS if a certificate is configured and https-bind is not set."),
];

#[rustfmt::skip]
const GLOBAL: &[KeyDoc] = &[
    key("default-auth-mech", "pam, none or https_get", "pam", "Authentication mechanism for verifying passwords."),
    key("require-password", "yes or no", "yes", "Require a password at /plain/, /json/ and /uccs/."),
    key("check-credentials", "yes or no", "yes", "Former name of require-password. Setting it to no also disables require-cookie."),
    key("require-cookie", "yes or no", "no", "Require an AUTHID with every request, including the first."),
    key("my-cookie", "text", "", "Initial AUTHID, which clients send with their first request."),
    key("my-cookie-file", "path", "", "File containing the initial AUTHID. Overrides my-cookie, unless it is missing or empty."),
    key("use-static-cookie", "yes or no", "no", "Keep the same AUTHID instead of issuing a new AUTHID after each request."),
    key("auth-timeout", "seconds", "36000", "Lifetime of an AUTHID, measured from the password check. For PAM and SSH logins, it is capped by the --proof-lifetime option of x2gobroker-authservice(8)."),
    key("verify-ip", "yes or no", "yes", "Bind each AUTHID to a single client address."),
    key("allow-password-change", "yes or no", "no", "Allow users to change their password through PAM. See PASSWORD CHANGES."),
    key("audit-log", "log, off or path", "log", "Destination of the audit log, which records each authentication and each decision as one line of JSON. Records contain no secrets. Their fields are stable, so fail2ban and scripts can parse them. x2gobroker-gateway writes to its log instead of the file."),
    key("keep-history", "duration or off", "0", "How long the broker keeps logins, refusals, placements and changes of servers in its state directory, for the operator page and x2gobrokerctl. They include user names and client addresses. Write the unit, as in 7d; a number alone counts as seconds, but only from 86400 on. With 0 or off, they are kept only in memory, until the broker stops. x2gobroker-setup(8) sets 7d for a new farm."),
    key("enable-plain-output", "yes or no", "yes", "Serve X2Go Client at /plain/."),
    key("enable-json-output", "yes or no", "yes", "Serve PyHoca and scripts at /json/."),
    key("enable-uccs-output", "yes or no", "no", "Serve greeters at /uccs/."),
    key("my-uccs-url-base", "URL", "http://localhost:8080/", "Base URL at which greeters reach this broker."),
    key("plain-values", "quoted or raw", "quoted", "Whether values in /plain/ responses are quoted the way X2Go Client expects."),
    key("ignore-primary-group-memberships", "yes or no", "yes", "Ignore a user's primary group in ACLs unless the group explicitly lists the user as a member."),
    key("default-user-db", "libnss", "libnss", "User database. Only NSS is supported."),
    key("default-group-db", "libnss", "libnss", "Group database. Only NSS is supported."),
    key("default-agent-query-mode", "MESH, SSH, LOCAL or NONE", "MESH", "How the broker queries X2Go servers for their sessions and state. See SERVERS WITHOUT X2GOBROKER-AGENTD."),
    key("keep-own", "list of certificate, proxy, ssh-host-keys or keepalived", "", "What this broker does not share with the others. It is neither copied nor compared; see x2gobroker-setup(8)."),
    key("default-agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "RejectPolicy", "Policy for unknown SSH host keys of servers that have a legacy agent."),
    key("default-session-autologin", "yes or no", "no", "Let clients log in to X2Go servers with temporary SSH keys."),
    key("keys-may-skip-factors", "yes or no", "no", "Give temporary keys for a password alone, even where a server's sshd asks for a second factor, and to members of sudo, wheel or admin where it takes no passwords. This also turns off the warning factor-skipped."),
    key("default-authorized-keys", "file name", "%h/.x2go/authorized_keys", "File on the X2Go servers in which temporary keys are installed."),
    key("default-sshproxy-authorized-keys", "file name", "%h/.x2go/authorized_keys", "File on SSH proxies in which temporary keys are installed."),
    key("autologin-key-life", "seconds", "20", "Lifetime of a temporary key. Except for browsers, it is at least 300 seconds if the user has a session to resume, because X2Go Client then prompts the user before it logs in."),
    key("autologin-key-type", "rsa or ecdsa", "rsa", "Preferred type of the temporary keys that the broker creates for X2Go Client. A server whose sshd accepts only the other type gets that. The file of a new installation sets ecdsa. X2Go Client for Windows up to 4.1.2.1 needs rsa. See TEMPORARY KEYS in x2gobroker-sessionprofiles.conf(5)."),
    key("client-events", "yes or no", "no", "Ask clients to report session events."),
    key("client-live-event", "seconds", "30", "Interval at which clients report that a session is still alive."),
    key("notices-in-names", "yes or no", "yes", "Append a short hint such as (ends in 5 hours) to the profile name in X2Go Client while the user has a message or warning that no desktop has displayed yet, a session that is only kept for a program of another one, or an account or home with which no session starts. While the hint is shown, x2goclient --session=NAME does not find the profile; use --sessionid=ID instead."),
    key("session-counts", "yes or no", "no", "Include the user's session count with each profile."),
    key("offer-all-sessions", "yes or no", "no", "Offer the user's sessions on the profile's servers instead of only the best match. Servers with a different SSH port are left out. X2Go Client 4.1.2.2 or later also gets this choice if the user has desktops from the same profile on two servers."),
    key("max-sessions-per-user", "number", "0", "Maximum number of X2Go desktops and applications per user on all servers with x2gobroker-agentd, including suspended sessions; 0 means no limit. Sessions on a server whose agent is down count for as long as the host responds. See FAULTS."),
    key("other-server-after", "seconds or never", "never", "Time to wait before giving a user a second desktop when the server with the user's session is up, but its agent is not responding or not ready. During this time, a login waits for up to 10 seconds and then fails with a message that names the server and asks the user to try again. If the host itself is silent, the wait ends after a minute at the latest. With 0, users do not wait."),
    key("pre_auth_scripts", "list of files", "", "Hook scripts to run before authentication. See HOOK SCRIPTS."),
    key("post_auth_scripts", "list of files", "", "Hook scripts to run after authentication."),
    key("select_session_scripts", "list of files", "", "Hook scripts to run after server selection."),
];

#[rustfmt::skip]
const BROKER_INIFILE: &[KeyDoc] = &[
    key("enable", "yes or no", "yes", "Serve session profiles from a file."),
    key("session-profiles", "path", "/etc/x2go/broker/x2gobroker-sessionprofiles.conf", "Session profile file; see x2gobroker-sessionprofiles.conf(5)."),
    key("auth-mech", "pam, none or https_get", "default-auth-mech", "Authentication mechanism for this backend."),
    key("user-db", "libnss", "libnss", "See default-user-db."),
    key("group-db", "libnss", "libnss", "See default-group-db."),
    key("agent-query-mode", "MESH, SSH, LOCAL or NONE", "default-agent-query-mode", "How the broker queries X2Go servers, unless a profile overrides the mode."),
    key("agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "default-agent-hostkey-policy", "Policy for unknown SSH host keys of servers that have a legacy agent."),
];

#[rustfmt::skip]
const BROKER_ZEROCONF: &[KeyDoc] = &[
    key("enable", "yes or no", "no", "Serve a single session profile, for an X2Go server on the client's own host."),
    key("auth-mech", "pam, none or https_get", "pam", "Authentication mechanism for this backend; default-auth-mech does not apply."),
    key("user-db", "libnss", "libnss", "See default-user-db."),
    key("group-db", "libnss", "libnss", "See default-group-db."),
    key("desktop-shell", "word", "KDE", "Desktop environment that the profile starts."),
];

#[rustfmt::skip]
const AUTHMECH_HTTPS_GET: &[KeyDoc] = &[
    key("host", "host name", "", "Web server that verifies passwords for the https_get mechanism."),
    key("port", "port", "443", "Port of the web server."),
    key("path", "path of a URL", "/", "Path of a page that only authenticated users can access."),
    key("ca-file", "path", "", "CA certificates to trust instead of the system's CA certificates."),
];

#[rustfmt::skip]
const HTTP: &[KeyDoc] = &[
    key("https-bind", "address:port", "", "Additional listen address for HTTPS. If it is set, DAEMON_BIND_ADDRESS serves plain HTTP."),
    key("unix-socket", "path", "", "Unix socket on which to accept requests from a local reverse proxy."),
    key("unix-socket-mode", "octal number", "0660", "Permissions of the Unix socket."),
    key("load-checker-socket", "path", "", "Socket for load queries in the format of x2gobroker 0.0.4.3; see x2gobroker-loadchecker(8)."),
    key("trusted-proxies", "list of networks", "", "Proxies that are trusted to report the client address."),
    key("forwarded-header", "X-Forwarded-For or Forwarded", "X-Forwarded-For", "HTTP header in which trusted proxies report the client address."),
    key("base-path", "path of a URL", "", "URL path prefix under which this broker is served."),
    key("host-names", "list of host names", "", "Host names that this broker responds to, such as broker.example.org or *.example.org. If the list is empty, it responds to any name."),
    key("allow-get", "yes or no", "no", "Allow GET requests. They expose passwords in log files."),
    key("refusal", "401 or login-form", "login-form", "Response from /plain/ to a wrong password."),
    key("anonymous-testcon", "yes or no", "yes", "Respond to connectivity tests at /plain/ without authentication."),
    key("user-page", "yes or no", "no", "Serve the user page at /sessions/, where users log in with their password to view, suspend and terminate their own sessions. Requires auth-mech = pam or https_get. ACLs and hook scripts apply. With require-cookie, the page also asks for the value of my-cookie."),
    key("browser-desktops", "yes or no", "no", "Let users open their desktops in a browser from the user page. This enables the page regardless of user-page, and logins to the page then last for auth-timeout instead of 30 minutes. The broker connects to the servers over SSH with temporary keys. The servers need the x2gobroker-browser package."),
    key("sign-on", "yes, no or only", "no", "Offer single sign-on on the user page. This enables the page regardless of user-page. With only, the page has no password form, and accepts no passwords. Set it with the sign-on command of x2gobroker-setup(8)."),
    key("page-title", "text", "My X2Go sessions", "Title of the user page. The default is translated."),
    key("page-language", "language", "en", "Language of the user page for browsers that ask for none that the broker has. en, de, es and fr are shipped; further ones can be added in /etc/x2go/broker/languages."),
    key("page-language-fixed", "yes or no", "no", "Show the user page in page-language to all users, and offer no other language."),
    key("page-logo", "path", "", "Logo on the user page: a PNG, JPEG, SVG or WebP file."),
    key("page-color", "colour", "", "Colour of the links, buttons and icons on the user page, such as #8c1515. The page darkens or lightens it as far as text needs to stay readable."),
    key("login-notice", "text", "", "Plain text that the user page shows before the login. Indent any further lines."),
    key("help-url", "URL", "", "Link to your help desk, which the user page also shows with errors. It can be a web address, or begin with mailto: or tel:."),
    key("novnc-directory", "path", "the copy in the broker's package, or else /usr/share/novnc", "Installation directory of noVNC 1.3 or later, for browser-desktops."),
    key("public-keys-directory", "path", "/var/lib/x2gobroker/.ssh", "Directory containing the SSH keys for legacy agents."),
];

#[rustfmt::skip]
const SSH: &[KeyDoc] = &[
    key("enable", "yes or no", "yes", "Serve clients that connect over SSH."),
    key("socket", "path", SSH_SOCKET, "Socket on which to accept requests from x2gobroker-ssh(1)."),
    key("group", "group", "x2gobroker-users", "Group whose members may use the socket."),
];

#[rustfmt::skip]
const MESH: &[KeyDoc] = &[
    key("node", "host name", "the output of hostname", "Name of this broker, as it appears in its certificate. A host that is renamed keeps it until the next boot."),
    key("identity", "path", DEFAULT_IDENTITY, "Certificate directory, containing leaf.crt, leaf.key and roots.pem."),
    key("listen", "address[:port]", "[::]:7465", "Address to listen on for connections from other farm members. [::] means all addresses, and 0.0.0.0 all IPv4 addresses."),
    key("advertise", "address[:port]", "the address of listen, or else the current source address of the route to the seeds or other members", "Address that other members connect to."),
    key("seeds", "list of hosts", "", "Other brokers of the farm, in addition to those that the CA lists and those that this broker has seen. Needed only if this host's certificate was copied by hand, or if brokers use another port or are behind NAT."),
    key("max-server-cores", "number", "512", "The most CPU cores that an X2Go server is believed to have. Higher values reported by an agent are capped at this number."),
    key("max-server-memory", "GB", "8000", "The most memory that an X2Go server is believed to have. It may have a unit, as in 768GB or 1.5TiB. Higher values reported by an agent are capped at this size."),
    key("state-directory", "path", DEFAULT_STATE_DIRECTORY, "Directory for persistent state."),
    key("gossip", "lan or local", "lan", "Gossip timing. Use local only for tests on a single machine."),
];

#[rustfmt::skip]
const STATUS: &[KeyDoc] = &[
    key("bind", "off or [address:]port", "127.0.0.1:7466", "Address of the monitoring endpoints /metrics, /healthz and /readyz. They require no authentication."),
];

#[rustfmt::skip]
const OPERATORS: &[KeyDoc] = &[
    key("group", "group", "", "Group whose members may view the farm on the operator page and, if passwords are verified with PAM, see its usage, drain servers, send messages, and suspend and end sessions. Servers take this name and the next from the brokers; see RULES OF THE FARM in x2gobroker-agentd.toml(5). The operator page is disabled unless this key is set."),
    key("help-desk-group", "group", "", "Group whose members may view the farm on the operator page, check logins, send messages, and suspend sessions except those of KDrive. They do not see the usage report."),
    key("bind", "[address:]port", "127.0.0.1:7469", "Address of the operator page. The page is served over HTTPS with the broker's HTTPS certificate, except on loopback addresses."),
];

#[rustfmt::skip]
const GATEWAY: &[KeyDoc] = &[
    key("listen", "address[:port]", "0.0.0.0:14500", "Address on which x2gobroker-gateway(8) listens for xpra clients and browsers."),
    key("login", "users, broker or allow", "", "Authentication method: users checks the password in the users file, broker uses the authentication settings of the broker's inifile backend, and allow accepts any password. The gateway does not start if this key is missing, or if broker is combined with require-cookie or auth-mech = none, or used without a TLS certificate."),
    key("users", "path", "", "xpra multifile or sqlite database of users, passwords and sessions. It is read at every login."),
    key("sessions", "list of sessions", "", "Sessions for users who have none in the users file. Each entry is tcp://HOST:PORT/, ssl://HOST:PORT/, a local display such as :50, the path of a socket, or a directory containing sockets."),
    key("brokers", "list of host[:port]", "", "Brokers of the farm. If this key is set, users can also reach their own xpra sessions on the X2Go servers. Requires login = broker and a certificate with the gateway role; see x2gobroker-ca(8)."),
    key("starters", "group", "", "Group whose members may start xpra sessions on the gateway host. Applies only with login = broker and PAM, and when brokers, users and sessions are all unset. In that configuration, users reach their own sessions on the gateway host."),
    key("identity", "path", "/etc/x2go/pki/gateway", "Directory containing the gateway's farm certificate."),
    key("allow-from", "list of networks", "127.0.0.0/8, ::1", "With login = allow, the only networks whose clients are admitted. Without TLS, browsers must use the gateway's own host name or address."),
    key("certificate", "path", "", "TLS certificate and its chain. The file is reloaded when it changes."),
    key("key", "path", "", "Private key for the TLS certificate."),
    key("session-ca-file", "path", "", "CA certificates to trust for ssl:// sessions instead of the system's CA certificates."),
    key("operator-socket", "path", "/run/x2gobroker-gateway/operators", "Control socket for x2gobroker-gateway --list, --end and --drain."),
    key("status", "off or [address:]port", "127.0.0.1:7468", "Address of the gateway's monitoring endpoints /metrics, /healthz and /readyz. They require no authentication."),
    key("web-directory", "path", "", "Directory containing xpra's HTML5 client, such as /usr/share/xpra/www."),
    key("web-server", "http://HOST[:PORT]", "", "Web server to which all HTTP requests unrelated to xpra are forwarded, so that it can share a port such as 443 with the gateway. The web server sees the address of the gateway, so it must not trust local clients; that of the client is passed in X-Forwarded-For. If web-directory is set, Basic authentication credentials are not forwarded, because they may be gateway passwords."),
];

#[rustfmt::skip]
const LIMITS: &[KeyDoc] = &[
    key("max-connections", "number", "4096", "Maximum number of open client connections."),
    key("max-connections-per-client", "number", "256", "Maximum number of open connections from one IPv4 address or IPv6 /64 network. The broker exempts trusted-proxies and desktops in browsers. If this key is not set, x2gobroker-gateway allows 1024."),
    key("request-timeout", "seconds", "10", "Time allowed for the body of a request to /plain/ or /json/."),
    key("idle-timeout", "seconds", "75", "Time after which the broker closes an idle HTTP connection."),
    key("free-login-failures", "number", "5", "Number of failed logins for one user from one address that cause no delay. See LOGIN THROTTLING."),
    key("free-shared-login-failures", "number", "50", "Number of failed logins from one address, or for one user from all addresses, that cause no delay."),
    key("longest-login-delay", "seconds", "60", "Maximum delay after failed logins; 0 disables delays."),
    key("login-failures-halve-after", "seconds", "300", "Interval at which the counts of failed logins are halved."),
];

#[rustfmt::skip]
const SCRIPTS: &[KeyDoc] = &[
    key("directory", "path", "/etc/x2go/broker/scripts", "Directory containing the hook scripts."),
    key("deadline", "seconds", "5", "Maximum run time of a hook script."),
];

/// The keys that describe one broker, such as its name and addresses, as section and key.
pub const OWN_KEYS: [(&str, &str); 10] = [
    ("global", "keep-own"),
    ("mesh", "node"),
    ("mesh", "advertise"),
    ("mesh", "listen"),
    (ENV, "DAEMON_BIND_ADDRESS"),
    ("http", "https-bind"),
    ("status", "bind"),
    ("operators", "bind"),
    ("gateway", "listen"),
    ("gateway", "status"),
];

/// The keys that can contain the name of one broker, or of all.
pub const MAY_DIFFER: [(&str, &str); 3] = [
    ("mesh", "seeds"),
    ("http", "host-names"),
    ("global", "my-uccs-url-base"),
];

/// Default socket for x2gobroker-ssh, which uses it, too.
pub const SSH_SOCKET: &str = "/run/x2gobroker-ssh/socket";

/// Directory of the certificate of a replica, where `x2gobroker-join` writes it.
pub(crate) const DEFAULT_IDENTITY: &str = "/etc/x2go/pki/broker";

/// Stands for the section of the [`SETTINGS`], which are no keys of `x2gobroker.conf`.
pub const ENV: &str = "";

/// Returns the keys of a section, or the [`SETTINGS`] for [`ENV`].
pub(crate) fn keys_of(section: &str) -> &'static [KeyDoc] {
    if section == ENV {
        return SETTINGS;
    }
    SECTIONS
        .iter()
        .find(|(name, _)| *name == section)
        .map_or(&[], |(_, keys)| keys)
}

/// Returns the default of a key; empty if it has none.
pub(crate) fn default_of(section: &str, key: &str) -> &'static str {
    keys_of(section)
        .iter()
        .find(|known| known.name == key)
        .map_or("", |known| known.default)
}

/// Returns where a key of `x2gobroker.conf` belongs, for a message about another file.
pub(crate) fn place_of(key: &str) -> Option<String> {
    if AGENT_KEYS
        .split_whitespace()
        .any(|known| known == key.replace('-', "_"))
    {
        return Some("x2gobroker-agentd.toml on each X2Go server".to_owned());
    }
    // Other keys may be those of clients.
    let has_key = |keys: &[KeyDoc]| key.contains('-') && keys.iter().any(|known| known.name == key);
    let (section, _) = SECTIONS.iter().find(|(_, keys)| has_key(keys))?;
    Some(format!("[{section}] of x2gobroker.conf"))
}

/// Returns whether the operator chooses the names of keys in a section.
pub(crate) fn has_free_names(section: &str) -> bool {
    keys_of(section)
        .iter()
        .any(|known| known.name.chars().all(|c| c.is_ascii_uppercase()))
}

/// The keys of the agent that could pass for those of a profile.
pub const AGENT_KEYS: &str = "help_desk idle_session_limit idle_session_limits keys_expiry keys_from labels notice_program skip_steps \
    suspended_session_limit suspended_session_limit_if_full suspended_session_limits suspended_session_notice xpra_starters";
