//! Settings of the xpra gateway.

mod session_url;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use runtime::distribution::system_roots;

pub use session_url::{SessionAddress, SessionUrl};

use super::address::HostAndPort;
use super::http::network;
use super::mesh::member;
use super::raw::RawConfig;
use crate::access::GroupName;
use crate::access::acl::ClientPattern;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayConfig {
    /// `[gateway] listen`: the address for clients.
    pub listen: SocketAddr,
    /// `[gateway] login`: how users log in. Without it, the gateway does not start.
    pub login: Option<GatewayLogin>,
    /// `[gateway] users`: a users file of xpra.
    pub users: Option<PathBuf>,
    /// `[gateway] sessions`: the sessions of users for whom `users` has none.
    pub sessions: Vec<SessionUrl>,
    /// `[gateway] brokers`: replicas that know the xpra sessions on the X2Go servers.
    pub brokers: Vec<HostAndPort>,
    /// `[gateway] starters`: who may start sessions on this host.
    pub starters: Option<GroupName>,
    /// `[gateway] identity`: the directory with the farm's certificate of this gateway.
    pub identity: PathBuf,
    /// `[gateway] certificate` and `key`, for TLS.
    pub tls: Option<GatewayTls>,
    /// `[gateway] session-ca-file`: the CA certificates for sessions with TLS.
    pub session_ca: PathBuf,
    /// `[gateway] operator-socket`: where operators list and end connections.
    pub operator_socket: PathBuf,
    /// `[gateway] status`: the address for monitoring.
    pub status: Option<SocketAddr>,
    /// `[gateway] web-directory`: the HTML5 client.
    pub web_directory: Option<PathBuf>,
    /// `[gateway] web-server`: the server for requests that are not about xpra.
    pub web_server: Option<HostAndPort>,
    /// `[limits] max-connections-per-client`, with a higher default: clients stay connected, and many can have
    /// the address of a router.
    pub max_connections_per_client: u32,
}

/// How users log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GatewayLogin {
    /// With the password in the users file.
    Users,
    /// With the password that the broker accepts.
    Broker,
    /// With any name and password, from these networks.
    Allow(Vec<ClientPattern>),
}

/// Files for TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayTls {
    /// The certificate with its chain.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl GatewayConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let users = raw.path("gateway", "users");
        let tls = raw
            .tls_files("gateway", "certificate", "key")
            .map(|(certificate, key)| GatewayTls { certificate, key });
        let login = login(raw, users.as_deref(), tls.as_ref());
        Self {
            users,
            identity: raw.text("gateway", "identity").into(),
            session_ca: raw
                .path("gateway", "session-ca-file")
                .unwrap_or_else(|| system_roots().to_owned()),
            operator_socket: raw.text("gateway", "operator-socket").into(),
            web_directory: raw.path("gateway", "web-directory"),
            web_server: web_server(raw),
            // An invalid value is reported with the other limits.
            max_connections_per_client: raw
                .entry("limits", "max-connections-per-client")
                .and_then(|key| key.value().parse().ok())
                .unwrap_or(MAX_PER_CLIENT),
            sessions: raw.list("gateway", "sessions", SessionUrl::parse),
            brokers: brokers(raw, login.as_ref()),
            starters: starters(raw),
            tls,
            status: raw.address_or_off("gateway", "status"),
            listen: raw.address("gateway", "listen"),
            login,
        }
    }
}

fn login(
    raw: &mut RawConfig<'_>,
    users: Option<&Path>,
    tls: Option<&GatewayTls>,
) -> Option<GatewayLogin> {
    let networks = raw.list("gateway", "allow-from", network);
    let key = raw.entry("gateway", "login")?;
    let login = match key.value().to_ascii_lowercase().as_str() {
        "users" if users.is_none() => Err("this needs the key users, with a users file of xpra"),
        "users" => Ok(GatewayLogin::Users),
        // Clients send passwords only through TLS.
        "broker" if tls.is_none() => Err("this needs the keys certificate and key"),
        "broker" => Ok(GatewayLogin::Broker),
        "allow" => Ok(GatewayLogin::Allow(networks)),
        _ => Err("this is neither users, broker nor allow"),
    };
    match login {
        Ok(login) => Some(login),
        Err(problem) => {
            raw.error(key, problem);
            None
        }
    }
}

fn web_server(raw: &mut RawConfig<'_>) -> Option<HostAndPort> {
    let key = raw.entry("gateway", "web-server")?;
    let server = key
        .value()
        .strip_prefix("http://")
        .and_then(|host| HostAndPort::parse(host.trim_end_matches('/'), HTTP_PORT));
    if server.is_none() {
        raw.error(key, "this is not http://HOST or http://HOST:PORT");
    }
    server
}

fn starters(raw: &mut RawConfig<'_>) -> Option<GroupName> {
    let key = raw.entry("gateway", "starters")?;
    for other in ["users", "sessions", "brokers"] {
        if raw.entry("gateway", other).is_some() {
            raw.warn(key, format!("this has no effect with {other}"));
        }
    }
    GroupName::parse(key.value())
        .map_err(|error| raw.error(key, error.to_string()))
        .ok()
}

/// Parses `brokers`.
fn brokers(raw: &mut RawConfig<'_>, login: Option<&GatewayLogin>) -> Vec<HostAndPort> {
    // Agents require a proof that the authservice has checked the password.
    if let Some(key) = raw.entry("gateway", "brokers")
        && login.is_some_and(|login| *login != GatewayLogin::Broker)
    {
        raw.error(key, "this needs login = broker");
    }
    raw.list("gateway", "brokers", member)
}

const HTTP_PORT: u16 = 80;

/// Default of `max_connections_per_client`.
const MAX_PER_CLIENT: u32 = 1024;

#[cfg(test)]
mod tests {
    use super::{GatewayConfig, GatewayLogin};
    use crate::config::load::Origin;

    fn parse(gateway: &str) -> Result<GatewayConfig, String> {
        let parsed = Origin::for_test().parse(&format!("[gateway]\n{gateway}"), "");
        let parsed = parsed.map_err(|problems| problems[0].to_string());
        parsed.map(|(config, _)| config.gateway)
    }

    #[test]
    fn gateway_has_no_default_login() {
        let gateway = parse("").unwrap();
        assert_eq!(gateway.login, None);
        assert_eq!(gateway.listen.to_string(), "0.0.0.0:14500");
        assert_eq!(gateway.max_connections_per_client, 1024);
        let gateway = parse("[limits]\nmax-connections-per-client = 9\n").unwrap();
        assert_eq!(gateway.max_connections_per_client, 9);
    }

    #[test]
    fn logins_need_their_files() {
        let with_tls = "login=broker\ncertificate=/c\nkey=/k\nlisten=:443\n";
        let gateway = parse(with_tls).unwrap();
        assert_eq!(gateway.login, Some(GatewayLogin::Broker));
        assert_eq!(gateway.listen.port(), 443);
        let Some(GatewayLogin::Allow(networks)) = parse("login=allow\n").unwrap().login else {
            panic!("another login");
        };
        let is_allowed = |address: &str| {
            let address = address.parse().unwrap();
            networks.iter().any(|network| network.contains(address))
        };
        assert!(is_allowed("127.0.0.1") && is_allowed("::1") && !is_allowed("10.0.0.1"));
        for (text, problem) in [
            ("login=users", "this needs the key users"),
            ("login=broker", "this needs the keys certificate and key"),
            ("login=none", "this is neither users, broker nor allow"),
            ("certificate=/c", "TLS needs both certificate and key"),
            ("allow-from=ALL", "is neither an address nor a network"),
            ("login=allow\nbrokers=b1", "this needs login = broker"),
            ("brokers=a b", "is not a host with or without a port"),
            ("sessions=ftp://x/", "start with tcp://, ssl:// or /"),
            ("web-server=https://x/", "is not http://HOST"),
            ("web-server=http://x/path", "is not http://HOST"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(problem), "{text}: {error}");
        }
    }
}
