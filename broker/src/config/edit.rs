//! Changes single keys of a configuration file. All other bytes stay as they are.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Result, ensure};

use super::keys::PROSE;
use crate::config_keys::ENV;
use crate::ini::{Entry, Ini, unquoted};

/// A key, with its section. The settings of `defaults.conf` have the section [`ENV`].
pub type Key<'a> = (&'a str, &'a str);

/// The content of `x2gobroker.conf` or `defaults.conf`.
#[derive(Clone, Debug)]
pub struct Settings(pub Vec<u8>);

/// A key that two files set differently. It is displayed without its values, which can be secret.
#[expect(missing_debug_implementations, reason = "the values can be secret")]
pub struct KeyDifference {
    section: String,
    pub name: String,
    pub own: Option<String>,
    pub other: Option<String>,
}

impl fmt::Display for KeyDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}] {}", self.section, self.name)
    }
}

impl Settings {
    pub fn get(&self, key: Key<'_>) -> Option<String> {
        let value = unquoted(&self.entry(key)?.value).to_owned();
        (!value.is_empty()).then_some(value)
    }

    /// Sets a key that has a single line, or removes it.
    pub fn set(&mut self, key: Key<'_>, value: Option<&str>) -> Result<()> {
        let (section, name) = key;
        let section = if section == ENV { "daemon" } else { section };
        let header = self
            .parse()
            .section(section)
            .map(|found| found.line as usize);
        let old = self.entry(key).map(|entry| entry.line as usize);
        if self.0.last().is_some_and(|last| *last != b'\n') {
            self.0.push(b'\n');
        }
        let mut lines = Vec::from_iter(self.0.split_inclusive(|byte| *byte == b'\n'));
        let mut new = value.map_or_else(String::new, |value| format!("{name} = {value}\n"));
        let replaced = match (old, header) {
            (Some(line), _) => line - 1..line,
            (None, Some(line)) => line..line,
            (None, None) => {
                if value.is_some() {
                    new.insert_str(0, &format!("\n[{section}]\n"));
                }
                lines.len()..lines.len()
            }
        };
        let is_inside = replaced.end <= lines.len();
        if is_inside {
            lines.splice(replaced, [new.as_bytes()]);
            self.0 = lines.concat();
        }
        ensure!(
            self.get(key).as_deref() == value,
            "{name} in [{section}] can't be changed, because of the lines around it; do it by hand"
        );
        Ok(())
    }

    /// Returns the keys whose values differ in another file.
    pub fn differences(&self, other: &Self) -> Vec<KeyDifference> {
        let (own, theirs) = (self.values(), other.values());
        let added = theirs.keys().filter(|key| !own.contains_key(*key));
        let changed = own.keys().filter(|key| own.get(*key) != theirs.get(*key));
        let describe = |key: &(String, String)| KeyDifference {
            section: key.0.clone(),
            name: key.1.clone(),
            own: own.get(key).cloned(),
            other: theirs.get(key).cloned(),
        };
        changed.chain(added).map(describe).collect()
    }

    fn values(&self) -> BTreeMap<(String, String), String> {
        let entries = self.entries().into_iter();
        entries
            .map(|(section, entry)| ((section, entry.key), entry.value))
            .collect()
    }

    /// Returns each entry after the name of its section.
    pub(super) fn entries(&self) -> Vec<(String, Entry)> {
        let ini = self.parse();
        let mut entries = Vec::new();
        for section in ini.sections().chain([ini.defaults()]) {
            for entry in section.entries() {
                entries.push((section.name.clone(), entry.clone()));
            }
        }
        entries
    }

    fn entry(&self, (section, name): Key<'_>) -> Option<Entry> {
        let ini = self.parse();
        let sections = if section == ENV {
            &["daemon", "common"][..]
        } else {
            &[section]
        };
        let mut entries = sections
            .iter()
            .filter_map(|section| ini.section(section)?.get(name));
        entries.next().cloned()
    }

    fn parse(&self) -> Ini {
        Ini::parse_settings("", &String::from_utf8_lossy(&self.0), PROSE).0
    }
}

#[cfg(test)]
mod tests {
    use super::{ENV, Settings};

    #[test]
    fn only_the_line_of_the_key_changes() {
        for (before, value, after) in [
            (&b""[..], Some("x"), &b"\n[mesh]\nnode = x\n"[..]),
            (
                b"[a]\nnode = y",
                Some("x"),
                b"[a]\nnode = y\n\n[mesh]\nnode = x\n",
            ),
            (
                b"[mesh]\n#node = y\n[c]\n",
                Some("x"),
                b"[mesh]\nnode = x\n#node = y\n[c]\n",
            ),
            (
                b"[mesh]\nb=1\nnode: y # mine\nc=2\n",
                Some("x"),
                b"[mesh]\nb=1\nnode = x\nc=2\n",
            ),
            (b"[mesh]\nnode = y\nc=2\n", None, b"[mesh]\nc=2\n"),
            (b"[a]\n", None, b"[a]\n"),
            (
                b"\xef\xbb\xbf[ mesh ]\r\n# K\xf6ln\r\n",
                Some("x"),
                b"\xef\xbb\xbf[ mesh ]\r\nnode = x\n# K\xf6ln\r\n",
            ),
        ] {
            let mut settings = Settings(before.to_vec());
            settings.set(("mesh", "node"), value).unwrap();
            assert_eq!(
                settings.0.escape_ascii().to_string(),
                after.escape_ascii().to_string()
            );
        }
        let mut defaults = Settings(b"[common]\nA=1\n".to_vec());
        defaults.set((ENV, "A"), Some("2")).unwrap();
        assert_eq!(defaults.0, b"[common]\nA = 2\n");
        let mut continued = Settings(b"[mesh]\nnode =\n  y\n".to_vec());
        continued.set(("mesh", "node"), Some("x")).unwrap_err();
    }
}
