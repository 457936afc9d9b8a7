//! The settings of sshd as root has saved them, for an agent that can't read all its files.
//!
//! The file has the output of `sshd -T`, and the lines that make settings depend on a condition.

use std::fs;
use std::path::Path;

use runtime::files::write_file;

use super::printed::{OWN_FILE, create_run_directory, print, value_of};
use super::written::Written;

/// Saves the settings. There is no file while sshd rejects them.
pub(super) async fn store() -> anyhow::Result<()> {
    create_run_directory();
    let Ok(mut text) = print(None, None).await else {
        let _or_missing = fs::remove_file(FILE);
        return Ok(());
    };
    let written = Written::read(Path::new(OWN_FILE)).all_text();
    let is_condition = |line: &&str| has_blocks(line) || value_of(line, "include").is_some();
    text.extend(
        written
            .lines()
            .filter(is_condition)
            .flat_map(|line| ["\n", line]),
    );
    // The unit has the agent's group.
    Ok(write_file(Path::new(FILE), text + "\n", 0o640)?)
}

pub(super) fn read() -> Option<String> {
    fs::read_to_string(FILE).ok()
}

/// Returns whether settings have a `Match` block.
pub(super) fn has_blocks(text: &str) -> bool {
    text.lines().any(|line| value_of(line, "match").is_some())
}

/// In the `RuntimeDirectory` of x2gobroker-sshd-settings.service.
const FILE: &str = "/run/x2gobroker-sshd-settings/settings";
