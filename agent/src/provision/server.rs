//! Reads the facts for each of the agent's commands, and combines the plans for sshd, x2goserver and the agent itself.

use std::path::Path;

use anyhow::Result;
use proto::KeyFile;
use provision::systemd::{self, AGENT_UNIT, RENEW_UNIT, UnitAction};
use provision::{AgentPart, Change, Executor, Host, NEW_SERVER, Plan, RunOptions};

use super::key_command::{self, KeyCommandFacts};
use super::sshd::{self, DropIns, SshdFacts};
use super::tuning::{self, TuningFacts};
use crate::config::RawConfig;
use crate::inventory::DRAIN_FILE;
use crate::keys::sshd_settings::{Revision, saved};

pub(crate) async fn plan_sshd(host: &Host, config: &Path, key_files: &[KeyFile]) -> Result<Plan> {
    let (settings, _warnings) = RawConfig::read(&host.path(config))?;
    sshd::plan_set_up(
        &SshdFacts::read(host, &settings).await?,
        settings.keys,
        key_files,
    )
}

pub(crate) async fn plan_key_command(host: &Host, config: &Path) -> Result<Plan> {
    let (settings, _warnings) = RawConfig::read(&host.path(config))?;
    let sshd = SshdFacts::read(host, &settings).await?;
    Ok(key_command::plan(&KeyCommandFacts::read(host, config)?, &sshd).unwrap_or_default())
}

/// Plans the agent's part of another program's command.
pub(crate) async fn plan_part(host: &Host, config: &Path, part: AgentPart) -> Result<Plan> {
    // The dry run of a first join has not written it.
    let settings = if host.exists(config) {
        RawConfig::read(&host.path(config))?.0
    } else {
        RawConfig::default()
    };
    if part == AgentPart::Retire {
        let mut plan = plan_departure(host, config, &settings).await?;
        let sockets =
            systemd::in_use(host, &["x2gobroker-task.socket", "x2gobroker-xpra.socket"]).await?;
        plan.apply([Change::units(UnitAction::Disable, &sockets)], "");
        return Ok(plan);
    }
    let command = KeyCommandFacts::read(host, config)?;
    let for_sshd = SshdFacts::read(host, &settings).await.and_then(|facts| {
        let preferred = key_command::plan(&command, &facts).filter(|_| part != AgentPart::Rejoin);
        preferred.map_or_else(|| sshd::plan_set_up(&facts, settings.keys, &[]), Ok)
    });
    let mut plan = Plan::default();
    plan.append_optional(for_sshd, "Users can't log in with temporary keys yet");
    if part == AgentPart::FirstJoin {
        let tuned = TuningFacts::read(host)
            .await
            .and_then(|facts| tuning::plan(&facts));
        plan.append_optional(tuned, "Simultaneous starts can fail");
    }
    plan.apply([Change::finish(NEW_SERVER)], "");
    Ok(plan)
}

/// Undoes the join of a server that has no valid certificate any more.
pub(super) async fn plan_departure(
    host: &Host,
    config: &Path,
    settings: &RawConfig,
) -> Result<Plan> {
    let mut plan = Plan::default();
    if systemd::is_booted(host) && is_packaged(settings) {
        let units = systemd::in_use(host, &[AGENT_UNIT]).await?;
        if !units.is_empty() {
            plan.apply(
                [
                    Change::units(UnitAction::TryRestart, &[RENEW_UNIT]),
                    Change::units(UnitAction::Disable, &units),
                ],
                "",
            );
        }
        plan.apply(tuning::undo(&TuningFacts::read(host).await?), "");
        plan.apply(key_command::undo(&KeyCommandFacts::read(host, config)?), "");
        plan.append(DropIns::read(host)?.plan_removal());
    }
    // The next member with this disk starts without it.
    let drain = settings.state_directory.join(DRAIN_FILE);
    plan.apply(host.exists(&drain).then_some(Change::Delete(drain)), "");
    Ok(plan)
}

/// Returns whether this is the agent that the host's units run.
pub(super) fn is_packaged(settings: &RawConfig) -> bool {
    settings.identity.starts_with("/etc/x2go/pki")
}

/// Runs whenever the files of sshd or the brokers change. Keeps our files in line with them, and saves all settings for the
/// agent.
pub(crate) async fn follow_sshd(run: &RunOptions, config: &Path) -> Result<()> {
    let host = run.host();
    let mut executor = Executor::new(PROGRAM, run).await?;
    let mut outcome = Ok(());
    // systemd does not report a change during this run.
    for _ in 0..MAX_ROUNDS {
        let before = Revision::read();
        outcome =
            outcome.and(async { executor.apply(plan_following(&host, config).await?).await }.await);
        if !run.dry_run {
            saved::store(&host).await?;
        }
        let after = Revision::read();
        // A change that was undone would only fail again.
        if after == before || (outcome.is_err() && after.text == before.text) {
            break;
        }
    }
    outcome.and(executor.finish(Plan::default()).await)
}

pub(super) async fn plan_following(host: &Host, config: &Path) -> Result<Plan> {
    let (settings, _warnings) = RawConfig::read(&host.path(config))?;
    if !sshd::needs_following(host) {
        return Ok(Plan::default());
    }
    Ok(sshd::plan_following(
        &SshdFacts::read(host, &settings).await?,
        settings.keys,
    ))
}

pub(crate) const PROGRAM: &str = "x2gobroker-agentd";
/// A change of our file takes a second round.
const MAX_ROUNDS: usize = 5;
