//! Lines of authorized_keys that let a broker run the legacy agent (x2gobroker 0.0.4.3), and nothing else.
//!
//! `/pubkeys` shows these lines, and `x2gobroker-pubkeyauthorizer` installs them. The tool takes
//! only the key from the downloaded line and generates the options itself. So a forged answer can't
//! grant more than the right to run the agent.

use std::fmt;

use proto::{PublicKey, PublicKeyError};

/// A broker's public key that may run the agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentKey {
    kind: String,
    data: String,
    owner: String,
}

/// Why a line was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AgentKeyError {
    /// The line does not restrict the key to the agent.
    #[error("it does not begin with command=\"{AGENT_COMMAND}\"")]
    Command,
    /// The key is malformed, or has options that are not restrictions.
    #[error(transparent)]
    Key(#[from] PublicKeyError),
}

/// An authorized_keys file to which [`merge`] has added keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// The new content; `None` if the file needs no change.
    pub content: Option<Vec<u8>>,
    /// Keys that were added.
    pub added: Vec<AgentKey>,
    /// Keys that the file already contained, with any options.
    pub present: Vec<AgentKey>,
    /// Keys in `present` without a forced command: they can run any program.
    pub unrestricted: Vec<AgentKey>,
}

/// Path of the agent on every X2Go server.
pub const AGENT_COMMAND: &str = "/usr/lib/x2go/x2gobroker-agent";

/// Formats a line that restricts a key to one command. `owner` becomes its comment.
pub fn line(command: &str, kind: &str, data: &str, owner: &str) -> String {
    format!("command=\"{command}\",{RESTRICTIONS} {kind} {data} {owner}")
}

impl AgentKey {
    /// Parses a line in the format of `/pubkeys`.
    pub fn parse(text: &str) -> Result<Self, AgentKeyError> {
        let (command, rest) = text
            .trim()
            .strip_prefix("command=\"")
            .and_then(|rest| rest.split_once('"'))
            .ok_or(AgentKeyError::Command)?;
        if command != AGENT_COMMAND {
            return Err(AgentKeyError::Command);
        }
        let rest = rest.trim_prefix(',');
        let key = PublicKey::parse(rest)?;
        // The words are: options (optional), type, data. The comment is already removed.
        let mut words = key.as_str().rsplit(' ');
        let data = words.next().ok_or(PublicKeyError::Data)?;
        let kind = words.next().ok_or(PublicKeyError::Data)?;
        Ok(Self {
            kind: kind.to_owned(),
            data: data.to_owned(),
            owner: owner(rest, data).to_owned(),
        })
    }

    /// Whether a line of authorized_keys contains this key, with any options.
    fn is_in(&self, line: &[u8]) -> bool {
        let mut words = line.split(u8::is_ascii_whitespace);
        !line.starts_with(b"#") && words.any(|word| word == self.data.as_bytes())
    }
}

impl fmt::Display for AgentKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&line(AGENT_COMMAND, &self.kind, &self.data, &self.owner))
    }
}

/// Adds missing keys to the content of an authorized_keys file. Existing bytes stay unchanged.
pub fn merge(content: &[u8], keys: Vec<AgentKey>) -> Merged {
    let mut new = content.to_vec();
    let mut added = Vec::new();
    let mut present = Vec::new();
    let mut unrestricted = Vec::new();
    for key in keys {
        let mut lines = new.split(|byte| *byte == b'\n');
        // sshd uses the first line that contains the key.
        if let Some(line) = lines.find(|line| key.is_in(line)) {
            if !has_command(line) {
                unrestricted.push(key.clone());
            }
            present.push(key);
            continue;
        }
        let is_at_line_start = new.is_empty() || new.ends_with(b"\n");
        if !is_at_line_start {
            new.push(b'\n');
        }
        new.extend_from_slice(format!("{key}\n").as_bytes());
        added.push(key);
    }
    Merged {
        content: if added.is_empty() { None } else { Some(new) },
        added,
        present,
        unrestricted,
    }
}

/// Whether a line has a forced command.
fn has_command(line: &[u8]) -> bool {
    let text = String::from_utf8_lossy(line).to_ascii_lowercase();
    text.trim_start().starts_with("command=\"") || text.contains(",command=\"")
}

/// Returns the first word of the key's comment if it contains only safe characters, otherwise `x2gobroker`.
fn owner<'a>(text: &'a str, data: &str) -> &'a str {
    let mut words = text.split(' ').skip_while(|word| *word != data).skip(1);
    let is_good = |word: &&str| {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "@._-".contains(c);
        !word.is_empty() && word.len() <= MAX_OWNER_BYTES && word.chars().all(allowed)
    };
    words.next().filter(is_good).unwrap_or("x2gobroker")
}

/// The restrictions that x2gobroker 0.0.4.3 uses.
const RESTRICTIONS: &str = "no-port-forwarding,no-X11-forwarding,no-agent-forwarding,no-pty";

/// Maximum lengths of user name and host name.
const MAX_OWNER_BYTES: usize = 64 + 1 + 255;

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, proptest};

    use super::{AgentKey, AgentKeyError, line, merge};

    const ED25519: &str = "AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
    const OPTIONS: &str = "command=\"/usr/lib/x2go/x2gobroker-agent\",no-port-forwarding,\
                       no-X11-forwarding,no-agent-forwarding,no-pty";

    fn key() -> AgentKey {
        AgentKey::parse(&format!(
            "{OPTIONS} ssh-ed25519 {ED25519} x2gobroker@broker"
        ))
        .unwrap()
    }

    #[test]
    fn only_the_key_is_taken_from_the_answer() {
        let ours = format!("{OPTIONS} ssh-ed25519 {ED25519} x2gobroker@broker");
        let agent = "command=\"/usr/lib/x2go/x2gobroker-agent\"";
        for offered in [
            ours.clone(),
            format!("{agent} ssh-ed25519 {ED25519} x2gobroker@broker"),
            format!("{agent},no-pty ssh-ed25519 {ED25519} x2gobroker@broker"),
            format!("{agent},restrict ssh-ed25519 {ED25519} x2gobroker@broker and more\r"),
        ] {
            let key = AgentKey::parse(&offered);
            assert_eq!(
                key.map(|key| key.to_string()),
                Ok(ours.clone()),
                "{offered}"
            );
        }
        let key = AgentKey::parse(&format!("{OPTIONS} ssh-ed25519 {ED25519} a;b")).unwrap();
        assert!(key.to_string().ends_with(" x2gobroker"), "{key}");
    }

    #[test]
    fn lines_that_allow_more_than_the_agent_are_rejected() {
        let agent = "command=\"/usr/lib/x2go/x2gobroker-agent\"";
        for offered in [
            format!("ssh-ed25519 {ED25519} me@here"),
            format!("no-pty ssh-ed25519 {ED25519}"),
            format!("command=\"/bin/sh\" ssh-ed25519 {ED25519}"),
            format!("command=\"/usr/lib/x2go/x2gobroker-agent; id\" ssh-ed25519 {ED25519}"),
            "<html>".to_owned(),
            String::new(),
        ] {
            let refused = AgentKey::parse(&offered);
            assert_eq!(refused, Err(AgentKeyError::Command), "{offered}");
        }
        for offered in [
            format!("{agent},pty ssh-ed25519 {ED25519}"),
            format!("{agent},command=\"/bin/sh\" ssh-ed25519 {ED25519}"),
            format!("{agent} ssh-dss {ED25519}"),
            format!("{agent} ssh-rsa {ED25519}"),
            format!("{agent} ssh-ed25519 {ED25519}\u{b}ssh-ed25519"),
            agent.to_owned(),
        ] {
            let refused = AgentKey::parse(&offered);
            assert!(matches!(refused, Err(AgentKeyError::Key(_))), "{offered}");
        }
    }

    #[test]
    fn existing_keys_without_forced_command_are_reported() {
        let ours = key().to_string();
        let plain = format!("ssh-ed25519 {ED25519} me");
        for (content, n_unrestricted) in [
            (ours.clone(), 0),
            (format!("restrict,Command=\"/bin/true\" {plain}"), 0),
            (plain.clone(), 1),
            (format!("no-pty {plain}"), 1),
            // sshd uses the first line.
            (format!("{plain}\n{ours}\n"), 1),
            (format!("{ours}\n{plain}\n"), 0),
            (format!("# {plain}\n"), 0),
        ] {
            let merged = merge(content.as_bytes(), vec![key()]);
            assert_eq!(merged.unrestricted.len(), n_unrestricted, "{content}");
        }
    }

    #[test]
    fn merge_adds_each_key_once_and_keeps_other_lines() {
        let ours = key().to_string();
        let cases: &[(&str, Option<String>)] = &[
            ("", Some(format!("{ours}\n"))),
            ("other\n", Some(format!("other\n{ours}\n"))),
            ("no end", Some(format!("no end\n{ours}\n"))),
            (&format!("{ours}\n"), None),
            // With a restriction that the administrator has added.
            (&format!("from=\"10.0.0.1\",{ours}\n"), None),
            (&format!("# {ours}\n"), Some(format!("# {ours}\n{ours}\n"))),
        ];
        for (before, after) in cases {
            let merged = merge(before.as_bytes(), vec![key()]);
            let content = merged
                .content
                .map(|bytes| String::from_utf8(bytes).unwrap());
            assert_eq!(&content, after, "{before:?}");
            assert_eq!(merged.added.len() + merged.present.len(), 1);
        }
        let twice = merge(b"", vec![key(), key()]);
        assert_eq!(twice.content, Some(format!("{ours}\n").into_bytes()));
    }

    proptest! {
        #[test]
        fn formatted_keys_are_single_lines(text in any::<String>()) {
            for text in [text.clone(), format!("{OPTIONS} ssh-ed25519 {ED25519} {text}")] {
                if let Ok(key) = AgentKey::parse(&text) {
                    let written = key.to_string();
                    prop_assert!(!written.contains(char::is_control), "{:?}", written);
                    let start = line("/usr/lib/x2go/x2gobroker-agent", "ssh-ed25519", ED25519, "");
                    prop_assert!(written.starts_with(&start), "{:?}", written);
                }
            }
        }
    }
}
