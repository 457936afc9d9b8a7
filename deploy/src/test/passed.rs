//! The record of passed long tests. A test does not run again while its [inputs](super::inputs) are unchanged.

#[cfg(test)]
mod tests;

use std::fs;
use std::hash::Hash;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::inputs::Sources;
use crate::cache::{MAX_AGE, age};
use crate::git;
use crate::steps::root;

/// The folders of `tests/once.sh`.
#[derive(Debug)]
pub(super) struct Passed {
    /// Has a file for each pass. Its name is a hash of the test, its inputs and its settings.
    record: PathBuf,
    /// Has a file in the place of each module with tests: the checksum of its inputs, and then their paths.
    run: TempDir,
}

impl Passed {
    /// Starts a run, which must not have built its tests yet. `context` is what they depend on besides the workspace.
    pub(super) fn open(record: &Path, workspace: &Path, context: &impl Hash) -> Result<Self> {
        let unwritable = || format!("can't write to {}", record.display());
        fs::create_dir_all(record).with_context(unwritable)?;
        remove_expired(record).with_context(unwritable)?;
        let run = tempfile::tempdir_in(record).with_context(unwritable)?;
        fs::write(run.path().join("start"), "").with_context(unwritable)?;

        // Outside a Git clone, no test has known inputs, so all run.
        let paths = git::working_files(workspace).unwrap_or_default();
        let sources = Sources::read(workspace, paths)?;
        for module in sources.modules() {
            let inputs = sources.inputs(module);
            let mut text = format!("{:016x}\n", sources.checksum(&inputs, &(module, context)));
            text.extend(
                inputs
                    .iter()
                    .map(|path| format!("{}/{path}\n", workspace.display())),
            );
            let file = run.path().join(module);
            fs::create_dir_all(file.with_file_name(""))
                .and_then(|()| fs::write(file, text))
                .with_context(unwritable)?;
        }
        let record = record.to_owned();
        Ok(Self { record, run })
    }

    /// Returns the command that runs a test program, unless the test has passed.
    pub(super) fn runner(&self) -> [PathBuf; 4] {
        let script = root().join("tests/once.sh");
        [
            "bash".into(),
            script,
            self.record.clone(),
            self.run.path().into(),
        ]
    }

    /// Returns how many tests this run has taken from the record, and how to repeat them.
    pub(super) fn left_out(&self) -> Option<String> {
        let names = fs::read_to_string(self.run.path().join("left-out")).ok()?;
        Some(format!(
            "{} tests that have passed with the same inputs: delete {}",
            names.lines().count(),
            self.record.display()
        ))
    }
}

/// Passes expire like the test systems, which then get Debian's updates. So do the folders of killed runs.
fn remove_expired(record: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(record)? {
        let path = entry?.path();
        if age(&path) >= MAX_AGE {
            fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path))?;
        }
    }
    Ok(())
}
