//! Addresses of xpra sessions, as in xpra's users files.

use std::fmt;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use proto::Secret;

use crate::config::address::HostAndPort;

/// The address of a session, and the credentials that the session itself requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionUrl {
    pub address: SessionAddress,
    pub username: Option<String>,
    pub password: Option<Secret>,
}

/// Where a session listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionAddress {
    /// `tcp://HOST:PORT/`.
    Tcp(HostAndPort),
    /// `ssl://HOST:PORT/`.
    Tls(HostAndPort),
    /// `:NUMBER`, a display of this host.
    Display {
        /// The number of the display.
        number: u32,
        /// The account that a users file names for it: a name, a number, or empty.
        account: String,
    },
    /// The path of a socket, or of a directory with sockets.
    Local(PathBuf),
}

impl SessionUrl {
    /// Parses `tcp://[USER[:PASSWORD]@]HOST[:PORT]/`, the same with `ssl://`, a display, or a path. As in
    /// xpra, `tcp:` and `tcp/` mean the same as `tcp://`. Errors do not contain the text, which may have a
    /// password.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let without_login = |address| Self {
            address,
            username: None,
            password: None,
        };
        if let Ok(number) = text.trim_prefix(':').parse() {
            let account = String::new();
            return Ok(without_login(SessionAddress::Display { number, account }));
        }
        if text.starts_with('/') {
            return Ok(without_login(SessionAddress::Local(text.into())));
        }
        let end = text.find([':', '/']).ok_or(NO_PROTOCOL)?;
        let (protocol, rest) = text.split_at(end);
        let rest = ["://", ":", "/"]
            .into_iter()
            .find_map(|separator| rest.strip_prefix(separator))
            .unwrap_or_default();
        let uses_tls = match protocol {
            "tcp" => false,
            "ssl" | "tls" => true,
            "socket" | "unix" | "unix-domain" if rest.starts_with('/') => {
                return Ok(without_login(SessionAddress::Local(rest.into())));
            }
            "ws" | "wss" => return Err(WEB_SOCKET),
            _ => return Err(NO_PROTOCOL),
        };
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (username, password) = login.split_once(':').unwrap_or((login, ""));
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let non_empty = |text: &str| (!text.is_empty()).then(|| decode(text));
        let host = HostAndPort::parse(host, XPRA_PORT).ok_or(NO_HOST)?;
        Ok(Self {
            address: if uses_tls {
                SessionAddress::Tls(host)
            } else {
                SessionAddress::Tcp(host)
            },
            username: non_empty(username),
            password: non_empty(password).map(Secret::new),
        })
    }
}

/// Without user name and password.
impl fmt::Display for SessionUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            SessionAddress::Tcp(host) => write!(f, "tcp://{host}"),
            SessionAddress::Tls(host) => write!(f, "ssl://{host}"),
            SessionAddress::Display { number, .. } => write!(f, ":{number}"),
            SessionAddress::Local(path) => path.display().fmt(f),
        }
    }
}

/// The port of xpra.
const XPRA_PORT: u16 = 14500;

const NO_PROTOCOL: &str = "sessions start with tcp://, ssl:// or /, or are displays such as :50";
const WEB_SOCKET: &str = "sessions are reached with tcp:// or ssl://, not through WebSockets";
const NO_HOST: &str = "the address of a session is not HOST or HOST:PORT";

#[cfg(test)]
mod tests {
    use proto::Secret;

    use super::{NO_HOST, NO_PROTOCOL, SessionUrl};

    #[test]
    fn addresses_of_users_files_are_parsed() {
        for (text, shown, username, password) in [
            (
                "tcp://127.0.0.1:14501/",
                "tcp://127.0.0.1:14501",
                None,
                None,
            ),
            ("tcp://s1", "tcp://s1:14500", None, None),
            ("ssl://[::1]:443/", "ssl://[::1]:443", None, None),
            (
                "tcp://foo:b%40r@s1:1/",
                "tcp://s1:1",
                Some("foo"),
                Some("b@r"),
            ),
            ("tcp://foo@s1/", "tcp://s1:14500", Some("foo"), None),
            ("/run/user/1/xpra", "/run/user/1/xpra", None, None),
            ("socket:///run/x", "/run/x", None, None),
            ("socket:/run/x", "/run/x", None, None),
            ("tcp:127.0.0.1:1", "tcp://127.0.0.1:1", None, None),
            ("tcp/127.0.0.1:1", "tcp://127.0.0.1:1", None, None),
            ("ssl:foo@s1:1/", "ssl://s1:1", Some("foo"), None),
            (":50", ":50", None, None),
            ("50", ":50", None, None),
        ] {
            let url = SessionUrl::parse(text).unwrap();
            assert_eq!(url.to_string(), shown);
            assert_eq!(url.username.as_deref(), username, "{text}");
            assert_eq!(
                url.password.as_ref().map(Secret::expose),
                password,
                "{text}"
            );
        }
        for text in ["", ":", "tcp", "ssh://s1/", "s1:14500", "socket:x"] {
            assert_eq!(SessionUrl::parse(text), Err(NO_PROTOCOL), "{text}");
        }
        for text in ["tcp:", "tcp://", "tcp:///", "tcp://s1:0/", "tcp://a b/"] {
            assert_eq!(SessionUrl::parse(text), Err(NO_HOST), "{text}");
        }
    }
}
