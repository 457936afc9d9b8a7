//! `x2gobroker-agentd --leave`: takes this server out of its farm for good.

use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use pki::renewal::reach_ca;
use pki::{ChannelLimits, Expect, IdentityPublisher, LEAF_CERTIFICATE, Role};
use proto::usage::{KEPT_DAYS, Key, MAX_ANSWER_BYTES, Report, describe_gaps};
use proto::v1::agent_client::AgentClient;
use proto::v1::{StatusRequest, UsageRequest, UsageResponse};
use proto::{AtDeadline, Deadline, Drain, NodeId, NodeState, Readiness};
use provision::{Change, Executor, OnFailure, Plan, RunOptions, Transaction};
use runtime::{Clock, files};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

use super::server::{PROGRAM, is_packaged, plan_departure};
use crate::config::Config;
use crate::usage::{History, Keepers};

/// Drains this server, waits until it has no session and its usage is saved, gives up its certificate, and undoes its join.
/// Sessions that remain after `patience` are terminated. `file` is the source of `config`.
///
/// A server that is no member exports the usage on its disk.
pub(crate) async fn leave(
    run: &RunOptions,
    file: &Path,
    mut config: Config,
    patience: Option<Duration>,
) -> Result<()> {
    let host = run.host();
    let clock = &Clock::system();
    let settings = config.file.clone();
    config.file.identity = host.path(&settings.identity);
    let node = &config.node;
    let identity = &config.file.identity;
    let certificate = identity.join(LEAF_CERTIFICATE);
    let was_member = files::exists(&certificate)?;
    // A purge removes the directory of the packaged agent.
    let export_dir = host.path(if is_packaged(&settings) {
        Path::new("/var/log")
    } else {
        &settings.state_directory
    });
    let mut plan = Plan::default();
    if was_member {
        // Nobody should be sent away, and wait for hours, for a step that can't succeed.
        reach_ca(identity, clock).await.map_err(|error| {
            anyhow!(
                "{error:#}\nIf x2gobroker-ca has already revoked {node}, remove {}, and run this command again",
                certificate.display()
            )
        })?;
        if run.dry_run {
            plan.say(
                "Drain this server, wait until it has no sessions, and have its usage saved\n",
            );
        } else {
            drain(&config, patience, clock).await?;
            wait_until_empty(&config, clock).await?;
            let emptied_at = clock.now().as_secs();
            // The agent also has the usage that it could not write.
            let exported = export_usage(
                node,
                &export_dir,
                async |time| ask_for_usage(&config, time, clock).await,
                clock,
            )
            .await;
            exported.context("the usage was not exported, so this server is still a member; correct that, and run this command again")?;
            wait_for_keepers(
                &host.path(&settings.state_directory),
                emptied_at,
                is_packaged(&settings),
            )
            .await?;
        }
        plan.add(Transaction {
            changes: vec![Change::GiveUpCertificate(settings.identity.clone())],
            on_failure: OnFailure::StopWith(
                "this server is empty and drained, but still a member; run this command again"
                    .to_owned(),
            ),
            ..Transaction::default()
        });
    }
    // Only now, since other commands wait for it.
    let executor = Executor::new(PROGRAM, run).await?;
    plan.append(plan_departure(&host, file, &settings).await?);
    if !was_member {
        plan.say(format!("{node} is not a member of a farm\n"));
    } else if !run.dry_run {
        plan.say(format!("{node} has left the farm\n"));
    }
    executor.finish(plan).await?;
    if !was_member && !run.dry_run {
        let history = History::new(&host.path(&settings.state_directory));
        if history.has_days()? {
            let exported =
                export_usage(node, &export_dir, async |time| history.read(time), clock).await;
            exported.context("the usage was not exported")?;
        }
    }
    Ok(())
}

async fn drain(config: &Config, patience: Option<Duration>, clock: &Clock) -> Result<()> {
    let mut drain = Drain::new(Drain::LEAVING);
    let now = clock.since_epoch();
    if let Some(patience) = patience {
        let deadline = Deadline {
            at: now.saturating_add(patience).as_secs().saturating_add(1),
            action: AtDeadline::Terminate,
        };
        drain.deadline = Some(deadline.check(now)?);
    }
    let mut agent = own_agent(config, clock)?;
    let answer = timeout(
        CALL_TIMEOUT,
        agent.set_drain(proto::v1::SetDrainRequest::from(drain)),
    )
    .await;
    answer
        .context("it does not answer")
        .and_then(|answer| answer.map_err(|status| anyhow!("{}", status.message())))
        .context("the agent can't be asked for the sessions; start x2gobroker-agentd")?;
    let node = &config.node;
    say(&format!(
        "{node} accepts no new sessions. To keep it in the farm, run: x2gobrokerctl undrain {node}"
    ))
}

/// Waits until the operator hosts have saved the usage beyond this time. One that is down must not keep a server in the farm.
///
/// A new server has not heard of any yet. With `expects_timer`, it waits for the first.
async fn wait_for_keepers(state_directory: &Path, time: u64, expects_timer: bool) -> Result<()> {
    let deadline = Instant::now() + KEEPERS_TIMEOUT;
    let read = || anyhow::Ok(Keepers::read(state_directory)?.partition(time));
    let is_early = |[done, behind]: &[Vec<String>; 2]| {
        !behind.is_empty() || (expects_timer && done.is_empty())
    };
    let mut keepers = read()?;
    if is_early(&keepers) {
        say("Waiting: the operator hosts save the usage")?;
    }
    while is_early(&keepers) && Instant::now() < deadline {
        sleep(PAUSE).await;
        keepers = read()?;
    }
    let [done, behind] = keepers;
    if done.is_empty() {
        return say(
            "No operator host has saved all of it, so keep that file if you discard this disk",
        );
    }
    say(&format!("The usage is saved on {}", done.join(", ")))?;
    if !behind.is_empty() {
        say(&format!(
            "Reports on {} will name a gap; check x2gobroker-usage.timer there",
            behind.join(", ")
        ))?;
    }
    Ok(())
}

/// Writes all usage to a file, for a farm in which no operator host saves it.
async fn export_usage(
    node: &NodeId,
    dir: &Path,
    read: impl AsyncFnOnce(Range<u64>) -> Result<UsageResponse>,
    clock: &Clock,
) -> Result<()> {
    let now = clock.now().as_secs();
    let mut report = Report::new(
        &[Key::Day, Key::User, Key::Profile, Key::Server],
        times::local_days(KEPT_DAYS, now),
    );
    let usage = read(report.time()).await?;
    report.add(node.as_str(), &usage);
    let path = dir.join(format!("x2go-usage-{node}-{now}.csv"));
    files::write_file(&path, report.to_csv(&report.rows()), files::PRIVATE)?;
    say(&format!(
        "A copy of this server's usage is in {}",
        path.display()
    ))?;
    if !usage.gaps.is_empty() {
        let times = describe_gaps(&usage.gaps, times::local_time);
        say(&format!("It is incomplete {times}"))?;
    }
    Ok(())
}

async fn ask_for_usage(config: &Config, time: Range<u64>, clock: &Clock) -> Result<UsageResponse> {
    let request = UsageRequest {
        from: time.start,
        until: time.end,
        ..UsageRequest::default()
    };
    let mut agent = own_agent(config, clock)?.max_decoding_message_size(MAX_ANSWER_BYTES);
    let answer = timeout(CALL_TIMEOUT, agent.usage(request))
        .await
        .context("the agent does not answer")?;
    Ok(answer
        .map_err(|status| anyhow!("{}", status.message()))?
        .into_inner())
}

/// Prints a line whenever the reason to wait changes.
async fn wait_until_empty(config: &Config, clock: &Clock) -> Result<()> {
    let mut last = String::new();
    while let Some(reason) = reason_to_wait(own_state(config, clock).await.as_ref())? {
        if reason != last {
            say(&format!("Waiting: {reason}"))?;
        }
        last = reason;
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns None if the server is certainly empty. Fails if its drain has ended.
fn reason_to_wait(state: Option<&NodeState>) -> Result<Option<String>> {
    let Some(NodeState {
        counts, readiness, ..
    }) = state
    else {
        return Ok(Some("the agent does not answer".to_owned()));
    };
    match readiness {
        Readiness::Ready | Readiness::Full => {
            bail!("an operator has ended the drain, so this server stays in the farm")
        }
        // The agent may not know the sessions, and report none.
        Readiness::NotReady { .. } | Readiness::Leaving => Ok(Some(readiness.to_string())),
        Readiness::Draining(_) => {
            let running = counts.active;
            let suspended = counts.suspended;
            let starting = counts.reserved;
            let text = format!("{running} running, {suspended} suspended, {starting} starting");
            Ok((running + suspended + starting > 0).then_some(text))
        }
    }
}

async fn own_state(config: &Config, clock: &Clock) -> Option<NodeState> {
    let mut agent = own_agent(config, clock).ok()?;
    let answer = timeout(CALL_TIMEOUT, agent.status(StatusRequest {})).await;
    answer.ok()?.ok()?.into_inner().state?.try_into().ok()
}

/// Returns a client with the current certificate, which can be renewed during a long wait.
fn own_agent(config: &Config, clock: &Clock) -> Result<AgentClient<Channel>> {
    let identity = pki::load_identity_as_root(&config.file.identity, clock)?;
    let expect = Expect::Node {
        role: Role::Agent,
        node: identity.subject().node.clone(),
    };
    let mut address = config.listen;
    ensure!(address.port() != 0, "the agent listens on a random port");
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let (_publisher, identity) = IdentityPublisher::new(identity);
    let channel = pki::mesh_channel(address, expect, identity, ChannelLimits::default());
    Ok(AgentClient::new(channel))
}

fn say(line: &str) -> Result<()> {
    writeln!(io::stdout(), "{line}").context("standard output")
}

/// The agent is on this host, but that may be busy.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Three runs of x2gobroker-usage.timer.
const KEEPERS_TIMEOUT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use proto::{Counts, Drain, Generation, NodeState, Readiness, Version};

    use super::reason_to_wait;

    #[test]
    fn only_a_drained_server_without_any_session_is_empty() {
        let draining = || Readiness::Draining(Drain::default());
        let reason = "locked".to_owned();
        for (readiness, [active, suspended, reserved], is_empty) in [
            (draining(), [0, 0, 0], Some(true)),
            (draining(), [1, 0, 0], Some(false)),
            (draining(), [0, 1, 0], Some(false)),
            (draining(), [0, 0, 1], Some(false)),
            (Readiness::NotReady { reason }, [0, 0, 0], Some(false)),
            (Readiness::Ready, [0, 0, 0], None),
        ] {
            let state = NodeState {
                demand: None,
                generation: Generation(1),
                version: Version(1),
                counts: Counts {
                    active,
                    suspended,
                    reserved,
                    ..Counts::default()
                },
                load: None,
                readiness,
                shutdown_at: None,
                drained_at: None,
                planned: None,
                closes_soon: false,
            };
            let found = reason_to_wait(Some(&state)).ok();
            assert_eq!(found.map(|reason| reason.is_none()), is_empty, "{state:?}");
        }
        assert!(reason_to_wait(None).unwrap().is_some());
    }
}
