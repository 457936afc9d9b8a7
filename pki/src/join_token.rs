//! The text of a token: `ROLE@HOST:PORT/HASH/SECRET`.

use std::fmt;
use std::str::FromStr;

use runtime::{hex, sha256, unhex};

use crate::name::Role;

/// A token for new hosts. It contains the address of the CA service and the hash of the root, so
/// that the host can check the service before it sends the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The main role of the host.
    pub role: Role,
    /// The address of the CA service, as `HOST:PORT`.
    pub(crate) address: String,
    /// SHA-256 of the root certificate in DER.
    pub(crate) root: [u8; ROOT_HASH_BYTES],
    pub(crate) secret: [u8; SECRET_BYTES],
}

/// The text is not a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this is not a complete token; copy the whole output of x2gobrokerctl token")]
pub struct TokenSyntaxError;

impl FromStr for JoinToken {
    type Err = TokenSyntaxError;

    fn from_str(text: &str) -> Result<Self, TokenSyntaxError> {
        Self::parse(text).ok_or(TokenSyntaxError)
    }
}

impl JoinToken {
    /// Also parses the whole output of `x2gobroker-ca token`.
    /// Mail programs, chats and terminals add line breaks, quotes, and marks of citations.
    fn parse(text: &str) -> Option<Self> {
        let command = match text.split_once('|') {
            Some((echo, _join)) => echo.rsplit_once("echo ")?.1,
            None => text.rsplit("x2gobroker-join").next()?,
        };
        let token: String = command
            .split(|c: char| c.is_whitespace() || c == '>')
            .collect();
        let token = token.trim_matches(|c: char| !c.is_alphanumeric());
        let (role, rest) = token.split_once('@')?;
        let parts: Vec<&str> = rest.split('/').collect();
        let [address, root, secret] = parts[..] else {
            return None;
        };
        Some(Self {
            role: Role::parse(role).ok()?,
            address: parse_address(address)?,
            root: unhex(root)?,
            secret: unhex(secret)?,
        })
    }
}

/// Returns the text if it has the form `HOST:PORT`.
pub(crate) fn parse_address(text: &str) -> Option<String> {
    let (host, port) = text.rsplit_once(':')?;
    let of_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
    let is_host = !host.is_empty() && host.bytes().all(of_host);
    let is_port = port.parse::<u16>().is_ok_and(|port| port != 0);
    (is_host && is_port).then(|| text.to_owned())
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let root = hex(&self.root);
        let secret = hex(&self.secret);
        write!(f, "{}@{}/{root}/{secret}", self.role, self.address)
    }
}

/// Omits the secret.
impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let root = hex(&self.root);
        write!(f, "JoinToken({}@{}/{root}/…)", self.role, self.address)
    }
}

/// Returns the SHA-256 digest of a certificate in DER.
pub(crate) fn root_hash(certificate: &[u8]) -> [u8; ROOT_HASH_BYTES] {
    sha256(certificate)
}

pub(crate) const ROOT_HASH_BYTES: usize = 32;
pub(crate) const SECRET_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::{JoinToken, TokenSyntaxError};
    use crate::name::Role;

    #[test]
    fn token_round_trips_and_debug_hides_the_secret() {
        for address in ["ca.example.org:7467", "10.0.0.1:1", "[fd77::1]:7467"] {
            let token = JoinToken {
                role: Role::Agent,
                address: address.to_owned(),
                root: [0x5a; 32],
                secret: [0xc3; 16],
            };
            let text = token.to_string();
            assert_eq!(text.parse(), Ok(token.clone()), "{text}");
            let (begin, end) = text.split_at(60);
            for copied in [
                format!(" {text}\n"),
                format!("{begin}\r\n  {end}"),
                format!("> {begin}\n> {end}"),
                format!("“{text}”."),
                format!("`x2gobroker-join {text}`"),
                format!("Run as root on s1:\n  x2gobroker-join {text}\n"),
                format!("Run as root on up to 9 new hosts:\n  echo {text} | x2gobroker-join -\n"),
            ] {
                assert_eq!(copied.parse(), Ok(token.clone()), "{copied}");
            }
            assert!(!format!("{token:?}").contains("c3c3"));
            for cut in 0..text.len() {
                let error = text[..cut].parse::<JoinToken>();
                assert_eq!(error, Err(TokenSyntaxError), "{}", &text[..cut]);
            }
        }
    }
}
