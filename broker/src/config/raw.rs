//! Access to the unparsed values of configuration files and environment.

#[cfg(test)]
use std::cell::RefCell;
use std::collections::BTreeMap;
#[cfg(test)]
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::address::bind_address;
use super::keys::old_name;
use super::origin::Origin;
use crate::config_keys::{ENV, default_of};
use crate::ini::{Entry, Ini, Problem, Section, flag, unquoted};

/// The values as texts, with file and line, and the problems found so far.
///
/// A missing value has the default that [`mod@crate::config_keys`] documents. After an error, the parser
/// goes on with any value, so that all errors are found. The configuration is not used then.
#[derive(Debug)]
pub(super) struct RawConfig<'a> {
    pub(super) origin: &'a Origin,
    /// `x2gobroker.conf`.
    config: &'a Ini,
    /// `defaults.conf`.
    defaults: &'a Ini,
    pub(super) problems: Vec<Problem>,
    /// Section and name of each key that was read.
    #[cfg(test)]
    pub(super) read: RefCell<BTreeSet<(&'static str, &'static str)>>,
}

/// A key with its value and its place: in a file, the environment or the command line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key<'a> {
    file: &'a Path,
    line: Option<u32>,
    section: Option<&'a str>,
    name: &'a str,
    written: &'a str,
}

impl<'a> RawConfig<'a> {
    pub(super) fn new(origin: &'a Origin, config: &'a Ini, defaults: &'a Ini) -> Self {
        Self {
            origin,
            config,
            defaults,
            problems: Vec::new(),
            #[cfg(test)]
            read: RefCell::default(),
        }
    }

    /// Returns a key. An empty value counts as missing, and hides the value of `[DEFAULT]`.
    pub(super) fn entry(&self, section: &'static str, key: &'static str) -> Option<Key<'a>> {
        #[cfg(test)]
        self.read.borrow_mut().insert((section, key));
        let origin = self.origin;
        if section == ENV {
            if key == "DAEMON_BIND_ADDRESS"
                && let Some(written) = &origin.bind
            {
                return Some(Key::outside("command line", "--bind", written));
            }
            return setting(
                &origin.environment,
                &origin.defaults_file,
                self.defaults,
                key,
            );
        }
        let config = self.config;
        // `auth-mech` of an old section must not switch off passwords.
        let old_section = match key {
            "auth-mech" => None,
            _ => old_name(section),
        };
        let entry = [Some(section), old_section]
            .into_iter()
            .flatten()
            .find_map(|name| config.section(name)?.get(key))
            .or_else(|| config.defaults().get(key))?;
        let found = Key::inside(&origin.config_file, Some(section), entry);
        if found.value().is_empty() {
            return None;
        }
        Some(found)
    }

    /// Returns all keys of a section in which the operator chooses the names.
    pub(super) fn keys_of(&self, section: &'static str) -> Vec<Key<'a>> {
        let file = &self.origin.config_file;
        self.config
            .section(section)
            .into_iter()
            .flat_map(Section::entries)
            .map(|entry| Key::inside(file, Some(section), entry))
            .collect()
    }

    /// Returns a value as text, or its default.
    pub(super) fn text(&self, section: &'static str, key: &'static str) -> &'a str {
        self.entry(section, key)
            .map_or(default_of(section, key), Key::value)
    }

    /// Returns a text, and reports it if it is not valid.
    pub(super) fn checked(
        &mut self,
        section: &'static str,
        key: &'static str,
        is_valid: impl Fn(&str) -> bool,
        problem: &str,
    ) -> &'a str {
        if let Some(found) = self.entry(section, key)
            && !is_valid(found.value())
        {
            self.error(found, problem);
        }
        self.text(section, key)
    }

    /// Returns a path without a default.
    pub(super) fn path(&self, section: &'static str, key: &'static str) -> Option<PathBuf> {
        self.entry(section, key).map(|key| key.value().into())
    }

    /// Returns the files with the certificate and the key for TLS, if both are set.
    pub(super) fn tls_files(
        &mut self,
        section: &'static str,
        certificate: &'static str,
        key: &'static str,
    ) -> Option<(PathBuf, PathBuf)> {
        let certificate_file = self.entry(section, certificate);
        let key_file = self.entry(section, key);
        if let (Some(certificate), Some(key)) = (certificate_file, key_file) {
            return Some((certificate.value().into(), key.value().into()));
        }
        let alone = certificate_file.or(key_file)?;
        self.error(alone, format!("TLS needs both {certificate} and {key}"));
        None
    }

    /// Parses a value. Its default can be the name of a key in `[global]`.
    pub(super) fn parse<T: Default, E: ToString>(
        &mut self,
        section: &'static str,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> T {
        if let Some(found) = self.entry(section, key) {
            match parse(found.value()) {
                Ok(value) => return value,
                Err(error) => self.error(found, error.to_string()),
            }
        }
        let default = default_of(section, key);
        let is_name_of_key = default.starts_with("default-");
        if is_name_of_key {
            self.parse("global", default, parse)
        } else {
            parse(default).unwrap_or_default()
        }
    }

    pub(super) fn flag(&mut self, section: &'static str, key: &'static str) -> bool {
        let problem = "this is neither true nor false; write one of them";
        self.parse(section, key, |text| flag(text).ok_or(problem))
    }

    pub(super) fn number(
        &mut self,
        section: &'static str,
        key: &'static str,
        range: RangeInclusive<u32>,
    ) -> u32 {
        self.parse(section, key, |text| {
            text.parse::<u32>()
                .ok()
                .filter(|number| range.contains(number))
                .ok_or_else(|| {
                    let (least, most) = range.clone().into_inner();
                    format!("this is not a number from {least} to {most}")
                })
        })
    }

    pub(super) fn seconds(
        &mut self,
        section: &'static str,
        key: &'static str,
        range: RangeInclusive<u32>,
    ) -> Duration {
        self.parse(section, key, |text| {
            let fits =
                |it: &Duration| u32::try_from(it.as_secs()).is_ok_and(|it| range.contains(&it));
            times::parse_seconds(text).filter(fits).ok_or_else(|| {
                let (least, most) = range.clone().into_inner();
                format!("this is not a duration from {least} to {most} seconds")
            })
        })
    }

    /// Returns the value that belongs to one of these words.
    pub(super) fn choice<T: Copy + Default>(
        &mut self,
        section: &'static str,
        key: &'static str,
        words: &[(&str, T)],
    ) -> T {
        self.parse(section, key, |text| {
            words
                .iter()
                .find(|(word, _)| text.eq_ignore_ascii_case(word))
                .map(|(_, choice)| *choice)
                .ok_or_else(|| {
                    let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
                    format!("this is not one of {}", words.join(", "))
                })
        })
    }

    /// Returns an address to listen on. Without a port, it has that of the default.
    pub(super) fn address(&mut self, section: &'static str, key: &'static str) -> SocketAddr {
        let default = default_of(section, key)
            .parse()
            .unwrap_or(SocketAddr::from(([0, 0, 0, 0], 0)));
        let Some(key) = self.entry(section, key) else {
            return default;
        };
        bind_address(key.value(), default.port()).unwrap_or_else(|| {
            self.error(key, NO_ADDRESS);
            default
        })
    }

    /// Returns an address to listen on, or `None` for `off`.
    pub(super) fn address_or_off(
        &mut self,
        section: &'static str,
        key: &'static str,
    ) -> Option<SocketAddr> {
        let is_off = self.text(section, key).eq_ignore_ascii_case("off");
        (!is_off).then(|| self.address(section, key))
    }

    /// Returns the items of a list with commas or one item per line, as far as they are valid.
    pub(super) fn list<T, E: Into<String>>(
        &mut self,
        section: &'static str,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Vec<T> {
        let found = self.entry(section, key);
        let written = found.map_or(default_of(section, key), Key::written);
        // The whole list may be quoted, or each item.
        let items = written
            .split([',', '\n'])
            .map(|item| item.trim().trim_matches(['"', '\'']))
            .filter(|item| !item.is_empty());
        let mut parsed = Vec::new();
        for item in items {
            match parse(item) {
                Ok(item) => parsed.push(item),
                Err(error) => {
                    // Defaults are valid.
                    if let Some(key) = found {
                        self.error(key, error);
                    }
                }
            }
        }
        parsed
    }

    pub(super) fn error(&mut self, key: Key<'_>, text: impl Into<String>) {
        self.problems.push(key.problem(text));
    }

    pub(super) fn warn(&mut self, key: Key<'_>, text: impl Into<String>) {
        self.problems.push(key.problem(text).as_warning());
    }

    /// Reports an error without a line, for example for a missing value.
    pub(super) fn file_error(&mut self, text: impl Into<String>) {
        let problem = Problem::wrong_setting(&self.origin.config_file, text);
        self.problems.push(problem);
    }
}

impl<'a> Key<'a> {
    /// Creates a key from a file.
    fn inside(file: &'a Path, section: Option<&'a str>, entry: &'a Entry) -> Self {
        Self {
            file,
            line: Some(entry.line),
            section,
            name: &entry.key,
            written: &entry.value,
        }
    }

    /// Creates a key that is in no file.
    fn outside(place: &'static str, name: &'a str, written: &'a str) -> Self {
        Self {
            file: Path::new(place),
            line: None,
            section: None,
            name,
            written,
        }
    }

    /// Returns the value without quotation marks around it.
    pub(super) fn value(self) -> &'a str {
        unquoted(self.written)
    }

    /// Returns the value with its quotation marks.
    pub(super) fn written(self) -> &'a str {
        self.written
    }

    pub(super) fn name(self) -> &'a str {
        self.name
    }

    pub(super) fn problem(self, text: impl Into<String>) -> Problem {
        Problem {
            line: self.line,
            section: self.section.map(str::to_owned),
            key: Some(self.name.to_owned()),
            ..Problem::wrong_setting(self.file, text)
        }
    }
}

/// Returns a setting from the environment, else from `[daemon]`, else from `[common]` in
/// `defaults.conf`. An empty value counts as missing.
pub(super) fn setting<'a>(
    environment: &'a BTreeMap<String, String>,
    defaults_file: &'a Path,
    defaults: &'a Ini,
    name: &'a str,
) -> Option<Key<'a>> {
    let variable = environment
        .get(name)
        .map(|value| Key::outside("environment", name, value));
    let entries = ["daemon", "common"]
        .into_iter()
        .filter_map(|section| defaults.get(section, name))
        .map(|entry| Key::inside(defaults_file, None, entry));
    variable
        .into_iter()
        .chain(entries)
        .find(|key| !key.value().is_empty())
}

pub(super) const NO_ADDRESS: &str = "this is not [address:]port with an IP address";
