//! Passes each notice to `notice_program`, which can send mail.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{bail, ensure};
use nix::unistd::geteuid;
use proto::notice::{Cause, Notice};
use proto::{Code, NodeId, Problem};
use runtime::Board;
use runtime::program::{isolated, run_isolated};
use tokio::sync::watch;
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

impl NoticeProgram {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut snapshots = self.inventory.snapshots();
        let passing = async {
            loop {
                self.pass_on_new().await;
                if snapshots.changed().await.is_err() {
                    return;
                }
            }
        };
        stop.run_until_cancelled(passing).await;
    }

    async fn pass_on_new(&self) {
        // A user with several sessions gets each text once.
        let mut told = BTreeSet::new();
        while let Some(notice) = self.next() {
            let text = text_of(&notice, &self.node);
            let is_own_act = matches!(notice.cause, Cause::User | Cause::TakeOver);
            if let Some(path) = &self.path
                && !is_own_act
                && told.insert((notice.user.clone(), text.clone()))
            {
                let failed = self.call(path, &notice, &text).await.err();
                let problem = failed.map(|error| {
                    tracing::warn!(user = %notice.user, error = format!("{error:#}"), "notice_program has failed");
                    let text = format!("notice_program has failed, so users may not hear of the end of their sessions: {error:#}");
                    Problem::new(Code::NoticeProgramFails, text).in_file(path)
                });
                self.board.report("notice program", Vec::from_iter(problem));
            }
            self.passed_on.send_replace(notice.id);
        }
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
        let output = run_isolated(command, format!("{text}\n").as_bytes(), RUN_LIMIT).await?;
        let errors = runtime::printable(&output.stderr);
        ensure!(output.status.success(), "{}: {errors}", output.status);
        Ok(())
    }
}

/// Enough for a slow mail server.
const RUN_LIMIT: Duration = Duration::from_secs(30);
