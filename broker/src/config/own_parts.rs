//! The values of `keep-own`: what is neither copied to or from a broker, nor compared.

use crate::config_keys::ENV;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnPart {
    Certificate,
    /// The reverse proxy, and the proxy for single sign-on.
    Proxy,
    SshHostKeys,
}

impl OwnPart {
    pub fn parse(word: &str) -> Result<Self, String> {
        match word.to_ascii_lowercase().as_str() {
            "certificate" => Ok(Self::Certificate),
            "proxy" => Ok(Self::Proxy),
            "ssh-host-keys" => Ok(Self::SshHostKeys),
            _ => Err(format!(
                "{word:?} is none of certificate, proxy and ssh-host-keys"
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
            Self::SshHostKeys => &[],
        }
    }
}
