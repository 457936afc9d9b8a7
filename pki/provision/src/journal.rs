//! The tasks that a run has begun, but not finished.
//!
//! Most facts can be read from the host itself. The journal has the others: that a service has not seen its new files yet,
//! or that it was never enabled, rather than disabled by the operator.

use std::collections::BTreeSet;
use std::fs;

use runtime::files::{FileError, PRIVATE, cannot, directory_of, make_directory, write_file};

use crate::host::Host;

/// The names of the tasks. Later versions read them, so they can't change.
#[derive(Clone, Debug, Default)]
pub struct Journal(BTreeSet<String>);

impl Journal {
    pub fn read(host: &Host) -> Result<Self, FileError> {
        Ok(Self(host.text(FILE)?.lines().map(str::to_owned).collect()))
    }

    pub fn is_unfinished(&self, task: &str) -> bool {
        self.0.contains(task)
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns whether the task is new.
    pub(crate) fn begin(host: &Host, task: &str) -> Result<bool, FileError> {
        let mut journal = Self::read(host)?;
        let is_new = journal.0.insert(task.to_owned());
        if is_new {
            journal.write(host)?;
        }
        Ok(is_new)
    }

    pub(crate) fn finish(host: &Host, task: &str) -> Result<(), FileError> {
        let mut journal = Self::read(host)?;
        if journal.0.remove(task) {
            journal.write(host)?;
        }
        Ok(())
    }

    /// A finished host has no journal.
    fn write(&self, host: &Host) -> Result<(), FileError> {
        let path = host.path(FILE);
        if self.0.is_empty() {
            fs::remove_file(&path).map_err(cannot("remove", &path))?;
            let _unless_used = fs::remove_dir(directory_of(&path));
            return Ok(());
        }
        make_directory(directory_of(&path))?;
        let text: String = self.tasks().flat_map(|task| [task, "\n"]).collect();
        write_file(&path, text, PRIVATE)
    }
}

/// Only root can enter it.
pub const STATE_DIRECTORY: &str = "/var/lib/x2gobroker-setup";
const FILE: &str = "/var/lib/x2gobroker-setup/unfinished";
