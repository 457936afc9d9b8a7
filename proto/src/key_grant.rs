//! Requests to install temporary SSH keys.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

pub use crate::v1::KeyOutcome;
use crate::{PublicKey, WireError, v1};

/// A request to install a temporary public key for a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyGrant {
    /// The key. The agent decides which of its options it keeps.
    pub key: PublicKey,
    /// Address of the client, if known.
    pub client: Option<IpAddr>,
    /// The user's file that gets the key.
    pub file: KeyFile,
    /// Lifetime of the key, at most [`MAX_KEY_LIFE`].
    pub life: Duration,
}

/// The path of a user's key file with placeholders, such as `%h/.x2go/authorized_keys`.
///
/// `%h` is the home directory, `%u` the user name, `%U` the user ID, `%G` the group ID, `%%` a
/// percent sign. Other placeholders, control characters and the path components `.` and `..`
/// are invalid. The maximum is 1024 bytes. The setuid program checks the same rules.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyFile(Arc<str>);

/// A text that is not a valid [`KeyFile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not the name of a key file: at most {MAX_FILE_BYTES} bytes, of % only %h %u %U %G %%")]
pub struct KeyFileError;

impl KeyFile {
    /// Parses the path of a key file. `$HOME/` at its start means `%h/`.
    pub fn parse(text: &str) -> Result<Self, KeyFileError> {
        let text = match text.strip_prefix("$HOME/") {
            Some(below_home) => format!("%h/{below_home}"),
            None => text.to_owned(),
        };
        let is_valid = !text.is_empty()
            && text.len() <= MAX_FILE_BYTES
            && !text.starts_with(['-', '~'])
            && !text.ends_with('/')
            && !text.chars().any(char::is_control)
            && !text.split('/').any(|part| part == "." || part == "..")
            && has_known_placeholders(&text);
        if !is_valid {
            return Err(KeyFileError);
        }
        Ok(Self(text.into()))
    }

    /// Returns why no setting of sshd can name this file. With an unknown placeholder, sshd accepts the setting, but ends the
    /// connections of users.
    pub fn objection_of_sshd(path: &str) -> Option<&'static str> {
        let is_odd =
            path.replace("%%", "").contains("%G") || path.contains([' ', '"', '\'', '\\', '#']);
        is_odd.then_some("sshd knows neither %G nor names with spaces or quotes, so it finds no key in this file")
    }

    /// The path with its placeholders.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for KeyFile {
    /// The default of `default-authorized-keys` in x2gobroker 0.0.4.3.
    fn default() -> Self {
        Self("%h/.x2go/authorized_keys".into())
    }
}

impl fmt::Display for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn has_known_placeholders(text: &str) -> bool {
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c == '%' && !matches!(chars.next(), Some('h' | 'u' | 'U' | 'G' | '%')) {
            return false;
        }
    }
    true
}

impl From<KeyGrant> for v1::KeyGrant {
    fn from(grant: KeyGrant) -> Self {
        Self {
            public_key: grant.key.as_str().to_owned(),
            client: grant.client.map(|ip| ip.to_string()).unwrap_or_default(),
            file: grant.file.as_str().to_owned(),
            seconds: u32::try_from(grant.life.as_secs()).unwrap_or(u32::MAX),
        }
    }
}

impl TryFrom<v1::KeyGrant> for KeyGrant {
    type Error = WireError;

    fn try_from(wire: v1::KeyGrant) -> Result<Self, WireError> {
        let wrong = |field| WireError::new("KeyGrant", field);
        let client = match wire.client.as_str() {
            "" => None,
            // A dual-stack socket reports IPv4 clients as ::ffff:A.B.C.D.
            text => Some(
                text.parse::<IpAddr>()
                    .or(Err(wrong("client")))?
                    .to_canonical(),
            ),
        };
        let life = match wire.seconds {
            0 => KEY_LIFE,
            seconds => Duration::from_secs(seconds.into()).min(MAX_KEY_LIFE),
        };
        Ok(Self {
            key: PublicKey::parse(&wire.public_key).or(Err(wrong("public_key")))?,
            client,
            file: KeyFile::parse(&wire.file).or(Err(wrong("file")))?,
            life,
        })
    }
}

impl KeyOutcome {
    /// Parses the field of an answer. Unknown values of later versions count as failed.
    pub fn from_wire(wire: i32) -> Self {
        Self::try_from(wire).unwrap_or(Self::Failed)
    }
}

/// Maximum time that an agent takes to install a key. After that it reports a failure and removes
/// partial changes. Callers use a slightly longer timeout. Usually a key takes a few milliseconds,
/// but the home can be on a slow network file system, or PAM must first create it, and asks the directory for that.
pub const ADD_KEY_TIMEOUT: Duration = Duration::from_secs(6);

/// Default lifetime of a key, the same as in x2gobroker 0.0.4.3.
pub const KEY_LIFE: Duration = Duration::from_secs(20);

/// Maximum lifetime of a key.
pub const MAX_KEY_LIFE: Duration = Duration::from_secs(600);

const MAX_FILE_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{KEY_LIFE, KeyFile, KeyGrant, MAX_KEY_LIFE};
    use crate::{PublicKey, v1};

    const KEY: &str =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIIII";

    fn wire() -> v1::KeyGrant {
        v1::KeyGrant {
            public_key: format!("{KEY} me@here"),
            client: "10.77.0.20".to_owned(),
            file: "%h/.x2go/authorized_keys".to_owned(),
            seconds: 30,
        }
    }

    #[test]
    fn grant_round_trips_as_message() {
        let grant = KeyGrant {
            key: PublicKey::parse(KEY).unwrap(),
            client: Some("fd77::20".parse().unwrap()),
            file: KeyFile::default(),
            life: Duration::from_secs(30),
        };
        let wire = v1::KeyGrant::from(grant.clone());
        assert_eq!(KeyGrant::try_from(wire), Ok(grant));
    }

    #[test]
    fn missing_fields_have_defaults_and_lifetime_is_limited() {
        for (seconds, life) in [
            (0, KEY_LIFE),
            (1, Duration::from_secs(1)),
            (u32::MAX, MAX_KEY_LIFE),
        ] {
            let client = String::new();
            let grant = KeyGrant::try_from(v1::KeyGrant {
                seconds,
                client,
                ..wire()
            });
            let grant = grant.unwrap();
            assert_eq!((grant.life, grant.client), (life, None));
        }
        let client = "::ffff:10.77.0.20".to_owned();
        let mapped = KeyGrant::try_from(v1::KeyGrant { client, ..wire() }).unwrap();
        assert_eq!(mapped.client, Some("10.77.0.20".parse().unwrap()));
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let with = |field: &str, value: &str| {
            let mut wire = wire();
            let target = match field {
                "public_key" => &mut wire.public_key,
                "client" => &mut wire.client,
                _ => &mut wire.file,
            };
            value.clone_into(target);
            wire
        };
        let rows = [
            ("public_key", "ssh-rsa AAAA".to_owned()),
            ("public_key", format!("{KEY}\n")),
            ("client", "client1".to_owned()),
            ("file", "%h/../x".to_owned()),
            ("file", String::new()),
        ];
        for (field, value) in rows {
            let error = KeyGrant::try_from(with(field, &value)).unwrap_err();
            assert_eq!(error.field, field, "{value}");
        }
    }

    #[test]
    fn key_files_follow_the_rules_of_the_setuid_program() {
        // The list of agent/shim/src/request/tests.rs, and the examples in x2gobroker.conf.
        for good in [
            "%h/.x2go/authorized_keys",
            "/var/lib/x2gobroker/ssh/%u/authorized_keys",
            "/keys/%U.%G/100%%",
            ".ssh/x y",
            "%u",
        ] {
            assert!(KeyFile::parse(good).is_ok(), "{good}");
        }
        let home = KeyFile::parse("$HOME/.x2go/authorized_keys");
        assert_eq!(home, Ok(KeyFile::default()));
        let long = "x".repeat(1025);
        for bad in [
            "", "-x", "~/x", "%h/", "%x", "%", "a/./b", "../x", "/x/..", "a\nb", &long,
        ] {
            assert!(KeyFile::parse(bad).is_err(), "{bad}");
        }
    }
}
