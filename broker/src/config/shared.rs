//! What all brokers of a farm should have in common: settings, and the files that these name.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use runtime::distribution::Distribution;
use runtime::sha256;

use super::keys::PROSE;
use super::load::{Origin, read_if_exists, session_profiles};
use super::raw::RawConfig;
use super::{Config, Mechanism};
use crate::config_keys::{ENV, MAY_DIFFER, OWN_KEYS, SECTIONS, SETTINGS, has_free_names};
use crate::ini::{Ini, flag};
use crate::profiles::AgentQueryMode;

/// The broker's PAM service.
pub const PAM_FILE: &str = "/etc/pam.d/x2gobroker";

/// A digest of each setting that brokers should share, by its name.
pub(crate) type SettingDigests = HashMap<String, Vec<u8>>;

impl Config {
    /// Returns why the user page can't use single sign-on.
    pub fn sign_on_conflict(&self) -> Option<&'static str> {
        match self.frontends.default_backend.as_str() {
            "zeroconf" => self.auth.zeroconf.sign_on_conflict(),
            _ => self.auth.inifile.sign_on_conflict(),
        }
    }

    pub(crate) fn uses_pam(&self) -> bool {
        let backends = [
            (self.inifile.enabled, &self.auth.inifile),
            (self.zeroconf.enabled, &self.auth.zeroconf),
        ];
        backends.iter().any(|(enabled, auth)| {
            *enabled && auth.require_password && auth.mechanism == Mechanism::Pam
        })
    }
}

impl Origin {
    /// Returns nothing if the files can't be used. Blocks.
    pub(crate) fn digests(&self) -> SettingDigests {
        let mut values = BTreeMap::new();
        for (name, origin, config) in self.all_brokers() {
            let scripts = scripts(&config).map(|path| {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                (format!("the hook script {name}"), without_comments(&path))
            });
            for (setting, value) in origin.values().into_iter().chain(scripts) {
                values.insert(format!("{setting}{name}"), value);
            }
        }
        if !values.is_empty() {
            // Each family of distributions has its own form of this file.
            let name = format!("{PAM_FILE} for {:?}", Distribution::of_this_host());
            let service = without_comments(Path::new(PAM_FILE));
            for file in service
                .split_whitespace()
                .filter_map(|word| word.strip_prefix("accessfile="))
            {
                values.insert(file.to_owned(), without_comments(Path::new(file)));
            }
            values.insert(name, service);
        }
        let digest =
            |(name, value): (String, String)| (name, sha256::<8>(value.as_bytes()).to_vec());
        values.into_iter().map(digest).collect()
    }

    /// Returns the socket of the authservice, if a broker checks passwords with PAM. Blocks.
    pub fn authservice_socket(&self) -> Option<PathBuf> {
        let mut configs = self.all_brokers().into_iter().map(|(.., config)| config);
        Some(configs.rfind(Config::uses_pam)?.authservice_socket)
    }

    /// Returns whether a broker runs the setuid program of this host itself. Blocks.
    pub fn uses_local_agent(&self) -> bool {
        self.all_brokers().iter().any(|(.., config)| {
            let (profiles, _problems) = session_profiles(&config.inifile).unwrap_or_default();
            let modes = profiles.iter().filter_map(|profile| profile.query_mode);
            modes
                .chain([config.inifile.query_mode])
                .any(|mode| mode == AgentQueryMode::Local)
        })
    }

    /// Returns the files that brokers read because their settings name them, without those of an xpra gateway.
    pub fn named_files(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for (_, origin, config) in self.all_brokers() {
            files.extend(scripts(&config));
            files.push(origin.config_file);
            files.push(config.inifile.session_profiles);
            files.extend(config.frontends.branding.logo.map(|logo| logo.path));
            files.extend(config.auth.inifile.authid.preset_file);
            let https = config.http.https.into_iter();
            files.extend(https.flat_map(|https| [https.certificate, https.key]));
        }
        files
    }

    /// Returns the main broker and those in `[brokers]`, as far as their files can be used, with a suffix for messages.
    fn all_brokers(&self) -> Vec<(String, Self, Config)> {
        let Ok((main, _warnings)) = self.read() else {
            return Vec::new();
        };
        let named = main.brokers.iter().filter_map(|named| {
            let origin = Self {
                config_file: named.config_file.clone(),
                ..self.clone()
            };
            let (config, _warnings) = origin.read().ok()?;
            Some((format!(" of the broker {}", named.name), origin, config))
        });
        let mut all = Vec::from_iter(named);
        all.push((String::new(), self.clone(), main));
        all
    }

    /// Returns the value or the default of each shared setting, by its name.
    fn values(&self) -> Vec<(String, String)> {
        let parse = |path: &PathBuf| {
            let text = read_if_exists(path).unwrap_or_default().text;
            Ini::parse_settings(path, &text, PROSE).0
        };
        let (config, defaults) = (parse(&self.config_file), parse(&self.defaults_file));
        let raw = RawConfig::new(self, &config, &defaults);
        let mut values = Vec::new();
        for &(section, keys) in SECTIONS.iter().chain(&[(ENV, SETTINGS)]) {
            if has_free_names(section) {
                let entries = raw.keys_of(section).into_iter();
                let lines =
                    entries.map(|key| format!("{} {}\n", key.name(), normalised(key.value())));
                values.push((format!("[{section}]"), lines.collect()));
                continue;
            }
            for key in keys {
                let place = (section, key.name);
                if OWN_KEYS.contains(&place) || MAY_DIFFER.contains(&place) {
                    continue;
                }
                let name = match section {
                    ENV => key.name.to_owned(),
                    _ => format!("[{section}] {}", key.name),
                };
                let value = raw.text(section, key.name);
                // Each host has its own layout.
                let value = match key.kind {
                    "path" => (!value.is_empty()).to_string(),
                    _ => normalised(value),
                };
                values.push((name, value));
            }
        }
        values
    }
}

fn scripts(config: &Config) -> impl Iterator<Item = PathBuf> {
    let names = config.scripts.names.values().flatten();
    names.map(|name| config.scripts.directory.join(name))
}

/// Removes the differences between the usual spellings of a value.
fn normalised(value: &str) -> String {
    if let Some(is_on) = flag(value) {
        return u8::from(is_on).to_string();
    }
    if let Some(duration) = proto::parse_seconds(value) {
        return duration.as_secs().to_string();
    }
    let items = value.split([',', '\n']).map(str::trim);
    Vec::from_iter(items.filter(|item| !item.is_empty())).join(",")
}

/// A file that can't be read is like an empty one.
fn without_comments(path: &Path) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    Vec::from_iter(lines).join("\n")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::Origin;

    #[test]
    fn digests_tell_which_setting_differs_but_not_its_value() {
        let folder = tempfile::tempdir().unwrap();
        let origin = Origin {
            config_file: folder.path().join("x2gobroker.conf"),
            ..Origin::for_test()
        };
        let [one, other] = ["secret-1", "secret-2"].map(|cookie| {
            fs::write(
                &origin.config_file,
                format!("[global]\nmy-cookie = {cookie}\n"),
            )
            .unwrap();
            origin.digests()
        });
        let differing = one.keys().filter(|name| one.get(*name) != other.get(*name));
        assert_eq!(Vec::from_iter(differing), ["[global] my-cookie"]);
        for (name, digest) in one {
            let sent = format!("{name} {}", String::from_utf8_lossy(&digest));
            assert!(!sent.contains("secret-1"), "{sent}");
        }
    }
}
