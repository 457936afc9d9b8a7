//! What belongs to one broker in the files that brokers share: its name, its addresses, and what `keep-own` names.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use logins::sign_on::{SETTINGS_FILE, SignOnSettings};
use runtime::network::address_on_route;
use serde::{Deserialize, Serialize};

use super::edit::{Key, Settings};
use super::own_parts::OwnPart;
use crate::config_keys::{ENV, MAY_DIFFER, OWN_KEYS};

#[derive(Clone, Debug)]
pub struct OwnSettings {
    pub config_file: PathBuf,
    pub defaults_file: PathBuf,
    pub parts: Vec<OwnPart>,
    /// Whole files, such as a certificate.
    pub files: Vec<PathBuf>,
}

/// The digest of one setting. Without a key, it stands for the rest of its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    section: String,
    key: String,
    value: String,
}

impl OwnSettings {
    /// Returns the other broker's file with the values of this one, and describes these in `kept`.
    pub fn merge(
        &self,
        path: &Path,
        theirs: Vec<u8>,
        own: &[u8],
        kept: &mut Vec<String>,
    ) -> Result<Vec<u8>> {
        if self.keeps_proxy_in(path)
            && let Some((mut settings, own)) = sign_on(&theirs).zip(sign_on(own))
            && settings.proxy != own.proxy
        {
            settings.proxy = own.proxy;
            kept.push("its own proxy for single sign-on".to_owned());
            return Ok(settings.to_toml()?.into());
        }
        let [mut theirs, own] = [theirs, own.to_vec()].map(Settings);
        for key in self.keys_in(path) {
            let host_value = |settings: &Settings| {
                settings
                    .get(key)
                    .filter(|value| is_host_specific(key, value))
            };
            let value = match (host_value(&own), host_value(&theirs)) {
                _ if self.keeps(key) => own.get(key),
                (Some(value), _) => Some(value),
                (None, _) if MAY_DIFFER.contains(&key) => continue,
                (None, Some(_)) if is_never_copied(key) => None,
                (None, Some(address)) => Some(in_same_network(&address)?),
                (None, None) => continue,
            };
            if !OWN_KEYS.contains(&key) && theirs.get(key) == value {
                continue;
            }
            theirs.set(key, value.as_deref())?;
            let (section, name) = key;
            let place = if section == ENV {
                String::new()
            } else {
                format!("[{section}] ")
            };
            let value = value.as_deref().unwrap_or("the default");
            kept.push(format!("a value of its own for {place}{name}: {value}"));
        }
        Ok(theirs.0)
    }

    /// A missing file has none.
    pub fn digests(&self, path: &Path, content: Option<&[u8]>) -> Vec<Digest> {
        let Some(content) = content else {
            return Vec::new();
        };
        if path == self.config_file || path == self.defaults_file {
            let entries = Settings(content.to_vec()).entries().into_iter();
            return entries
                .map(|(section, entry)| Digest::new((&section, &entry.key), entry.value))
                .collect();
        }
        if path == Path::new(SETTINGS_FILE)
            && let Some(settings) = sign_on(content)
        {
            let rest = settings.digest() + &settings.client_secret;
            return vec![
                Digest::new(PROXY, settings.proxy.unwrap_or_default()),
                Digest::new(REST, rest),
            ];
        }
        vec![Digest::new(REST, content)]
    }

    /// Returns whether a file of this broker differs from another version in more than what belongs to this broker.
    pub fn differs(&self, path: &Path, content: Option<&[u8]>, other: &[Digest]) -> bool {
        let settings = Settings(content.unwrap_or_default().to_vec());
        let is_own = |&key: &Key<'_>| {
            self.keeps(key)
                || is_never_copied(key)
                || settings
                    .get(key)
                    .is_some_and(|value| is_host_specific(key, &value))
        };
        let mut own_keys = Vec::from_iter(self.keys_in(path).filter(is_own));
        own_keys.extend(self.keeps_proxy_in(path).then_some(PROXY));
        let is_shared = |digest: &&Digest| !own_keys.iter().any(|&key| digest.is_of(key));
        self.digests(path, content)
            .iter()
            .filter(is_shared)
            .ne(other.iter().filter(is_shared))
    }

    /// Returns whether `keep-own` applies to more settings in a file than with `other`.
    pub fn keeps_more_in(&self, path: &Path, other: &Self) -> bool {
        let count = |own: &Self| own.keys_in(path).count() + usize::from(own.keeps_proxy_in(path));
        count(self) > count(other)
    }

    /// Returns the keys in a file that may belong to one broker.
    fn keys_in(&self, path: &Path) -> impl Iterator<Item = Key<'static>> {
        let kept = self.parts.iter().flat_map(|part| part.keys()).copied();
        OWN_KEYS.into_iter().chain(MAY_DIFFER).chain(kept).filter(
            move |(section, _)| match *section {
                ENV => path == self.defaults_file,
                _ => path == self.config_file,
            },
        )
    }

    fn keeps(&self, key: Key<'_>) -> bool {
        self.parts.iter().any(|part| part.keys().contains(&key))
    }

    fn keeps_proxy_in(&self, path: &Path) -> bool {
        path == Path::new(SETTINGS_FILE) && self.parts.contains(&OwnPart::Proxy)
    }
}

impl Digest {
    fn new((section, key): Key<'_>, value: impl AsRef<[u8]>) -> Self {
        Self {
            section: section.to_owned(),
            key: key.to_owned(),
            value: runtime::hex(&runtime::sha256::<16>(value.as_ref())),
        }
    }

    fn is_of(&self, (section, key): Key<'_>) -> bool {
        (section == ENV || section == self.section) && key.eq_ignore_ascii_case(&self.key)
    }
}

fn sign_on(content: &[u8]) -> Option<SignOnSettings> {
    SignOnSettings::parse(str::from_utf8(content).ok()?).ok()?
}

fn is_never_copied(key: Key<'_>) -> bool {
    [
        ("global", "keep-own"),
        ("mesh", "node"),
        ("mesh", "advertise"),
    ]
    .contains(&key)
}

/// Wildcard and loopback addresses fit every host.
fn is_host_specific(key: Key<'_>, value: &str) -> bool {
    is_never_copied(key)
        || MAY_DIFFER.contains(&key)
        || ip_in(value).is_some_and(|ip| !ip.is_unspecified() && !ip.is_loopback())
}

fn ip_in(address: &str) -> Option<IpAddr> {
    let with_port = address.parse::<SocketAddr>().map(|address| address.ip());
    with_port
        .or_else(|_| address.trim_matches(['[', ']']).parse())
        .ok()
}

/// Replaces another broker's IP address by the one with which this host reaches it. A wildcard would open the port to
/// more networks than the operator has chosen.
fn in_same_network(address: &str) -> Result<String> {
    let own = ip_in(address).and_then(|ip| address_on_route(SocketAddr::new(ip, 1)));
    let own = own.with_context(|| {
        format!("the other broker listens on {address}, and this host has no route there; set that key here first")
    })?;
    Ok(match address.parse::<SocketAddr>() {
        Ok(theirs) => SocketAddr::new(own, theirs.port()).to_string(),
        Err(_) => own.to_string(),
    })
}

const PROXY: Key<'_> = ("", "proxy");
const REST: Key<'_> = ("", "");
