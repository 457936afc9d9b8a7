//! Runs the steps continuously, and publishes whether a login would work.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use proto::{Code, Problem, Step, StepResult, Username};
use runtime::{Board, locked};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Steps;
use super::limit::STEP_TIMEOUT;
use crate::inventory::Inventory;

struct Watch {
    steps: Steps,
    inventory: Inventory,
    board: Board,
    /// The last results of the steps about programs, and of those about folders.
    found: Mutex<(Vec<StepResult>, Vec<StepResult>)>,
}

impl Steps {
    /// Runs until `stop`.
    pub(crate) async fn watch(self, inventory: Inventory, board: Board, stop: CancellationToken) {
        if !self.are_needed() {
            return stop.cancelled().await;
        }
        let watch = Watch {
            steps: self,
            inventory,
            board,
            found: Mutex::default(),
        };
        // Each has its own pace, and one that hangs does not delay the others.
        let all = async {
            tokio::join!(
                watch.programs(),
                watch.folders(),
                watch.homes(),
                watch.users()
            )
        };
        let _stopped = stop.run_until_cancelled(Box::pin(all)).await;
    }
}

impl Watch {
    async fn programs(&self) {
        let mut before = Vec::new();
        loop {
            self.steps.prepare().await;
            let found = self.steps.of_programs().await;
            // A service that is restarted fails only once.
            let was_found = |now: &&StepResult| {
                let is_same = |before: &StepResult| before.outcome == now.outcome;
                before.iter().any(is_same)
            };
            locked(&self.found).0 = found.iter().filter(was_found).cloned().collect();
            before = found;
            self.publish();
            sleep(PAUSE).await;
        }
    }

    async fn folders(&self) {
        let mut logins = self.steps.logins();
        loop {
            let found = self.steps.of_folders().await;
            locked(&self.found).1 = found;
            self.publish();
            // After a login, so that the next user does not meet the same fault.
            sleep(MIN_FOLDERS_PAUSE).await;
            let _or_due = timeout(FOLDERS_PAUSE - MIN_FOLDERS_PAUSE, logins.changed()).await;
        }
    }

    /// Looks at the home of each user who is about to start a session. With a full home, X2Go Client is back within seconds
    /// for its list of profiles, which should then name the cause.
    async fn homes(&self) {
        if self.steps.0.skipped.contains(&Step::Home) {
            return;
        }
        let mut snapshots = self.inventory.snapshots();
        let mut before = BTreeSet::new();
        while snapshots.changed().await.is_ok() {
            let reserved = snapshots.borrow_and_update().reserved.clone();
            for user in reserved.difference(&before) {
                if self.inventory.snapshot().reserved.contains(user)
                    && self.steps.has_unwritable_home(user).await
                {
                    self.examine(user, true).await;
                }
            }
            before = reserved;
        }
    }

    /// Looks for the cause when users get no session, and checks again those who have one.
    async fn users(&self) {
        let mut reserved_before = BTreeSet::new();
        let mut examined = BTreeSet::new();
        let mut next_repetition = Instant::now();
        loop {
            sleep(PAUSE).await;
            let snapshot = self.inventory.snapshot();
            let failed = snapshot.starts.failed.iter().map(|start| &start.user);
            let waiting: BTreeSet<&Username> = snapshot
                .reserved
                .intersection(&reserved_before)
                .chain(failed)
                .collect();
            examined.retain(|user| waiting.contains(user));
            let new = waiting.into_iter().filter(|user| !examined.contains(*user));
            let mut due: Vec<_> = new
                .take(MAX_EXAMINED)
                .map(|user| (user.clone(), true))
                .collect();
            examined.extend(due.iter().map(|(user, _)| user.clone()));
            reserved_before = snapshot.reserved.clone();
            if Instant::now() >= next_repetition {
                next_repetition = Instant::now() + USERS_PAUSE;
                due.extend(locked(&self.steps.0.stopped).recent());
            }
            for (user, needs_all) in due {
                self.examine(&user, needs_all).await;
            }
        }
    }

    async fn examine(&self, user: &Username, needs_all: bool) {
        let steps = &self.steps;
        let results = if needs_all {
            steps.of_user(user).await
        } else if let Ok((_, results)) = timeout(STEP_TIMEOUT, steps.quickly_of_user(user)).await {
            results
        } else {
            return;
        };
        let results = steps.unless_skipped(results);
        if results
            .iter()
            .any(|result| result.has_failed() || result.has_code(&Code::KeysInHome))
        {
            self.inventory.excuse(user);
        }
        locked(&steps.0.stopped).examined(user, &results);
        self.inventory.set_obstacles(steps.obstacles());
    }

    fn publish(&self) {
        let mut problems: Vec<Problem> = {
            let (of_programs, of_folders) = &*locked(&self.found);
            of_programs
                .iter()
                .chain(of_folders)
                .filter_map(StepResult::problem)
                .collect()
        };
        let would_fail = problems.iter().any(Problem::is_error);
        let of_users = locked(&self.steps.0.stopped).problems(&problems);
        problems.extend(of_users);
        // First the cause, so that operators never see the state without it.
        self.board.report("steps of a login", problems);
        self.inventory.set_logins_would_fail(would_fail);
        self.inventory.set_obstacles(self.steps.obstacles());
    }
}

/// The steps about programs take less than a millisecond.
const PAUSE: Duration = Duration::from_secs(5);
/// Each look at the folders starts a unit of systemd.
const FOLDERS_PAUSE: Duration = Duration::from_secs(15);
const MIN_FOLDERS_PAUSE: Duration = Duration::from_secs(2);
const USERS_PAUSE: Duration = Duration::from_secs(30);
/// In each round. A class that logs in has many users who wait.
const MAX_EXAMINED: usize = 2;
