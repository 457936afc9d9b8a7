//! The tests that have passed in earlier runs, so that an interrupted run can continue.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::steps::root;

/// One file for each commit, with one line for each test. `deploy/release/once.sh` reads and writes them.
#[derive(Clone, Debug)]
pub(crate) struct Passed {
    record: PathBuf,
}

impl Passed {
    /// Opens the record of a commit.
    pub(crate) fn open(folder: &Path, commit: &str) -> Result<Self> {
        let record = folder.join(commit);
        fs::create_dir_all(folder)
            .and_then(|()| OpenOptions::new().create(true).append(true).open(&record))
            .with_context(|| format!("can't write {}", record.display()))?;
        Ok(Self { record })
    }

    /// Makes the next run start from the beginning.
    pub(crate) fn remove(self) -> Result<()> {
        fs::remove_file(&self.record)
            .with_context(|| format!("can't remove {}", self.record.display()))
    }

    /// Returns the command that runs a test program, unless the test has passed.
    pub(crate) fn runner(&self) -> [PathBuf; 4] {
        let script = root().join("deploy/release/once.sh");
        ["sh".into(), "-e".into(), script, self.record.clone()]
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::Passed;

    /// Returns the output of a test that prints its arguments, or `None` if it fails. It gets another value for
    /// `variable`, unless that is empty.
    fn run(passed: &Passed, script: &str, variable: &str) -> Option<String> {
        let [shell, arguments @ ..] = passed.runner();
        let mut test = Command::new(shell);
        test.args(arguments).args(["sh", "-c", script]);
        if !variable.is_empty() {
            test.env(variable, "other");
        }
        let done = test.output().unwrap();
        let printed = String::from_utf8(done.stdout).unwrap();
        done.status.success().then_some(printed)
    }

    #[test]
    fn only_a_test_that_has_passed_is_not_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let open = |commit| Passed::open(folder.path(), commit).unwrap();
        for _ in 0..2 {
            assert_eq!(run(&open("first"), "false", ""), None);
            assert_eq!(run(&open("first"), "kill -KILL $$", ""), None);
            assert_eq!(run(&open("first"), "echo --list", "").unwrap(), "--list\n");
        }
        assert_eq!(run(&open("first"), "echo ran", "").unwrap(), "ran\n");
        assert_eq!(run(&open("first"), "echo ran", "").unwrap(), "");
        assert_eq!(run(&open("first"), "echo ra", "").unwrap(), "ra\n");
        for variable in [
            "X2GOBROKER_SWAP_SYSTEMS",
            "X2GOBROKER_BIN_DIR",
            "CARGO_PKG_NAME",
        ] {
            assert_eq!(run(&open("first"), "echo ran", variable).unwrap(), "ran\n");
        }

        assert_eq!(run(&open("second"), "echo ran", "").unwrap(), "ran\n");
        open("first").remove().unwrap();
        assert_eq!(run(&open("first"), "echo ran", "").unwrap(), "ran\n");
    }
}
