//! What `x2gobroker-setup` remembers between its runs.

use std::collections::BTreeSet;
use std::path::PathBuf;

use runtime::files::{FileError, PRIVATE, make_directory, read_optional, write_file};

/// A directory that only root can enter.
#[derive(Debug)]
pub(super) struct SetupState(pub(super) PathBuf);

impl SetupState {
    pub(super) fn system() -> Self {
        Self("/var/lib/x2gobroker-setup".into())
    }

    /// Returns the value of the last `--address`.
    pub(super) fn address(&self) -> Result<Option<String>, FileError> {
        Ok(self.read(ADDRESS)?.pop_first())
    }

    pub(super) fn set_address(&self, address: &str) -> Result<(), FileError> {
        self.write(ADDRESS, &[address.to_owned()].into())
    }

    /// Returns whether a step was begun, but not finished. This tells a service that was never enabled from one that
    /// the operator has disabled.
    pub(super) fn is_unfinished(&self, step: &str) -> Result<bool, FileError> {
        Ok(self.read(UNFINISHED)?.contains(step))
    }

    pub(super) fn begin(&self, step: &str) -> Result<(), FileError> {
        let mut steps = self.read(UNFINISHED)?;
        steps.insert(step.to_owned());
        self.write(UNFINISHED, &steps)
    }

    pub(super) fn finish(&self, step: &str) -> Result<(), FileError> {
        let mut steps = self.read(UNFINISHED)?;
        if steps.remove(step) {
            self.write(UNFINISHED, &steps)?;
        }
        Ok(())
    }

    /// Returns the directory for the files that the last `--from` has replaced.
    pub(super) fn previous_files(&self) -> PathBuf {
        self.0.join("previous")
    }

    fn read(&self, name: &str) -> Result<BTreeSet<String>, FileError> {
        let text = read_optional(&self.0.join(name))?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    fn write(&self, name: &str, lines: &BTreeSet<String>) -> Result<(), FileError> {
        make_directory(&self.0)?;
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        write_file(&self.0.join(name), text, PRIVATE)
    }
}

const ADDRESS: &str = "address";
const UNFINISHED: &str = "unfinished";
