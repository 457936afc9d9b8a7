//! `x2gobrokerctl drain` and `undrain`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use broker::cli::terminal::{note, print};
use clap::{Args, ValueEnum};
use proto::limits::MAX_REASON_CHARS;
use proto::v1::SetDrainRequest;
use proto::{AtDeadline, Deadline, Drain, NodeState, Readiness};
use runtime::Clock;
use serde_json::json;
use tokio::time::timeout;

use crate::agent::{Agent, for_each, order};
use crate::farm::Selection;
use crate::output::{AGENT_TIMEOUT, Answer, PROGRAM, summary};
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
    /// warned even without this option: immediately, and again ten minutes and one minute before
    /// the deadline.
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    message: String,

    /// Deadline of the drain, at most 30 days ahead: a duration (90s, 30m, 2h, 1d), a local time
    /// (18:00, "2026-12-28 18:00") or a timestamp with a time zone (2026-12-01T18:00:00Z).
    #[arg(long, value_name = "WHEN", requires = "then")]
    deadline: Option<String>,

    /// Action to take at the deadline.
    #[arg(long, value_name = "ACTION", value_enum, requires = "deadline")]
    then: Option<Then>,

    /// Wait until no sessions are running, and show the remaining count. Interrupting the command
    /// does not cancel the drain.
    #[arg(long)]
    pub(crate) wait: bool,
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

/// Sets the drain of a server, or ends it if `drain` is None. Returns the new status.
pub(crate) async fn set(mut agent: Agent, drain: Option<Drain>) -> Result<Answer> {
    let is_drain = drain.is_some();
    let has_message = drain.as_ref().is_some_and(|it| !it.message.is_empty());
    let request = drain.map_or_else(SetDrainRequest::default, Into::into);
    let answer = order(AGENT_TIMEOUT, agent.client.set_drain(request)).await?;
    let state = answer
        .state
        .context("the answer of the agent contains no state")?;
    let NodeState { readiness, .. } = NodeState::try_from(state)?;
    let mut text = report::state(&readiness, Clock::system().since_epoch());
    if is_drain && !matches!(readiness, Readiness::Draining(_)) {
        // The agent has a more urgent problem, and reports only that.
        text += "; the drain is saved and applies afterwards";
    }
    let server = &agent.node;
    let is_message_lost =
        has_message && matches!(&readiness, Readiness::Draining(it) if it.message.is_empty());
    let too_old =
        || format!("{server}: its agent is too old for --message; run x2gobrokerctl message");
    Ok(Answer {
        text: format!("{server} is {text}\n"),
        json: json!({"server": server, "state": text}),
        error: is_message_lost.then(too_old),
    })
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
    /// Returns the drain that these options describe.
    pub(crate) fn drain(&self, now: Duration) -> Result<Drain> {
        if self.reason.chars().count() > MAX_REASON_CHARS {
            note(
                PROGRAM,
                &format!("--reason is cut to {MAX_REASON_CHARS} characters"),
            );
        }
        let mut drain = Drain::new(&self.reason).with_message(&self.message)?;
        if let Some((text, then)) = self.deadline.as_ref().zip(self.then) {
            let action = match then {
                Then::Accept => AtDeadline::Accept,
                Then::Suspend => AtDeadline::Suspend,
                Then::Terminate => AtDeadline::Terminate,
            };
            let at = when::deadline(text, now).context(
                "--deadline: expected a duration such as 90s, 30m, 2h or 1d, or a time such as 18:00, \
                 \"2026-12-28 18:00\" or 2026-12-01T18:00:00Z",
            )?;
            drain.deadline = Some(Deadline { at, action }.check(now)?);
        }
        Ok(drain)
    }
}

/// Pause between two checks, and timeout of each.
const CHECK_EVERY: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser as _;
    use proto::{AtDeadline, Counts, Deadline, Drain, Generation, NodeState, Readiness, Version};

    use super::progress;
    use crate::{Command, Ctl};

    /// 2026-11-28T17:00:00Z.
    const NOW: Duration = Duration::from_secs(1_795_885_200);
    const HOUR: u64 = 3600;

    fn drain(options: &str) -> Result<Drain, String> {
        let line = format!("x2gobrokerctl --node s1 drain {options}");
        let parsed = Ctl::try_parse_from(line.split_whitespace());
        match parsed.map_err(|error| error.to_string())?.command {
            Command::Drain(options) => options.drain(NOW).map_err(|error| error.to_string()),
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
            assert_eq!(drain(options), Ok(expected), "{options}");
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
