//! What the removal of the agent's package undoes, and its next installation restores. A purge only deletes the notes.

use std::path::Path;

use anyhow::Result;
use clap::ValueEnum;
use provision::{Change, Executor, Plan, RunOptions};
use runtime::files::PUBLIC;

use super::server::{PROGRAM, plan_following};
use super::sshd::{DropIns, SshdFacts};
use super::tuning::{self, TuningFacts};
use crate::config::RawConfig;

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum PackageEvent {
    /// Also after an update.
    Installed,
    Removing,
}

pub(crate) async fn handle_package_event(
    run: &RunOptions,
    config: &Path,
    event: PackageEvent,
) -> Result<()> {
    let host = run.host();
    let mut executor = Executor::new(PROGRAM, run).await?;
    let drop_ins = DropIns::read(&host)?;
    let mut plan = Plan::default();
    match event {
        PackageEvent::Removing => {
            // sshd would run a program that no longer exists.
            plan.append(drop_ins.plan_setting_aside());
            let undone = tuning::undo(&TuningFacts::read(&host).await?);
            if !undone.is_empty() {
                plan.apply(
                    [Change::write(WAS_TUNED, NOTE, PUBLIC)]
                        .into_iter()
                        .chain(undone),
                    "",
                );
            }
        }
        PackageEvent::Installed => {
            executor.apply(drop_ins.plan_putting_back()).await?;
            let drop_ins = DropIns::read(&host)?;
            if drop_ins.needs_reload {
                // The operator may have changed sshd's settings meanwhile.
                plan.append_optional(
                    plan_following(&host, config).await,
                    "Our settings for sshd may be out of date",
                );
                plan.append(drop_ins.plan_reload());
            }
            if host.is_local()
                && let Ok((settings, _warnings)) = RawConfig::read(config)
                && let Ok(facts) = SshdFacts::read(&host, &settings).await
                && let Some(note) = facts.note_on_withheld_keys()
            {
                plan.warn(note);
            }
            if host.exists(WAS_TUNED) {
                plan.append_optional(
                    tuning::plan(&TuningFacts::read(&host).await?),
                    "Simultaneous starts can fail",
                );
                plan.apply([Change::Remove(WAS_TUNED.into())], "");
            }
        }
    }
    executor.finish(plan).await
}

const WAS_TUNED: &str = "/etc/x2go/x2gobroker-tuning.removed";
const NOTE: &str =
    "# The next installation of x2gobroker-agent runs: x2gobroker-agentd --tune-x2goserver\n";
