//! The step [`Step::Cleaner`].

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use proto::{Code, Step, StepResult};
use runtime::locked;
use tokio::task::spawn_blocking;

use crate::host::cleaner::is_cleaner;

/// Looks for the process of x2gocleansessions.
#[derive(Debug, Default)]
pub(super) struct Cleaner {
    /// Its folder in `/proc`. So the other processes are only searched while it is missing.
    process: Mutex<Option<PathBuf>>,
}

impl Cleaner {
    /// Sessions start without the cleaner, so this step never fails.
    pub(super) async fn step(&self) -> StepResult {
        if !Path::new(PROGRAM).exists() || !Path::new("/proc/1").exists() {
            return Step::Cleaner
                .unknown("x2gocleansessions is not installed, or its process is hidden");
        }
        let known = locked(&self.process).clone();
        let found = match known.filter(|process| is_cleaner(process)) {
            Some(known) => Some(known),
            None => spawn_blocking(search).await.unwrap_or_default(),
        };
        locked(&self.process).clone_from(&found);
        match found {
            Some(_) => Step::Cleaner.passed("x2gocleansessions runs"),
            None => Step::Cleaner.warning(
                Code::CleanerStopped,
                "x2gocleansessions does not run, so sessions that end or lose their client stay listed as running",
            ),
        }
    }
}

fn search() -> Option<PathBuf> {
    let processes = fs::read_dir("/proc").ok()?.flatten();
    processes
        .map(|entry| entry.path())
        .find(|process| is_cleaner(process))
}

const PROGRAM: &str = "/usr/sbin/x2gocleansessions";
