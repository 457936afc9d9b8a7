//! Passes each notice to `notice_program`, which can send mail.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{bail, ensure};
use nix::unistd::geteuid;
use proto::notice::{Cause, Notice};
use proto::{Code, NodeId, Problem};
use runtime::Board;
use runtime::program::{isolated, run_isolated};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::text_of;
use crate::inventory::Inventory;

/// The task that runs the program, for one notice at a time.
#[derive(Debug)]
pub struct NoticeProgram {
    /// Without a program, notices are skipped, so that one that is configured later gets no old ones.
    pub(crate) path: Option<PathBuf>,
    pub(crate) node: NodeId,
    pub(crate) inventory: Inventory,
    pub(crate) board: Board,
    /// The ID of the last notice that was handled.
    pub(crate) passed_on: watch::Sender<u64>,
}

/// The notices that still apply and were not passed on, by their IDs.
type Failed = BTreeMap<u64, Failure>;

#[derive(Debug)]
struct Failure {
    error: String,
    /// It doubles with each try, so the 30 days of the longest-lived notice allow about 20 tries.
    pause: Duration,
    next_try: Instant,
}

impl NoticeProgram {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut snapshots = self.inventory.snapshots();
        let mut failed = Failed::new();
        let passing = async {
            loop {
                self.pass_on_new(&mut failed).await;
                self.retry_one(&mut failed).await;
                let next_try = failed.values().map(|failure| failure.next_try).min();
                let changed = match next_try {
                    Some(time) => timeout_at(time, snapshots.changed())
                        .await
                        .unwrap_or(Ok(())),
                    None => snapshots.changed().await,
                };
                if changed.is_err() {
                    return;
                }
            }
        };
        stop.run_until_cancelled(passing).await;
    }

    async fn pass_on_new(&self, failed: &mut Failed) {
        // A user with several sessions gets each text once.
        let mut told = BTreeSet::new();
        while let Some(notice) = self.next() {
            let is_routine = matches!(notice.cause, Cause::User | Cause::TakeOver | Cause::Idle);
            if !is_routine
                && told.insert((
                    notice.user.clone(),
                    text_of(&notice, &self.node).to_string(),
                ))
            {
                self.pass_on(&notice, failed).await;
            }
            self.passed_on.send_replace(notice.id);
        }
    }

    /// Only one, so that a program that hangs does not hold up new notices for long.
    async fn retry_one(&self, failed: &mut Failed) {
        let snapshot = self.inventory.snapshot();
        let n_before = failed.len();
        failed.retain(|id, _| snapshot.notices.contains_key(id));
        if failed.len() < n_before {
            self.report(failed);
        }
        let first = failed.iter().min_by_key(|(_, failure)| failure.next_try);
        let due = first.filter(|(_, failure)| failure.next_try <= Instant::now());
        if let Some(notice) = due.and_then(|(id, _)| snapshot.notices.get(id)) {
            self.pass_on(notice, failed).await;
        }
    }

    async fn pass_on(&self, notice: &Notice, failed: &mut Failed) {
        let Some(path) = &self.path else { return };
        let earlier = failed.remove(&notice.id);
        if let Err(error) = self
            .call(path, notice, &text_of(notice, &self.node).to_string())
            .await
        {
            let error = format!("{error:#}");
            tracing::warn!(user = %notice.user, error, "notice_program has failed");
            let pause = earlier.map_or(FIRST_PAUSE, |failure| failure.pause * 2);
            let next_try = Instant::now() + pause;
            failed.insert(
                notice.id,
                Failure {
                    error,
                    pause,
                    next_try,
                },
            );
        }
        self.report(failed);
    }

    fn report(&self, failed: &Failed) {
        let problem = failed.values().last().zip(self.path.as_ref()).map(|(Failure { error, .. }, path)| {
            let text = format!("notice_program has failed, so users may not hear of the end of their sessions: {error}");
            Problem::new(Code::NoticeProgramFails, text).in_file(path)
        });
        self.board.report("notice program", Vec::from_iter(problem));
    }

    fn next(&self) -> Option<Notice> {
        let first = self.passed_on.borrow().saturating_add(1);
        let snapshot = self.inventory.snapshot();
        snapshot
            .notices
            .range(first..)
            .next()
            .map(|(_, notice)| notice.clone())
    }

    async fn call(&self, path: &Path, notice: &Notice, text: &str) -> anyhow::Result<()> {
        // It runs with the account that may use the setuid program.
        if let Some(part) = runtime::untrusted_part(path, &[0, geteuid().as_raw()])? {
            bail!("users other than root can change {}", part.display());
        }
        let profile = notice.profile.as_ref();
        let mut command = isolated(path.canonicalize()?);
        command.envs([
            ("X2GO_USER", notice.user.as_str()),
            ("X2GO_SERVER", self.node.as_str()),
            ("X2GO_SESSION", notice.session.as_str()),
            ("X2GO_PROFILE", profile.map_or("", |id| id.as_str())),
            ("X2GO_NOTICE", &notice.kind.name()),
            ("X2GO_CAUSE", &notice.cause.name()),
        ]);
        let output = run_isolated(command, format!("{text}\n").as_bytes(), RUN_TIMEOUT).await?;
        let errors = runtime::printable(&output.stderr);
        ensure!(output.status.success(), "{}: {errors}", output.status);
        Ok(())
    }
}

const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// Enough for a slow mail server.
const RUN_TIMEOUT: Duration = Duration::from_secs(30);
