//! The settings of sshd, parsed from the output of `sshd -T`.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// Keywords with their values, in the order of sshd. Cheap to clone.
///
/// Keywords match in any case: OpenSSH 10.5 prints `HostKey`, and earlier versions print `hostkey`.
#[derive(Clone, Debug, Default)]
pub struct SshdSettings(Arc<[(String, String)]>);

impl SshdSettings {
    /// Also accepts the lines of a configuration file, but does not interpret `Match` and `Include`.
    pub fn parse(text: &str) -> Self {
        let entries = text.lines().filter_map(split_line);
        let entries = entries.map(|(keyword, value)| (keyword.to_owned(), value.to_owned()));
        Self(entries.collect())
    }

    /// Returns the first value, which is the one that sshd uses.
    pub fn value(&self, keyword: &str) -> Option<&str> {
        self.values(keyword).next()
    }

    /// sshd prints a line for each entry of some lists, such as `AllowGroups`.
    pub fn values(&self, keyword: &str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(found, _)| found.eq_ignore_ascii_case(keyword))
            .map(|(_, value)| value.as_str())
    }

    pub fn is_on(&self, keyword: &str) -> bool {
        self.value(keyword) == Some("yes")
    }

    /// Returns the paths of the host keys. sshd also lists files that do not exist.
    pub fn host_keys(&self) -> impl Iterator<Item = &str> {
        self.values("HostKey")
    }

    pub fn has_host_certificate(&self) -> bool {
        self.value("HostCertificate").is_some()
    }

    /// Omits addresses in a routing domain, and those with the name of an interface.
    pub fn listen_addresses(&self) -> Vec<SocketAddr> {
        self.values("ListenAddress").flat_map(str::parse).collect()
    }

    /// Returns the ports of all addresses on which sshd listens.
    pub fn ports(&self) -> BTreeSet<u16> {
        let port = |address: &str| address.split(' ').next()?.rsplit_once(':')?.1.parse().ok();
        self.values("ListenAddress").filter_map(port).collect()
    }

    /// Returns the number of connections without a login from which sshd drops further ones.
    pub fn max_startups(&self) -> Option<usize> {
        self.values("MaxStartups")
            .chain(self.values("PerSourceMaxStartups"))
            .filter_map(|value| value.split(':').next()?.parse().ok())
            .min()
    }

    pub fn names_groups(&self) -> bool {
        self.value("AllowGroups").is_some() || self.value("DenyGroups").is_some()
    }

    /// Returns the keyword that excludes a user from every address.
    pub fn refusal(&self, user: &str, groups: &[String]) -> Option<&'static str> {
        let has_group = |pattern: &str| groups.iter().any(|group| matches(pattern, group));
        // The part after the last @ is for the address of the client.
        let may_be_user =
            |pattern: &str| matches(pattern.rsplit_once('@').map_or(pattern, |it| it.0), user);
        let is_user = |pattern: &str| !pattern.contains('@') && matches(pattern, user);
        let denies = |keyword, is_meant: &dyn Fn(&str) -> bool| {
            self.values(keyword).any(is_meant).then_some(keyword)
        };
        let omits = |keyword, is_meant: &dyn Fn(&str) -> bool| {
            let mut patterns = self.values(keyword).peekable();
            (patterns.peek().is_some() && !patterns.any(is_meant)).then_some(keyword)
        };
        denies("DenyUsers", &is_user)
            .or_else(|| omits("AllowUsers", &may_be_user))
            .or_else(|| denies("DenyGroups", &has_group))
            .or_else(|| omits("AllowGroups", &has_group))
    }
}

/// The format of `sshd -T`.
impl fmt::Display for SshdSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(keyword, value)| writeln!(formatter, "{keyword} {value}"))
    }
}

/// Returns the value in a line of a configuration file, if the line has this keyword.
pub fn value_of<'a>(line: &'a str, keyword: &str) -> Option<&'a str> {
    let (found, value) = split_line(line)?;
    found.eq_ignore_ascii_case(keyword).then_some(value)
}

/// Matches a pattern with `*` and `?`, byte by byte as sshd does.
fn matches(pattern: &str, name: &str) -> bool {
    // For each length: whether the pattern so far matches that many bytes of the name.
    let mut matched: Vec<bool> = (0..=name.len()).map(|length| length == 0).collect();
    for wanted in pattern.bytes() {
        matched = if wanted == b'*' {
            let first = matched.iter().position(|it| *it);
            (0..=name.len())
                .map(|length| first.is_some_and(|first| length >= first))
                .collect()
        } else {
            let longer = matched.iter().zip(name.bytes());
            let longer = longer.map(|(before, byte)| *before && (wanted == b'?' || wanted == byte));
            std::iter::once(false).chain(longer).collect()
        };
    }
    matched.last() == Some(&true)
}

fn split_line(line: &str) -> Option<(&str, &str)> {
    // sshd also skips an equals sign before the keyword.
    let line = line.trim_start_matches(|c: char| c.is_whitespace() || c == '=');
    let (keyword, value) = line.split_once(SEPARATORS)?;
    Some((keyword, value.trim_start_matches(SEPARATORS)))
}

const SEPARATORS: [char; 3] = [' ', '\t', '='];

#[cfg(test)]
mod tests {
    use super::{SshdSettings, value_of};

    const SYSTEMS: [&str; 3] = ["debian-12", "debian-13", "debian-testing"];

    fn recorded(system: &str, kind: &str) -> SshdSettings {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/sshd");
        let printed = std::fs::read_to_string(format!("{folder}/{system}-{kind}.txt")).unwrap();
        let settings = SshdSettings::parse(&printed);
        assert_eq!(settings.to_string(), printed, "{system}");
        settings
    }

    #[test]
    fn defaults_of_each_system_are_understood() {
        for system in SYSTEMS {
            let settings = recorded(system, "default");
            let mut types = vec!["rsa", "ecdsa", "ed25519"];
            types.extend((system == "debian-testing").then_some("mldsa44_ed25519"));
            let files = types
                .iter()
                .map(|name| format!("/etc/ssh/ssh_host_{name}_key"));
            assert_eq!(
                Vec::from_iter(settings.host_keys()),
                Vec::from_iter(files),
                "{system}"
            );
            assert!(!settings.has_host_certificate(), "{system}");
            assert_eq!(settings.ports(), [22].into(), "{system}");
            assert_eq!(settings.max_startups(), Some(10), "{system}");
            for keyword in [
                "UsePAM",
                "PasswordAuthentication",
                "PubkeyAuthentication",
                "StrictModes",
            ] {
                assert!(settings.is_on(keyword), "{system}: {keyword}");
            }
            let exempt = (system != "debian-12").then_some("none");
            assert_eq!(
                settings.value("PerSourcePenaltyExemptList"),
                exempt,
                "{system}"
            );
        }
    }

    #[test]
    fn settings_of_a_site_are_the_same_on_each_system() {
        for system in SYSTEMS {
            let settings = recorded(system, "site");
            let keys = ["/etc/ssh/site_ed25519_key", "/etc/ssh/missing_key"];
            assert_eq!(Vec::from_iter(settings.host_keys()), keys, "{system}");
            assert!(settings.has_host_certificate(), "{system}");
            let addresses =
                ["192.0.2.1:2222", "[2001:db8::1]:22"].map(|text| text.parse().unwrap());
            assert_eq!(settings.listen_addresses(), addresses, "{system}");
            assert_eq!(settings.ports(), [22, 2222].into(), "{system}");
            assert_eq!(settings.max_startups(), Some(20), "{system}");
            assert!(!settings.is_on("PasswordAuthentication"), "{system}");
            for (keyword, expected) in [
                ("AllowGroups", &["admins", "domain users"][..]),
                ("DenyGroups", &[]),
                ("KbdInteractiveAuthentication", &["yes"]),
                ("AuthenticationMethods", &["publickey,keyboard-interactive"]),
                (
                    "AuthorizedKeysFile",
                    &[".ssh/authorized_keys /etc/ssh/keys/%u"],
                ),
                (
                    "AuthorizedKeysCommand",
                    &["/usr/bin/sss_ssh_authorizedkeys %u"],
                ),
                ("AuthorizedKeysCommandUser", &["nobody"]),
            ] {
                assert_eq!(
                    Vec::from_iter(settings.values(keyword)),
                    expected,
                    "{system}"
                );
            }
        }
    }

    #[test]
    fn user_is_refused_only_if_sshd_would_refuse_every_address() {
        let groups = ["users".to_owned(), "domain users@corp.example".to_owned()];
        for (printed, expected) in [
            ("port 22", None),
            ("allowgroups admins", Some("AllowGroups")),
            ("allowgroups admins\nallowgroups domain users@*", None),
            ("allowgroups Users", Some("AllowGroups")),
            ("allowgroups users\ndenygroups *@corp.*", Some("DenyGroups")),
            ("allowusers a?n@10.*", None),
            ("allowusers an\nallowusers *x", Some("AllowUsers")),
            ("denyusers ann@10.*", None),
            ("allowusers ann\ndenyusers *", Some("DenyUsers")),
        ] {
            assert_eq!(
                SshdSettings::parse(printed).refusal("ann", &groups),
                expected,
                "{printed}"
            );
        }
    }

    #[test]
    fn line_of_a_file_can_have_any_spelling() {
        for (line, expected) in [
            ("HostKey /a", Some("/a")),
            ("\thostkey\t/a", Some("/a")),
            ("HOSTKEY = /a", Some("/a")),
            (" =HostKey /a", Some("/a")),
            ("#HostKey /a", None),
            ("HostKeyAgent /a", None),
            ("HostKey", None),
        ] {
            assert_eq!(value_of(line, "HostKey"), expected, "{line}");
        }
    }
}
