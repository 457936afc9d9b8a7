//! Autologin settings of a profile: keys for its servers and for its SSH proxy.

use std::sync::Arc;

use proto::KeyFile;

use super::host::{DEFAULT_SSH_PORT, ProfileHost};
use super::options::{self, ClientOption};
use super::section_reader::SectionReader;
use crate::ini::flag;

/// The `broker-*` keys for autologin, and the SSH proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProfileKeys {
    /// Whether autologin is enabled; `None` for the default.
    pub wanted: Option<bool>,
    /// The authorized keys file on servers; `None` for the default.
    pub file: Option<KeyFile>,
    /// The authorized keys file on the proxy; `None` for the default.
    pub proxy_file: Option<KeyFile>,
    pub proxy: Option<SshProxy>,
}

/// The SSH proxy through which clients connect to the servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SshProxy {
    pub host: ProfileHost,
    pub port: u16,
    /// `sshproxysamekey`: the client uses the key for the server at the proxy as well.
    pub same_key: bool,
}

/// Parses the autologin keys. An invalid value disables autologin for the profile, because a key in
/// the wrong file has no effect or grants too much.
pub(super) fn profile_keys(
    reader: &mut SectionReader<'_>,
    options: &[Arc<ClientOption>],
) -> ProfileKeys {
    let mut keys = ProfileKeys {
        wanted: wanted(reader),
        proxy: proxy(options),
        ..ProfileKeys::default()
    };
    for (key, file) in [
        ("broker-authorized-keys", &mut keys.file),
        ("broker-sshproxy-authorized-keys", &mut keys.proxy_file),
    ] {
        let Some(entry) = reader.entry(key) else {
            continue;
        };
        match KeyFile::parse(&entry.value) {
            Ok(named) => {
                if let Some(objection) = KeyFile::objection_of_sshd(named.as_str()) {
                    reader.warning(entry, objection.to_owned());
                }
                *file = Some(named);
            }
            Err(error) => {
                reader.warning(entry, format!("{error}; the profile has no autologin"));
                keys.wanted = Some(false);
            }
        }
    }
    keys
}

fn wanted(reader: &mut SectionReader<'_>) -> Option<bool> {
    let entry = reader.entry("broker-session-autologin")?;
    let wanted = flag(&entry.value);
    if wanted.is_none() {
        reader.warning(entry, "this is neither true nor false; using false");
    }
    Some(wanted.unwrap_or(false))
}

fn proxy(options: &[Arc<ClientOption>]) -> Option<SshProxy> {
    let is_on = |key| options::text_of(options, key).and_then(flag) == Some(true);
    let host = options::text_of(options, "sshproxyhost")?;
    if !is_on("usesshproxy") {
        return None;
    }
    Some(SshProxy {
        host: ProfileHost::parse(host).ok()?,
        port: options::number_of(options, "sshproxyport")
            .and_then(|port| u16::try_from(port).ok())
            .unwrap_or(DEFAULT_SSH_PORT),
        same_key: is_on("sshproxysamekey"),
    })
}

#[cfg(test)]
mod tests {
    use super::super::SessionProfiles;
    use super::ProfileKeys;

    fn keys(text: &str) -> (ProfileKeys, Vec<String>) {
        let text = format!("[DEFAULT]\nhost=s1\n{text}");
        let (profiles, problems) = SessionProfiles::parse("p", &text).unwrap();
        let problems = problems.iter().map(ToString::to_string).collect();
        (profiles.get("a").unwrap().keys.clone(), problems)
    }

    #[test]
    fn profile_keys_override_defaults() {
        assert_eq!(keys("[a]\nname=x\n"), Default::default());
        let (own, problems) = keys(
            "broker-session-autologin=yes\nbroker-authorized-keys=/k/%u\n[a]\n\
             broker-sshproxy-authorized-keys=%h/p\nusesshproxy=true\nsshproxyhost=s3\n\
             sshproxysamekey=1\nsshproxyport=2222\n",
        );
        assert_eq!(problems, Vec::<String>::new());
        let file = |file: &Option<proto::KeyFile>| file.as_ref().unwrap().to_string();
        assert_eq!(own.wanted, Some(true));
        assert_eq!(
            (file(&own.file), file(&own.proxy_file)),
            ("/k/%u".into(), "%h/p".into())
        );
        let proxy = own.proxy.unwrap();
        assert_eq!((proxy.host.name.as_str(), proxy.port), ("s3", 2222));
        assert!(proxy.same_key);
        // The proxy is used only with `usesshproxy`.
        assert_eq!(keys("[a]\nsshproxyhost=s3\n").0.proxy, None);
        // `not-set` resets a value of [DEFAULT], and so does an empty file name.
        let text = "broker-session-autologin=true\nbroker-authorized-keys=/k/%u\n[a]\n\
                    broker-session-autologin=not-set\nbroker-authorized-keys=\n";
        assert_eq!(keys(text), Default::default());
    }

    #[test]
    fn invalid_values_disable_autologin() {
        for (line, remark) in [
            ("broker-session-autologin=maybe", "neither true nor false"),
            ("broker-authorized-keys=../%h", "not the name of a key file"),
            (
                "broker-sshproxy-authorized-keys=%x",
                "not the name of a key file",
            ),
        ] {
            let (keys, problems) = keys(&format!("[a]\n{line}\n"));
            assert_eq!(keys.wanted, Some(false), "{line}");
            assert!(problems[0].contains(remark), "{problems:?}");
        }
    }
}
