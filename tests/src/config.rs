//! Builders for the configuration files of the programs under test.
//!
//! A test about the spelling of a file writes its text instead.

use std::fmt;

use serde::Serialize;

/// A section, a key and a value of a [`BrokerConfig`].
pub type Setting<'a> = (&'a str, &'a str, &'a str);

/// A file in the format of `x2gobroker.conf`, for a broker or a gateway. Sections and keys stay in the order in which
/// they were first set.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct BrokerConfig(Entries<Entries<String>>);

impl BrokerConfig {
    /// Sets a key. Replaces its earlier value.
    pub fn set(mut self, section: &str, key: &str, value: impl fmt::Display) -> Self {
        *self.0.entry(section).entry(key) = value.to_string();
        self
    }

    /// Sets several keys.
    pub fn with(self, settings: &[Setting<'_>]) -> Self {
        let set =
            |config: Self, (section, key, value): &Setting<'_>| config.set(section, key, value);
        settings.iter().fold(self, set)
    }
}

impl fmt::Display for BrokerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sections = self.0.0.iter();
        sections.try_for_each(|(section, keys)| write!(f, "[{section}]\n{keys}"))
    }
}

/// A file in the format of `x2gobroker-agentd.toml`, with one line for each key.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct AgentConfig(Entries<String>);

impl AgentConfig {
    /// Sets a key to a text, path, number, flag, list or map. Replaces its earlier value.
    pub fn set(mut self, key: &str, value: impl Serialize) -> Self {
        let value = toml::Value::try_from(value).expect("TOML has no such value");
        *self.0.entry(key) = value.to_string();
        self
    }

    /// Removes a key, so that it has its default.
    pub fn without(mut self, key: &str) -> Self {
        self.0.0.retain(|(name, _)| name != key);
        self
    }
}

impl fmt::Display for AgentConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Values by name, in the order of their insertion.
#[derive(Clone, Debug, Default)]
struct Entries<T>(Vec<(String, T)>);

impl<T: Default> Entries<T> {
    fn entry(&mut self, name: &str) -> &mut T {
        let found = self.0.iter().position(|(known, _)| known == name);
        let index = found.unwrap_or_else(|| {
            self.0.push((name.to_owned(), T::default()));
            self.0.len() - 1
        });
        &mut self.0[index].1
    }
}

impl fmt::Display for Entries<String> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut entries = self.0.iter();
        entries.try_for_each(|(key, value)| writeln!(f, "{key} = {value}"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::{AgentConfig, BrokerConfig};

    #[test]
    fn each_section_and_key_is_written_once_with_its_last_value() {
        let config = BrokerConfig::default()
            .set("global", "a", 1)
            .set("http", "a", "yes")
            .with(&[("global", "b", "x y"), ("global", "a", "2")]);
        assert_eq!(
            config.to_string(),
            "[global]\na = 2\nb = x y\n[http]\na = yes\n"
        );
    }

    #[test]
    fn agent_values_are_written_as_toml() {
        let config = AgentConfig::default()
            .set("path", "replaced")
            .set("removed", true)
            .set("labels", BTreeMap::from([("a b", "c")]))
            .set("seeds", ["b1:7465"])
            .set("path", Path::new("/a"))
            .without("removed");
        let expected = "path = \"/a\"\nlabels = { \"a b\" = \"c\" }\nseeds = [\"b1:7465\"]\n";
        assert_eq!(config.to_string(), expected);
    }
}
