//! What all brokers of a farm should have in common: settings, and the files that these name.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::{Path, PathBuf};

use logins::pam_stack::CODE_SEPARATOR_FILE;
use logins::sign_on::SETTINGS_FILE;
use proto::operator::SourceFile;
use runtime::distribution::Distribution;
use runtime::files::{self, FileError, cannot};
use runtime::sha256;

use super::keys::PROSE;
use super::load::{Origin, read_if_exists, session_profiles};
use super::raw::RawConfig;
use super::{AuthConfig, Config, Mechanism, OwnPart};
use crate::config_keys::{ENV, MAY_DIFFER, OWN_KEYS, SECTIONS, SETTINGS, has_free_names};
use crate::ini::{Ini, flag};
use crate::profiles::AgentQueryMode;

/// The broker's PAM service.
pub const PAM_FILE: &str = "/etc/pam.d/x2gobroker";

/// All files in it are shared.
pub const BROKER_FOLDER: &str = "/etc/x2go/broker";

/// The settings and files that brokers should share, by their names.
#[derive(Debug, Default)]
pub(crate) struct SharedSettings {
    pub(crate) digests: HashMap<String, Vec<u8>>,
    /// Also has what is not compared.
    pub(crate) sources: HashMap<String, SourceFile>,
}

impl SharedSettings {
    fn add(&mut self, name: String, source: &Path, value: Option<impl AsRef<[u8]>>) {
        self.digests
            .extend(value.map(|value| (name.clone(), sha256::<8>(value.as_ref()).to_vec())));
        self.sources.insert(name, source_file(source));
    }

    fn add_text(&mut self, name: String, path: &Path) {
        self.add(name, path, Some(without_comments(path)));
    }

    fn add_file(&mut self, name: String, path: &Path) {
        self.add(name, path, files::read(path, |_| Ok(())).ok());
    }

    /// Adds what the settings of one broker name. `suffix` tells the brokers of a host apart.
    fn add_named_files(&mut self, config: &Config, suffix: &str, own_parts: &[OwnPart]) {
        for path in scripts(config) {
            let name = path.file_name().unwrap_or_default().display();
            self.add_text(format!("the hook script {name}{suffix}"), &path);
        }
        let https = config
            .http
            .https
            .as_ref()
            .filter(|_| !own_parts.contains(&OwnPart::Certificate));
        for (name, path) in [
            (
                "the logo",
                config
                    .frontends
                    .branding
                    .logo
                    .as_ref()
                    .map(|logo| &logo.path),
            ),
            (
                "the AUTHID file",
                config.auth.inifile.authid.preset_file.as_ref(),
            ),
            (
                "the HTTPS certificate",
                https.map(|https| &https.certificate),
            ),
        ] {
            if let Some(path) = path {
                self.add_file(format!("{name}{suffix}"), path);
            }
        }
    }
}

impl AuthConfig {
    pub(crate) fn uses_pam(&self) -> bool {
        self.require_password && self.mechanism == Mechanism::Pam
    }
}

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
        backends
            .iter()
            .any(|(enabled, auth)| *enabled && auth.uses_pam())
    }
}

impl Origin {
    /// Returns nothing if the files can't be used. Blocks.
    pub(crate) fn shared_settings(&self) -> SharedSettings {
        let mut shared = SharedSettings::default();
        let brokers = self.all_brokers();
        let Some((.., main)) = brokers.last() else {
            return shared;
        };
        for (suffix, origin, config) in &brokers {
            for (name, value) in origin.values(&main.own_parts) {
                let source = if name.starts_with('[') {
                    &origin.config_file
                } else {
                    &origin.defaults_file
                };
                shared.add(format!("{name}{suffix}"), source, Some(value));
            }
            shared.add_named_files(config, suffix, &main.own_parts);
        }
        // Each family of distributions has its own form of this file.
        shared.add_text(
            format!("{PAM_FILE} for {:?}", Distribution::of_this_host()),
            PAM_FILE.as_ref(),
        );
        for file in pam_access_files(&without_comments(PAM_FILE.as_ref())) {
            shared.add_text(file.to_owned(), file.as_ref());
        }
        self.add_rest_of_folder(&mut shared);
        shared
    }

    fn add_rest_of_folder(&self, shared: &mut SharedSettings) {
        let mut compared = self.named_files();
        compared.extend([
            self.defaults_file.clone(),
            CODE_SEPARATOR_FILE.into(),
            SETTINGS_FILE.into(),
        ]);
        for path in files_below(BROKER_FOLDER.as_ref()).into_iter().flatten() {
            let name = path.display().to_string();
            if compared.contains(&path) || shared.digests.contains_key(&name) {
                shared.sources.insert(name, source_file(&path));
            } else {
                shared.add_file(name, &path);
            }
        }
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

    /// Returns the files with the session profiles of all brokers.
    pub fn profile_files(&self) -> Vec<PathBuf> {
        let brokers = self.all_brokers().into_iter();
        brokers
            .map(|(.., config)| config.inifile.session_profiles)
            .collect()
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
    fn values(&self, own_parts: &[OwnPart]) -> Vec<(String, String)> {
        let parse = |path: &PathBuf| {
            let text = read_if_exists(path).unwrap_or_default().text;
            Ini::parse_settings(path, &text, PROSE).0
        };
        let (config, defaults) = (parse(&self.config_file), parse(&self.defaults_file));
        let raw = RawConfig::new(self, &config, &defaults);
        let mut values = Vec::new();
        for &(section, keys) in SECTIONS.iter().chain(&[(ENV, SETTINGS)]) {
            // A farm can have a gateway on only some brokers.
            if section == "gateway" && raw.text(section, "login").is_empty() {
                continue;
            }
            if has_free_names(section) {
                let entries = raw.keys_of(section).into_iter();
                let lines =
                    entries.map(|key| format!("{} {}\n", key.name(), normalised(key.value())));
                values.push((format!("[{section}]"), lines.collect()));
                continue;
            }
            for key in keys {
                let place = (section, key.name);
                let is_kept = own_parts.iter().any(|part| part.keys().contains(&place));
                if is_kept || OWN_KEYS.contains(&place) || MAY_DIFFER.contains(&place) {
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

/// Returns the files in a folder and its subfolders, and an error for each part that is left out. Hidden files, the copies
/// that editors and package managers make, and the folder of a member's own certificate do not count.
pub fn files_below(folder: &Path) -> Vec<Result<PathBuf, FileError>> {
    let mut found = Vec::new();
    let mut unread = vec![folder.to_owned()];
    // The limit also ends a loop of links.
    for _ in 0..MAX_FILES {
        let Some(path) = unread.pop() else {
            return found;
        };
        if path.is_file() {
            found.push(Ok(path));
        } else if path.is_dir() {
            match fs::read_dir(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
                Ok(entries) => unread.extend(
                    entries
                        .iter()
                        .filter(|entry| !is_ignored(entry))
                        .map(fs::DirEntry::path),
                ),
                Err(error) => found.push(Err(cannot("read", &path)(error))),
            }
        }
    }
    found.push(Err(FileError::new(format!(
        "{} has more than {MAX_FILES} files",
        folder.display()
    ))));
    found
}

fn is_ignored(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy().into_owned();
    let is_identity = [pki::ROOTS, pki::LEAF_KEY]
        .iter()
        .all(|file| entry.path().join(file).exists());
    is_identity
        || name.starts_with('.')
        || ["~", ".dpkg-", ".rpmnew", ".rpmsave"]
            .iter()
            .any(|mark| name.contains(mark))
}

pub(crate) fn source_file(path: &Path) -> SourceFile {
    SourceFile {
        path: path.display().to_string(),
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
    if let Some(duration) = times::parse_seconds(value) {
        return duration.as_secs().to_string();
    }
    let items = value.split([',', '\n']).map(str::trim);
    Vec::from_iter(items.filter(|item| !item.is_empty())).join(",")
}

/// Returns the files with the rules of `pam_access` that the text of a PAM service names.
#[must_use]
pub fn pam_access_files(service: &str) -> BTreeSet<&str> {
    let rules = service.lines().filter_map(|line| line.split('#').next());
    let words = rules.flat_map(str::split_whitespace);
    words
        .filter_map(|word| word.strip_prefix("accessfile="))
        .collect()
}

/// A file that can't be read is like an empty one.
fn without_comments(path: &Path) -> String {
    let bytes = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    Vec::from_iter(lines).join("\n")
}

/// A broker has about ten files, of a few kilobytes.
const MAX_FILES: usize = 2000;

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
            origin.shared_settings().digests
        });
        let differing = one.keys().filter(|name| one.get(*name) != other.get(*name));
        assert_eq!(Vec::from_iter(differing), ["[global] my-cookie"]);
        for (name, digest) in one {
            let sent = format!("{name} {}", String::from_utf8_lossy(&digest));
            assert!(!sent.contains("secret-1"), "{sent}");
        }
    }
}
