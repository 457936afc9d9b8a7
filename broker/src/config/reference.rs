//! All keys of `x2gobroker.conf` and settings of `defaults.conf`.
//!
//! The parser knows exactly these keys and uses these defaults, and x2gobroker.conf(5) lists them.

pub use crate::ini::KeyDoc;
use crate::ini::key;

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
            "Accounts that this user (or DOMAIN\\*, *@REALM, *) may log in with besides their own; %u is the user's name without its domain, and * any account but root. For example alice = kiosk, bob or CORP\\* = %u. Names are right in every spelling that the name service accepts. X2Go servers need the same lines in x2gobroker-agentd.toml(5).",
        )],
    ),
    (
        "brokers",
        &[key(
            "NAME",
            "path",
            "",
            "An additional broker in the same daemon, with its own x2gobroker.conf.",
        )],
    ),
];

/// The settings of `defaults.conf`, which can also be environment variables.
#[rustfmt::skip]
pub const SETTINGS: &[KeyDoc] = &[
    key("X2GOBROKER_CONFIG", "path", "/etc/x2go/x2gobroker.conf", "The configuration file. x2gobrokerctl reads it, too. It may only be missing if this is not set and /etc/x2go/broker does not exist."),
    key("X2GOBROKER_SESSIONPROFILES", "path", "/etc/x2go/broker/x2gobroker-sessionprofiles.conf", "The session profiles, unless session-profiles is set."),
    key("X2GOBROKER_DEFAULT_BACKEND", "inifile or zeroconf", "inifile", "The backend for URLs that name none."),
    key("X2GOBROKER_DEBUG", "0 or 1", "0", "Log debug messages, and allow GET requests."),
    key("X2GOBROKER_DAEMON_USER", "user", "x2gobroker", "The user of the daemon, for --drop-privileges."),
    key("X2GOBROKER_DAEMON_GROUP", "group", "x2gobroker", "The group of the daemon, for --drop-privileges."),
    key("X2GOBROKER_AUTHSERVICE_SOCKET", "path", "/run/x2gobroker/x2gobroker-authservice.socket", "The socket of x2gobroker-authservice."),
    key("X2GOBROKER_AGENT_USER", "user", "x2gobroker", "The account on X2Go servers with legacy agents."),
    key("X2GOBROKER_AGENT_CMD", "path", "/usr/lib/x2go/x2gobroker-agent", "The program on X2Go servers with legacy agents."),
    key("X2GOBROKER_SSL_CERTFILE", "path", "", "The certificate for HTTPS, with its chain. It is read again when it changes."),
    key("X2GOBROKER_SSL_KEYFILE", "path", "", "The private key for HTTPS."),
    key("DAEMON_BIND_ADDRESS", "[address:]port", "127.0.0.1:8080", "The address for clients; it serves HTTPS if a certificate is set."),
];

#[rustfmt::skip]
const GLOBAL: &[KeyDoc] = &[
    key("default-auth-mech", "pam, none or https_get", "pam", "How passwords are checked."),
    key("require-password", "yes or no", "yes", "Whether clients must send a password."),
    key("check-credentials", "yes or no", "yes", "The old name of require-password; no also turns off require-cookie."),
    key("require-cookie", "yes or no", "no", "Whether clients must send an AUTHID with each request, the first one included."),
    key("my-cookie", "text", "", "The AUTHID for the first request of clients."),
    key("my-cookie-file", "path", "", "A file with the AUTHID for the first request; replaces my-cookie."),
    key("use-static-cookie", "yes or no", "no", "Whether the AUTHID stays the same after each request."),
    key("auth-timeout", "seconds", "36000", "How long an AUTHID is valid after the password was checked. With PAM or over SSH, at most --proof-lifetime of x2gobroker-authservice."),
    key("verify-ip", "yes or no", "yes", "Whether an AUTHID is valid for one client address only."),
    key("allow-password-change", "yes or no", "no", "Whether users can change their password through PAM."),
    key("audit-log", "log, off or path", "log", "Where the records of authentications and decisions go: one line of JSON each, without secrets. Fields don't change, so fail2ban and scripts can read them."),
    key("enable-plain-output", "yes or no", "yes", "Serve X2Go Client at /plain/."),
    key("enable-json-output", "yes or no", "yes", "Serve PyHoca and scripts at /json/."),
    key("enable-uccs-output", "yes or no", "no", "Serve greeters at /uccs/."),
    key("my-uccs-url-base", "URL", "http://localhost:8080/", "The address of this broker for greeters."),
    key("plain-values", "quoted or raw", "quoted", "Whether values in plain answers are quoted as X2Go Client reads them."),
    key("ignore-primary-group-memberships", "yes or no", "yes", "Whether the primary group counts for ACLs only if it lists the user as a member."),
    key("default-user-db", "libnss", "libnss", "The source of users; there is only the system (NSS)."),
    key("default-group-db", "libnss", "libnss", "The source of groups; there is only the system (NSS)."),
    key("default-agent-query-mode", "MESH, SSH, LOCAL or NONE", "MESH", "How agents are asked for sessions and servers; see SERVERS WITHOUT X2GOBROKER-AGENTD."),
    key("default-agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "RejectPolicy", "What happens if a legacy server has an unknown host key."),
    key("default-session-autologin", "yes or no", "no", "Whether clients log in to X2Go servers with temporary keys."),
    key("default-authorized-keys", "file name", "%h/.x2go/authorized_keys", "The file for temporary keys on X2Go servers."),
    key("default-sshproxy-authorized-keys", "file name", "%h/.x2go/authorized_keys", "The file for temporary keys on SSH proxies."),
    key("autologin-key-life", "seconds", "20", "How long a temporary key stays in its file. If the user can resume a session, at least 300: X2Go Client then asks before it logs in."),
    key("client-events", "yes or no", "no", "Ask clients to report the events of their sessions."),
    key("client-live-event", "seconds", "30", "The interval at which clients report that a session is alive."),
    key("notices-in-names", "yes or no", "yes", "Add a few words such as (ends in 5 hours) to the name of a profile in X2Go Client, while the user has a message or warning that no desktop has shown. Meanwhile, x2goclient --session=NAME does not find the profile; --sessionid=ID does."),
    key("session-counts", "yes or no", "no", "Send the number of the user's sessions with each profile."),
    key("offer-all-sessions", "yes or no", "no", "Offer all sessions of the user instead of the best one. X2Go Client is always offered all if the user has desktops of one profile on two servers."),
    key("max-sessions-per-user", "number", "0", "Sessions that a user may have on all servers, including suspended ones; 0 for no limit. Sessions on a server whose agent is down count as long as its host answers. See FAULTS."),
    key("other-server-after", "seconds or never", "120", "How long users are kept from a second desktop while the server with their session is alive, but its agent does not answer or is not ready. A login waits for up to 10 seconds, and then names the server and asks the user to try again. If the host is dead, users get another server as soon as gossip has noticed. With 0, they always get one at once."),
    key("pre_auth_scripts", "list of files", "", "Hook scripts that run before the authentication."),
    key("post_auth_scripts", "list of files", "", "Hook scripts that run after the authentication."),
    key("select_session_scripts", "list of files", "", "Hook scripts that run after a server was selected."),
];

#[rustfmt::skip]
const BROKER_INIFILE: &[KeyDoc] = &[
    key("enable", "yes or no", "yes", "Serve the session profiles of a file."),
    key("session-profiles", "path", "/etc/x2go/broker/x2gobroker-sessionprofiles.conf", "The file with the session profiles."),
    key("auth-mech", "pam, none or https_get", "default-auth-mech", "How passwords are checked for this backend."),
    key("user-db", "libnss", "libnss", "As default-user-db."),
    key("group-db", "libnss", "libnss", "As default-group-db."),
    key("agent-query-mode", "MESH, SSH, LOCAL or NONE", "default-agent-query-mode", "How agents are asked, unless a profile sets its own mode."),
    key("agent-hostkey-policy", "RejectPolicy, WarningPolicy or AutoAddPolicy", "default-agent-hostkey-policy", "What happens if a legacy server has an unknown host key."),
];

#[rustfmt::skip]
const BROKER_ZEROCONF: &[KeyDoc] = &[
    key("enable", "yes or no", "no", "Serve one profile for the X2Go server on the host of the client."),
    key("auth-mech", "pam, none or https_get", "pam", "How passwords are checked for this backend; default-auth-mech does not apply."),
    key("user-db", "libnss", "libnss", "As default-user-db."),
    key("group-db", "libnss", "libnss", "As default-group-db."),
    key("desktop-shell", "word", "KDE", "The desktop that the profile starts."),
];

#[rustfmt::skip]
const AUTHMECH_HTTPS_GET: &[KeyDoc] = &[
    key("host", "host name", "", "The web server that checks passwords for the mechanism https_get."),
    key("port", "port", "443", "Its port."),
    key("path", "path of a URL", "/", "The page that only valid users may read."),
    key("ca-file", "path", "", "CA certificates to trust instead of those of the system."),
];

#[rustfmt::skip]
const HTTP: &[KeyDoc] = &[
    key("https-bind", "address:port", "", "A second address, for HTTPS; the first one then serves HTTP."),
    key("unix-socket", "path", "", "A Unix socket for a local web server that passes requests on."),
    key("unix-socket-mode", "octal number", "0660", "The permissions of that socket."),
    key("load-checker-socket", "path", "", "The socket for load checks of x2gobroker 0.0.4.3."),
    key("trusted-proxies", "list of networks", "", "Proxies that are trusted to report the address of a client."),
    key("forwarded-header", "X-Forwarded-For or Forwarded", "X-Forwarded-For", "The header with the client address."),
    key("base-path", "path of a URL", "", "The path below which this broker answers."),
    key("host-names", "list of host names", "", "The host names for which this broker answers, such as broker.example.org or *.example.org; all if empty."),
    key("allow-get", "yes or no", "no", "Allow GET requests, which leave passwords in logs."),
    key("refusal", "401 or login-form", "login-form", "The answer of /plain/ to a wrong password."),
    key("anonymous-testcon", "yes or no", "yes", "Answer connectivity tests without a password."),
    key("user-page", "yes or no", "no", "Serve a page at /sessions/ where users log in with their password to see, suspend and end their own sessions. It needs auth-mech = pam. ACLs and hook scripts apply; with require-cookie, the page asks for my-cookie, too."),
    key("browser-desktops", "yes or no", "no", "Let users open their desktops on that page, which is then served regardless of user-page. Logins there last for auth-timeout instead of 30 minutes. The broker logs in to the SSH port of the servers with temporary keys; they need TigerVNC and nxproxy."),
    key("novnc-directory", "path", "/usr/share/novnc", "The files of noVNC 1.3 or later, for browser-desktops."),
    key("public-keys-directory", "path", "/var/lib/x2gobroker/.ssh", "The directory with the keys for legacy agents."),
];

#[rustfmt::skip]
const SSH: &[KeyDoc] = &[
    key("enable", "yes or no", "yes", "Serve clients that connect through SSH."),
    key("socket", "path", SSH_SOCKET, "The socket for x2gobroker-ssh."),
    key("group", "group", "x2gobroker-users", "The group that may use the socket."),
];

#[rustfmt::skip]
const MESH: &[KeyDoc] = &[
    key("node", "host name", "the output of hostname", "The name of this replica, as in its certificate."),
    key("identity", "path", DEFAULT_IDENTITY, "The directory with leaf.crt, leaf.key and roots.pem."),
    key("listen", "address[:port]", "[::]:7465", "The address for other members of the mesh. [::] stands for all addresses, 0.0.0.0 for all IPv4 addresses."),
    key("advertise", "address[:port]", "the address of listen, or else the current source address of the route to the seeds or other members", "The address that other members connect to."),
    key("seeds", "list of hosts", "", "Other brokers of the farm, to contact first."),
    key("max-server-cores", "number", "512", "The cores of the largest X2Go server; higher figures from an agent count as this value."),
    key("max-server-memory", "GB", "8000", "The memory of the largest X2Go server; higher figures from an agent count as this value."),
    key("state-directory", "path", "/var/lib/x2gobroker", "The directory for state that must survive a restart."),
    key("gossip", "lan or local", "lan", "The timing of the gossip; local is for tests on one machine."),
];

#[rustfmt::skip]
const STATUS: &[KeyDoc] = &[
    key("bind", "off or [address:]port", "127.0.0.1:7466", "The address of /metrics, /healthz and /readyz for monitoring. They have no password."),
];

#[rustfmt::skip]
const OPERATORS: &[KeyDoc] = &[
    key("group", "group", "", "The group whose members may see the farm in a browser, and drain servers if PAM checks passwords. Without it, there is no operator page."),
    key("bind", "[address:]port", "127.0.0.1:7469", "The address of the operator page. It uses HTTPS with the certificate for clients, except at 127.0.0.1 and ::1."),
];

#[rustfmt::skip]
const GATEWAY: &[KeyDoc] = &[
    key("listen", "address[:port]", "0.0.0.0:14500", "The address of x2gobroker-gateway for xpra clients and browsers."),
    key("login", "users, broker or allow", "", "How users log in: with a password of the users file, with one that the broker accepts for its backend inifile, or with any. The gateway does not start without this key, nor with broker and require-cookie."),
    key("users", "path", "", "A multifile or sqlite file of xpra with users, passwords and sessions. It is read at each login."),
    key("sessions", "list of sessions", "", "The sessions of users for whom the users file has none: tcp://HOST:PORT/, ssl://HOST:PORT/, a display of this host such as :50, or the path of a socket or of a directory with sockets."),
    key("brokers", "list of host[:port]", "", "Brokers of the farm. With this key, users also get their own sessions on all X2Go servers. It needs login = broker, and a certificate with the role gateway; see x2gobroker-ca(8)."),
    key("starters", "group", "", "The group whose members may start xpra sessions on the host of the gateway. Only with login = broker, and without brokers, users and sessions: users then get their own sessions on this host."),
    key("identity", "path", "/etc/x2go/pki/gateway", "The directory with the gateway's certificate of the farm."),
    key("allow-from", "list of networks", "127.0.0.0/8, ::1", "The networks whose clients need no password with login = allow. Without TLS, browsers must use the host name or address of the gateway."),
    key("certificate", "path", "", "The certificate for TLS, with its chain. It is read again when it changes."),
    key("key", "path", "", "The private key for TLS."),
    key("session-ca-file", "path", "", "CA certificates to trust for sessions with ssl://, instead of the system's CA certificates."),
    key("operator-socket", "path", "/run/x2gobroker-gateway/operators", "The socket for x2gobroker-gateway --list, --end and --drain."),
    key("status", "off or [address:]port", "127.0.0.1:7468", "The address of /metrics, /healthz and /readyz of x2gobroker-gateway. They have no password."),
    key("web-directory", "path", "", "The directory with xpra's HTML5 client, such as /usr/share/xpra/www."),
    key("web-server", "http://HOST[:PORT]", "", "The web server for all HTTP requests that are not about xpra, so that both share a port such as 443. It gets the address of the client in X-Forwarded-For. With web-directory, it gets no passwords of Basic authentication, since they can be those for the gateway."),
];

#[rustfmt::skip]
const LIMITS: &[KeyDoc] = &[
    key("max-connections", "number", "4096", "Open connections of all clients."),
    key("max-connections-per-client", "number", "256", "Open connections from one address. x2gobroker-gateway allows 1024 unless this is set."),
    key("request-timeout", "seconds", "10", "The time for a client to send its request."),
    key("idle-timeout", "seconds", "75", "How long a connection stays open without a request."),
    key("free-login-failures", "number", "5", "Wrong passwords of a user at one address before the next is delayed."),
    key("free-shared-login-failures", "number", "50", "Wrong passwords from one address, or of one user at all addresses, before the next is delayed."),
    key("longest-login-delay", "seconds", "60", "The longest delay after wrong passwords; 0 disables delays."),
    key("login-failures-halve-after", "seconds", "300", "The interval after which the counts of wrong passwords are halved."),
];

#[rustfmt::skip]
const SCRIPTS: &[KeyDoc] = &[
    key("directory", "path", "/etc/x2go/broker/scripts", "The directory with the hook scripts."),
    key("deadline", "seconds", "5", "How long a hook script may run."),
];

/// Default socket for x2gobroker-ssh, which uses it, too.
pub const SSH_SOCKET: &str = "/run/x2gobroker-ssh/socket";

/// Directory of the certificate of a replica, where `x2gobroker-join` writes it.
pub(crate) const DEFAULT_IDENTITY: &str = "/etc/x2go/pki/broker";

/// Stands for the section of the [`SETTINGS`], which are no keys of `x2gobroker.conf`.
pub(super) const ENV: &str = "";

/// Returns the keys of a section, or the [`SETTINGS`] for [`ENV`].
pub(super) fn keys_of(section: &str) -> &'static [KeyDoc] {
    if section == ENV {
        return SETTINGS;
    }
    SECTIONS
        .iter()
        .find(|(name, _)| *name == section)
        .map_or(&[], |(_, keys)| keys)
}

/// Returns the default of a key; empty if it has none.
pub(super) fn default_of(section: &str, key: &str) -> &'static str {
    keys_of(section)
        .iter()
        .find(|known| known.name == key)
        .map_or("", |known| known.default)
}

/// Returns whether the operator chooses the names of keys in a section.
pub(super) fn has_free_names(section: &str) -> bool {
    keys_of(section)
        .iter()
        .any(|known| known.name.chars().all(|c| c.is_ascii_uppercase()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{SECTIONS, SETTINGS, has_free_names};
    use crate::config::Config;
    use crate::config::load::Origin;
    use crate::config::raw::RawConfig;
    use crate::ini::Ini;

    #[test]
    fn documented_keys_are_exactly_the_parsed_keys() {
        let (origin, empty) = (Origin::for_test(), Ini::default());
        let mut raw = RawConfig::new(&origin, &empty, &empty);
        // Without any key, the parser looks for all of them.
        let _defaults = Config::build(&mut raw);
        let sections = SECTIONS
            .iter()
            .filter(|(section, _)| !has_free_names(section));
        let keys = sections.flat_map(|(section, keys)| keys.iter().map(|key| (*section, key.name)));
        let settings = SETTINGS.iter().map(|setting| ("", setting.name));
        let documented: BTreeSet<_> = keys.chain(settings).collect();
        let mut read = raw.read.into_inner();
        // The command line reads this one before the others.
        read.insert(("", "X2GOBROKER_CONFIG"));
        assert_eq!(
            read.difference(&documented).collect::<Vec<_>>(),
            [&("", ""); 0]
        );
        assert_eq!(
            documented.difference(&read).collect::<Vec<_>>(),
            [&("", ""); 0]
        );
    }

    #[test]
    fn each_key_has_a_type_and_a_sentence() {
        let keys = SECTIONS.iter().flat_map(|(_, keys)| keys.iter());
        for key in keys.chain(SETTINGS) {
            assert!(!key.kind.is_empty() && key.text.ends_with('.'), "{key:?}");
        }
    }
}
