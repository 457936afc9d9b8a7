//! Settings for HTTP: addresses, certificates and trusted proxies.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::address::bind_address;
use super::raw::{NO_ADDRESS, RawConfig};
use crate::access::acl::ClientPattern;
use crate::config_keys::ENV;
use crate::net::{ForwardedHeader, TrustedProxies};

/// Addresses for clients. At least one of `http` and `https` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// Address for unencrypted HTTP.
    pub http: Option<SocketAddr>,
    /// Address and certificate for HTTPS.
    pub https: Option<HttpsConfig>,
    /// Unix socket for HTTP proxies on this host.
    pub unix: Option<UnixSocketConfig>,
    /// Socket for load checks in the format of x2gobroker 0.0.4.3.
    pub load_checker: Option<PathBuf>,
    /// Proxies that may report the client's address.
    pub proxies: TrustedProxies,
    /// Host names and path of this broker, if the daemon has several.
    pub location: Location,
}

/// A Unix socket for HTTP proxies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnixSocketConfig {
    pub path: PathBuf,
    pub mode: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpsConfig {
    pub bind: SocketAddr,
    /// File with the certificate chain (PEM).
    pub certificate: PathBuf,
    /// File with the private key (PEM).
    pub key: PathBuf,
}

/// Host names and path of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// Host names in lower case, and domains such as `*.example.org`; empty for any.
    pub host_names: Vec<String>,
    /// Empty, or a path such as `/sales` without a trailing slash.
    pub base_path: String,
}

impl Location {
    /// Whether host and path are those of this broker.
    pub(crate) fn includes(&self, host: &str, path: &str) -> bool {
        let host = host.trim_suffix('.');
        let has_name = |name: &String| match name.strip_prefix('*') {
            Some(domain) => host.len() > domain.len() && host.ends_with(domain),
            None => name == host,
        };
        let rest = path.strip_prefix(self.base_path.as_str());
        (self.host_names.is_empty() || self.host_names.iter().any(has_name))
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl HttpConfig {
    /// As in x2gobroker 0.0.4.3, there is one address (`--bind` or `DAEMON_BIND_ADDRESS`). It serves
    /// HTTPS if certificate and key are set, else HTTP. As an extension, `[http] https-bind` serves
    /// HTTPS on a second address, and HTTP stays on the first.
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let bind = raw.address(ENV, "DAEMON_BIND_ADDRESS");
        let files = raw.tls_files(ENV, "X2GOBROKER_SSL_CERTFILE", "X2GOBROKER_SSL_KEYFILE");
        let second_bind = second_bind(raw, files.is_some());
        let is_bind_for_https = files.is_some() && second_bind.is_none();
        let https = files.map(|(certificate, key)| HttpsConfig {
            bind: second_bind.unwrap_or(bind),
            certificate,
            key,
        });
        let mode = raw.parse("http", "unix-socket-mode", |text| {
            u32::from_str_radix(text, 8)
                .ok()
                .filter(|mode| *mode <= 0o777)
                .ok_or("these are not permissions; write them as 0660")
        });
        let base_path = raw.checked(
            "http",
            "base-path",
            is_base_path,
            "this is not a path such as /sales; write letters, digits and -_.~",
        );
        let unix = raw.path("http", "unix-socket");
        Self {
            http: if is_bind_for_https { None } else { Some(bind) },
            https,
            unix: unix.map(|path| UnixSocketConfig { path, mode }),
            load_checker: raw.path("http", "load-checker-socket"),
            proxies: TrustedProxies {
                addresses: raw.list("http", "trusted-proxies", network),
                header: raw.choice(
                    "http",
                    "forwarded-header",
                    &[
                        ("X-Forwarded-For", ForwardedHeader::XForwardedFor),
                        ("Forwarded", ForwardedHeader::Forwarded),
                    ],
                ),
            },
            location: Location {
                host_names: raw.list("http", "host-names", host_name),
                base_path: base_path.trim_end_matches('/').to_owned(),
            },
        }
    }
}

/// Parses `https-bind`.
fn second_bind(raw: &mut RawConfig<'_>, has_certificate: bool) -> Option<SocketAddr> {
    let key = raw.entry("http", "https-bind")?;
    let address = bind_address(key.value(), HTTPS_PORT);
    if address.is_none() {
        raw.error(key, NO_ADDRESS);
    } else if !has_certificate {
        let text = "HTTPS needs X2GOBROKER_SSL_CERTFILE and X2GOBROKER_SSL_KEYFILE";
        raw.error(key, text);
    }
    address
}

fn is_base_path(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.~".contains(c);
    text.starts_with('/') && text.chars().all(is_plain)
}

/// Parses a host name, or `*.` and a domain.
fn host_name(text: &str) -> Result<String, String> {
    let name = text.trim_suffix('.').to_ascii_lowercase();
    let host = name.trim_prefix("*.");
    let may_contain = |c: char| c.is_ascii_alphanumeric() || "-_.[:]".contains(c);
    // IPv6 addresses are in square brackets.
    let has_port = host.contains(':') && !host.ends_with(']');
    // nginx uses `_` for all names.
    let is_wrong = matches!(host, "" | "_") || host.starts_with('.') || has_port;
    if is_wrong || !host.chars().all(may_contain) {
        return Err(format!(
            "{text:?} is not a host name; write names such as broker.example.org or *.example.org, or remove \
             the key if all names are meant"
        ));
    }
    Ok(name)
}

/// Parses an address or a network.
pub(super) fn network(text: &str) -> Result<ClientPattern, String> {
    ClientPattern::parse(text)
        .ok()
        .filter(ClientPattern::is_network)
        .ok_or_else(|| format!("{text:?} is neither an address nor a network"))
}

const HTTPS_PORT: u16 = 8443;
