//! The values of `keep-own`: what is neither copied to or from a broker, nor compared.

use crate::config_keys::ENV;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnPart {
    Certificate,
    /// The reverse proxy, and the proxy for single sign-on.
    Proxy,
    SshHostKeys,
    /// Its addresses serve something else than the broker.
    Keepalived,
}

impl OwnPart {
    pub fn parse(word: &str) -> Result<Self, String> {
        match word.to_ascii_lowercase().as_str() {
            "certificate" => Ok(Self::Certificate),
            "proxy" => Ok(Self::Proxy),
            "ssh-host-keys" => Ok(Self::SshHostKeys),
            "keepalived" => Ok(Self::Keepalived),
            _ => Err(format!(
                "{word:?} is none of certificate, proxy, ssh-host-keys and keepalived"
            )),
        }
    }

    /// Returns its settings, as section and key.
    pub fn keys(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Certificate => &[
                (ENV, "X2GOBROKER_SSL_CERTFILE"),
                (ENV, "X2GOBROKER_SSL_KEYFILE"),
            ],
            Self::Proxy => &[
                ("http", "unix-socket"),
                ("http", "unix-socket-mode"),
                ("http", "trusted-proxies"),
                ("http", "forwarded-header"),
            ],
            Self::SshHostKeys | Self::Keepalived => &[],
        }
    }
}
