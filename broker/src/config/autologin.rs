//! Settings for logins to X2Go servers with temporary keys.

use std::time::Duration;

use proto::KeyFile;

use super::raw::RawConfig;

/// Autologin settings for all profiles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutologinConfig {
    /// Default for profiles without a setting of their own.
    pub enabled: bool,
    /// Authorized keys file on X2Go servers, unless a profile names another.
    pub file: KeyFile,
    /// Authorized keys file on SSH proxies.
    pub proxy_file: KeyFile,
    /// Lifetime of a key.
    pub life: Duration,
    pub key_type: KeyType,
    /// Whether the operator accepts that keys get around a second factor of sshd.
    pub may_skip_factors: bool,
}

/// The type of the key pairs that the broker creates for X2Go Client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyType {
    /// Works with every client, but one core creates only two or three per second.
    #[default]
    Rsa,
    /// ECDSA P-256. Needs a client with libssh 0.9.1 or later.
    Ecdsa,
}

impl AutologinConfig {
    pub(super) fn build(raw: &mut RawConfig<'_>) -> Self {
        let parse_file =
            |text: &str| KeyFile::parse(text).map_err(|error| format!("this is {error}"));
        for name in [
            "default-authorized-keys",
            "default-sshproxy-authorized-keys",
        ] {
            if let Some(key) = raw.entry("global", name)
                && let Some(objection) = KeyFile::objection_of_sshd(key.value())
            {
                raw.warn(key, objection);
            }
        }
        Self {
            enabled: raw.flag("global", "default-session-autologin"),
            may_skip_factors: raw.flag("global", "keys-may-skip-factors"),
            file: raw.parse("global", "default-authorized-keys", parse_file),
            proxy_file: raw.parse("global", "default-sshproxy-authorized-keys", parse_file),
            // One second is too short for any client. Agents keep a key for ten minutes at most.
            life: raw.seconds("global", "autologin-key-life", 2..=600),
            key_type: raw.parse("global", "autologin-key-type", |text| {
                match text.to_ascii_lowercase().as_str() {
                    "rsa" => Ok(KeyType::Rsa),
                    "ecdsa" => Ok(KeyType::Ecdsa),
                    _ => Err("this is neither rsa nor ecdsa; write one of them"),
                }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::KeyType;
    use crate::config::load::Origin;

    #[test]
    fn key_type_is_rsa_unless_set_and_new_installations_set_ecdsa() {
        let packaged = include_str!("../../../deploy/examples/x2gobroker.conf");
        for (text, expected) in [
            ("", Some(KeyType::Rsa)),
            ("[global]\nautologin-key-type = RSA", Some(KeyType::Rsa)),
            ("[global]\nautologin-key-type = ed25519", None),
            (packaged, Some(KeyType::Ecdsa)),
        ] {
            let parsed = Origin::for_test().parse(text, "").ok();
            let found = parsed.map(|(config, _)| config.autologin.key_type);
            assert_eq!(found, expected, "{text}");
        }
    }
}
