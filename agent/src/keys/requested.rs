//! The list of key files that brokers have requested since the agent started. With it,
//! `x2gobroker-agentd --check` finds out whether sshd reads them. The agent's account can write the list, so
//! nothing from it may reach the settings of sshd.

use std::path::Path;

use proto::KeyFile;
use runtime::files::{self, FileError, PUBLIC};

/// Replaces the list. Blocks.
pub(super) fn store<'a>(
    state_directory: &Path,
    requested: impl Iterator<Item = &'a str>,
) -> Result<(), FileError> {
    let text: String = requested.map(|file| format!("{file}\n")).collect();
    files::write_file(&state_directory.join(NAME), text, PUBLIC)
}

/// Returns the list. Empty if there is none.
pub(crate) fn requested_files(state_directory: &Path) -> Vec<KeyFile> {
    let text = files::read_optional(&state_directory.join(NAME)).unwrap_or_default();
    text.lines()
        .filter_map(|line| KeyFile::parse(line).ok())
        .collect()
}

const NAME: &str = "key-files";
