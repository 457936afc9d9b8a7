//! The step [`Step::Cleaner`].

use std::path::Path;
use std::sync::Mutex;

use proto::{Code, Step, StepResult};
use runtime::locked;
use runtime::procfs::{self, Process};
use tokio::task::spawn_blocking;

use crate::host::cleaner::is_cleaner;

/// Looks for the process of x2gocleansessions.
#[derive(Debug, Default)]
pub(super) struct Cleaner {
    /// The other processes are only searched while it is missing.
    process: Mutex<Option<Process>>,
}

impl Cleaner {
    /// Sessions start without the cleaner, so this step never fails.
    pub(super) async fn step(&self) -> StepResult {
        if !Path::new(PROGRAM).exists() || !procfs::shows_all() {
            return Step::Cleaner
                .unknown("x2gocleansessions is not installed, or its process is hidden");
        }
        let known = locked(&self.process).clone();
        let found = match known.filter(is_cleaner) {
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

fn search() -> Option<Process> {
    procfs::processes().ok()?.find(is_cleaner)
}

const PROGRAM: &str = "/usr/sbin/x2gocleansessions";
