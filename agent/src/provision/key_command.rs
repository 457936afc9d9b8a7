//! Gives a new server `keys = "command"`, which works with any home.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use nix::unistd::geteuid;
use provision::{Change, Host, NEW_AGENT_CONFIG, Plan};
use runtime::distribution::selinux_enforces;
use runtime::files::PUBLIC;

use super::sshd::{self, SshdFacts};
use crate::keys::sshd_settings::printed::HELPER;

pub(super) struct KeyCommandFacts {
    /// The agent's configuration, behind any link.
    config: PathBuf,
    text: String,
    mode: u32,
    /// sshd runs it only if root alone can write it.
    can_run_helper: bool,
}

impl KeyCommandFacts {
    pub(super) fn read(host: &Host, config: &Path) -> Result<Self> {
        let is_protected = |path: &Path| {
            host.path(path)
                .metadata()
                .is_ok_and(|found| found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0)
        };
        let is_confined = host.is_local() && selinux_enforces();
        let file = host.file(config)?;
        Ok(Self {
            text: host.text(config)?,
            mode: file.as_ref().map_or(PUBLIC, |file| file.mode),
            config: file.map_or_else(|| config.to_owned(), |file| file.target),
            can_run_helper: !is_confined && Path::new(HELPER).ancestors().all(is_protected),
        })
    }
}

/// Returns None if the operator has chosen, or if sshd would not ask the agent.
pub(super) fn plan(facts: &KeyCommandFacts, sshd: &SshdFacts) -> Option<Plan> {
    let text = with_command(&facts.text).filter(|_| facts.can_run_helper)?;
    let report = format!(
        "Set {LINE} in {}, so that temporary keys stay outside the homes\n",
        facts.config.display()
    );
    sshd::plan_switch_to_command(
        sshd,
        Change::write(&facts.config, text, facts.mode),
        &report,
    )
}

pub(super) fn undo(facts: &KeyCommandFacts) -> Option<Change> {
    let text = without_command(&facts.text);
    (text != facts.text).then(|| Change::write(&facts.config, text, facts.mode))
}

/// Puts the line first, where it is in no table. None if the configuration has this key.
fn with_command(config: &str) -> Option<String> {
    let mark = if config.starts_with(NEW_AGENT_CONFIG) {
        ""
    } else {
        MARK
    };
    let text = format!("{LINE}{mark}\n{}", config.trim_start_matches('\u{feff}'));
    text.parse::<toml::Table>().is_ok().then_some(text)
}

/// The line is ours if it has the mark, or stands above the heading of a file that a join has created.
fn without_command(config: &str) -> String {
    let mut lines = config.split_inclusive('\n').peekable();
    let mut kept = String::new();
    while let Some(line) = lines.next() {
        match line.trim_end().strip_prefix(LINE) {
            Some(MARK) => {}
            Some("") if lines.peek() == Some(&NEW_AGENT_CONFIG) => {}
            _ => kept += line,
        }
    }
    kept
}

const LINE: &str = r#"keys = "command""#;
const MARK: &str = " # Set by x2gobroker-join";

#[cfg(test)]
mod tests {
    use super::{LINE, MARK, NEW_AGENT_CONFIG, with_command, without_command};

    #[test]
    fn choice_of_the_operator_stays() {
        assert_eq!(with_command("\"keys\" = 'files'\n"), None);
        assert_eq!(
            with_command("\u{feff}#keys = 'off'\n[labels]\nkeys = 'a'").unwrap(),
            format!("{LINE}{MARK}\n#keys = 'off'\n[labels]\nkeys = 'a'")
        );
        for config in [NEW_AGENT_CONFIG, "max_sessions = 3\n"] {
            assert_eq!(without_command(&with_command(config).unwrap()), config);
            let chosen = format!("{config}{LINE}\n");
            assert_eq!(without_command(&chosen), chosen);
        }
    }
}
