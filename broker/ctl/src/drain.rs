//! `x2gobrokerctl drain` and `undrain`.

use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker::cli::terminal::{note, print};
use broker::farm::names::first_names;
use broker::operator_service::text::ignored_end;
use clap::{Args, ValueEnum};
use pki::IdentityWatch;
use proto::limits::MAX_REASON_CHARS;
use proto::{
    AtDeadline, Counts, Deadline, DeadlineError, Drain, DrainCall, DrainOrder, NodeState, Readiness,
};
use runtime::{Clock, locked};
use serde_json::json;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::agent::{Agent, for_each, order};
use crate::farm::Selection;
use crate::members::MemberOptions;
use crate::output::{AGENT_TIMEOUT, Answer, PROGRAM, ask_all, summary};
use crate::{report, when};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) servers: Selection,

    /// Reason for the drain, shown to other operators.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    reason: String,

    /// One-line message for the users of the server. With --then suspend or terminate, users are
    /// warned even without this option: immediately, and again a day, ten minutes and one minute
    /// before the deadline.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    message: String,

    /// Announce the drain now, and begin it then, at most a year ahead. WHEN is a duration from now (90s, 30m, 2h, 1d), a local
    /// time (18:00, "2026-12-28 18:00") or a timestamp with a time zone (2026-12-01T18:00:00Z).
    #[arg(long, value_name = "WHEN", conflicts_with = "wait")]
    from: Option<String>,

    /// Accept new sessions again at this time, at most 30 days after the beginning. A time without a date is the first one after
    /// the beginning and the deadline.
    #[arg(long, value_name = "WHEN")]
    until: Option<String>,

    /// Deadline for the sessions, at most 30 days after the beginning [default with --from and --then: the beginning].
    #[arg(long, value_name = "WHEN", requires = "then")]
    deadline: Option<String>,

    /// Action to take at the deadline.
    #[arg(long, value_name = "ACTION", value_enum)]
    then: Option<Then>,

    /// Wait until no sessions are running, and show the remaining count. Interrupting the command
    /// does not cancel the drain.
    #[arg(long)]
    pub(crate) wait: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct UndrainOptions {
    #[command(flatten)]
    pub(crate) servers: Selection,

    /// Cancel the planned drain instead, or end it early.
    #[arg(long)]
    planned: bool,
}

/// The action at the deadline.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Then {
    /// End the drain and accept new sessions again.
    Accept,
    /// Suspend all running X2Go sessions. The server stays drained, and the sessions cannot be
    /// resumed until `undrain`. A reboot ends them. xpra sessions keep running.
    Suspend,
    /// Terminate all sessions, including suspended sessions and xpra sessions. The server stays
    /// drained.
    Terminate,
}

/// Gives the order to the servers, and says at once what follows from it.
pub(crate) async fn run(
    members: &MemberOptions,
    identity: &IdentityWatch,
    servers: &Selection,
    order: DrainOrder,
    json: bool,
) -> Result<String> {
    let agents = members.agents(identity, servers).await?;
    let states = Mutex::new(Vec::new());
    let give = async |mut agent: Agent| {
        let state = give_order(&mut agent, order.clone()).await?;
        let answer = describe(&agent.node, &order, &state);
        locked(&states).push((agent.node, state.counts));
        Ok(answer)
    };
    let text = ask_all(json, agents, give).await;
    let (drain, from) = match &order {
        DrainOrder::Start(drain) => (drain, None),
        DrainOrder::Plan(plan) => (&plan.drain, Some(plan.from)),
        DrainOrder::End | DrainOrder::CancelPlan => return text,
    };
    let (servers, counts): (Vec<String>, Vec<Counts>) = locked(&states).drain(..).unzip();
    if servers.is_empty() {
        return text;
    }
    if let Some(deadline) = drain.eviction() {
        note(PROGRAM, &effect_of(deadline, &counts));
    }
    let drained = Selection {
        servers,
        ..Selection::default()
    };
    // With --node, no broker is asked.
    if let Ok(replicas) = members.replicas(identity)
        && let Ok(Ok(closed @ [_, ..])) =
            timeout(CHECK_EVERY, replicas.closed_profiles(&drained, from))
                .await
                .as_ref()
                .map(Result::as_deref)
    {
        let names = first_names(closed.iter().map(String::as_str));
        let when = match from {
            Some(_) => "during this drain",
            None => "from now on; to close later instead, run undrain, and then drain --from WHEN",
        };
        note(
            PROGRAM,
            &format!("warning: no server takes new sessions of the profile {names} {when}"),
        );
    }
    text
}

async fn give_order(agent: &mut Agent, wanted: DrainOrder) -> Result<NodeState> {
    let call = async {
        match wanted.into_call(None) {
            DrainCall::Set(request) => agent.client.set_drain(request).await,
            DrainCall::Plan(request) => {
                agent
                    .client
                    .plan_drain(request)
                    .await
                    .map_err(|status| match status.code() {
                        Code::Unimplemented => Status::unimplemented(NO_PLANS),
                        _ => status,
                    })
            }
        }
    };
    let state = order(AGENT_TIMEOUT, call).await?.state;
    Ok(state
        .context("the answer of the agent contains no state")?
        .try_into()?)
}

fn describe(server: &str, order: &DrainOrder, state: &NodeState) -> Answer {
    let now = Clock::system().since_epoch();
    let mut text = report::state(state, now);
    let error = match (order, &state.readiness) {
        (DrainOrder::Start(_), Readiness::NotReady { .. } | Readiness::Leaving) => {
            // The agent has a more urgent problem, and reports only that.
            text += "; the drain is saved and applies afterwards";
            None
        }
        (DrainOrder::End, _)
            if state
                .planned
                .as_ref()
                .is_some_and(|plan| plan.has_begun(now)) =>
        {
            Some("its planned drain still holds; to end that, add --planned")
        }
        _ => ignored_end(order, state),
    };
    Answer {
        text: format!("{server} is {text}\n"),
        json: json!({"server": server, "state": text}),
        error: error.map(|error| format!("{server}: {error}")),
    }
}

/// Says what a deadline does to the sessions, with the numbers of each server.
fn effect_of(deadline: Deadline, counts: &[Counts]) -> String {
    let sum = |count: fn(&Counts) -> u32| counts.iter().map(count).fold(0, u32::saturating_add);
    let (running, suspended) = (sum(|it| it.active), sum(|it| it.suspended));
    let effect = match deadline.action {
        AtDeadline::Terminate => "terminated, and their unsaved work is lost",
        _ => "suspended, and can't be resumed until the drain ends",
    };
    let at = times::local_time(deadline.at);
    format!(
        "at {at}, the sessions that are left will be {effect}; now, {running} are running and {suspended} suspended"
    )
}

/// Prints a line whenever the number of sessions changes, until none runs. With JSON, only waits.
/// Fails if a drain ends before.
pub(crate) async fn wait_until_empty(agents: Vec<Agent>, json: bool) -> Result<()> {
    let (_, errors) = for_each(agents, move |mut agent| async move {
        let mut last = String::new();
        loop {
            let state = match timeout(CHECK_EVERY, agent.status()).await {
                Ok(Ok(status)) => status.state.and_then(|state| state.try_into().ok()),
                // The agent may be restarting.
                Ok(Err(_)) | Err(_) => None,
            };
            let Progress { text, is_empty } = progress(state.as_ref())?;
            if text != last && !json {
                print(&format!("{}: {text}\n", agent.node))?;
            }
            if is_empty {
                return Ok(());
            }
            last = text;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    })
    .await;
    ensure!(errors.is_empty(), summary(&errors));
    Ok(())
}

/// The progress of a drain.
struct Progress {
    text: String,
    /// Whether no session runs any more.
    is_empty: bool,
}

/// Describes the state of a server, or None if its agent does not answer. Fails if the drain has ended.
fn progress(state: Option<&NodeState>) -> Result<Progress> {
    let Some(state) = state else {
        return Ok(Progress {
            text: "no answer".to_owned(),
            is_empty: false,
        });
    };
    let counts = state.counts;
    match &state.readiness {
        Readiness::Draining(_) => {
            let is_empty = counts.active == 0 && counts.reserved == 0;
            let warning = if is_empty && counts.suspended > 0 {
                "; a reboot ends the suspended ones"
            } else {
                ""
            };
            let running = counts.active;
            let suspended = counts.suspended;
            Ok(Progress {
                text: format!("{running} running, {suspended} suspended{warning}"),
                is_empty,
            })
        }
        // The agent may not know the sessions, and report none.
        readiness @ (Readiness::NotReady { .. } | Readiness::Leaving) => Ok(Progress {
            text: readiness.to_string(),
            is_empty: false,
        }),
        Readiness::Ready | Readiness::Full => {
            bail!(
                "the drain has ended, with {} running sessions",
                counts.active
            )
        }
    }
}

impl Options {
    pub(crate) fn order(&self, now: Duration) -> Result<DrainOrder> {
        if self.reason.chars().count() > MAX_REASON_CHARS {
            note(
                PROGRAM,
                &format!("--reason is cut to {MAX_REASON_CHARS} characters"),
            );
        }
        let time = |option: &str, text: &Option<String>, after: Option<u64>| {
            let parsed = text.as_ref().map(|text| {
                when::moment(text, now, after)
                    .with_context(|| format!("--{option}: {EXPECTED_TIME}"))
            });
            parsed.transpose()
        };
        let from = time("from", &self.from, None)?;
        // The deadline may be the beginning.
        let at = time(
            "deadline",
            &self.deadline,
            from.map(|from| from.saturating_sub(1)),
        )?
        .or(from);
        let deadline = self.then.map(|then| {
            let action = match then {
                Then::Accept => AtDeadline::Accept,
                Then::Suspend => AtDeadline::Suspend,
                Then::Terminate => AtDeadline::Terminate,
            };
            let at = at.context("--then needs --deadline <WHEN> or --from <WHEN>");
            at.map(|at| Deadline { at, action })
        });
        let drain = Drain {
            deadline: deadline.transpose()?,
            until: time("until", &self.until, at)?,
            ..Drain::new(&self.reason).with_message(&self.message)?
        };
        DrainOrder::new(drain, from, now).map_err(|error| match error {
            DeadlineError::EndsEarly | DeadlineError::BeforeBeginning => {
                anyhow!("{error}; each duration counts from now")
            }
            _ => error.into(),
        })
    }
}

impl UndrainOptions {
    pub(crate) fn order(&self) -> DrainOrder {
        if self.planned {
            DrainOrder::CancelPlan
        } else {
            DrainOrder::End
        }
    }
}

const EXPECTED_TIME: &str = "expected a duration such as 90s, 30m, 2h or 1d, or a time such as 18:00, \
    \"2026-12-28 18:00\" or 2026-12-01T18:00:00Z; a time that the change to summer time skips does not exist";
const NO_PLANS: &str = "its agent is too old for planned drains, so nothing has changed there; update x2gobroker-agent";
/// Pause between two checks, and timeout of each.
const CHECK_EVERY: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser as _;
    use proto::{
        AtDeadline, Counts, Deadline, Drain, DrainOrder, Generation, NodeState, Readiness, Version,
    };

    use super::progress;
    use crate::{Command, Ctl};

    /// 2026-11-28T17:00:00Z.
    const NOW: Duration = Duration::from_secs(1_795_885_200);
    const HOUR: u64 = 3600;

    fn drain(options: &str) -> Result<DrainOrder, String> {
        let line = format!("x2gobrokerctl --node s1 drain {options}");
        let parsed = Ctl::try_parse_from(line.split_whitespace());
        match parsed.map_err(|error| error.to_string())?.command {
            Command::Drain(options) => options.order(NOW).map_err(|error| error.to_string()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn options_set_reason_deadline_and_action() {
        let at = NOW.as_secs() + HOUR;
        let with = |action| Drain {
            deadline: Some(Deadline { at, action }),
            ..Drain::new("disks")
        };
        for (options, expected) in [
            ("", Drain::default()),
            ("--reason disks", Drain::new("disks")),
            (
                "--reason disks --deadline 1h --then accept",
                with(AtDeadline::Accept),
            ),
            (
                "--reason disks --deadline 18:00 --then accept",
                with(AtDeadline::Accept),
            ),
            ("--reason disks --until 1h", with(AtDeadline::Accept)),
            ("--message Hi", Drain::default().with_message("Hi").unwrap()),
            (
                "--reason=disks --deadline=60m --then=suspend",
                with(AtDeadline::Suspend),
            ),
            (
                "--reason=disks --deadline=2026-11-28T18:00:00Z --then=terminate",
                with(AtDeadline::Terminate),
            ),
        ] {
            assert_eq!(drain(options), Ok(DrainOrder::Start(expected)), "{options}");
        }
    }

    #[test]
    fn times_without_a_date_follow_the_beginning() {
        for (options, deadline, until) in [
            ("--then terminate --until 12:00Z", Some(0), 4),
            (
                "--deadline 08:00Z --then suspend --until 06:00Z",
                Some(0),
                22,
            ),
            (
                "--deadline 13:00Z --then suspend --until 12:00Z",
                Some(5),
                28,
            ),
            ("--until 12:00Z", None, 4),
        ] {
            let Ok(DrainOrder::Plan(plan)) = drain(&format!("--from 2027-01-19T08:00Z {options}"))
            else {
                panic!("{options}");
            };
            let hours = |at: u64| (at - plan.from) / HOUR;
            let found = (
                plan.drain.deadline.map(|it| hours(it.at)),
                plan.drain.until.map(hours),
            );
            assert_eq!(found, (deadline, Some(until)), "{options}");
        }
    }

    #[test]
    fn invalid_options_are_rejected() {
        for (options, expected) in [
            // From an unset variable. It must not drain all servers.
            ("--label=", "is not a label"),
            ("--then suspend", "--deadline <WHEN>"),
            ("--then accept", "--deadline <WHEN>"),
            // That of `leave` ends the sessions, so no default would suit everybody.
            ("--deadline 1h", "--then <ACTION>"),
            ("--deadline 1h --then reboot", "possible values"),
            ("--deadline soon --then accept", "2026-12-01T18:00:00Z"),
            (
                "--deadline 2026-11-28T16:59:59Z --then accept",
                "not in the future",
            ),
            (
                "--deadline 1h --then accept --until 4h",
                "give only the end",
            ),
            ("--from 10d --until 4h", "each duration counts from now"),
            ("--deadline 31d --then accept", "more than 30 days ahead"),
        ] {
            let error = drain(options).unwrap_err();
            assert!(error.contains(expected), "{options}: {error}");
        }
    }

    #[test]
    fn only_a_drained_server_without_running_sessions_is_empty() {
        let is_empty = |readiness, active, reserved| {
            let state = NodeState {
                demand: None,
                generation: Generation(1),
                version: Version(1),
                counts: Counts {
                    active,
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
            progress(Some(&state))
                .ok()
                .map(|progress| progress.is_empty)
        };
        let draining = || Readiness::Draining(Drain::default());
        let not_ready = Readiness::NotReady {
            reason: "locked".to_owned(),
        };
        assert_eq!(is_empty(draining(), 1, 0), Some(false));
        assert_eq!(is_empty(draining(), 0, 1), Some(false));
        assert_eq!(is_empty(draining(), 0, 0), Some(true));
        assert_eq!(is_empty(not_ready, 0, 0), Some(false));
        assert_eq!(is_empty(Readiness::Ready, 0, 0), None);
    }
}
