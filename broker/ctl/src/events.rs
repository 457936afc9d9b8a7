//! `x2gobrokerctl events` and `explain`.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::Result;
use broker::cli::terminal::{note, print};
use broker::operator_service::events::{Events, ReplicaEvent, SeenEvents};
use clap::Args;
use proto::operator::SessionsRequest;
use runtime::{Clock, UnixTime, rfc3339};
use serde_json::json;
use tokio::time::Instant;

use crate::farm::Replicas;
use crate::output::{PROGRAM, render};
use crate::{report, when};

#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// Show only this user's logins.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    user: String,

    /// Keep printing new events until interrupted.
    #[arg(long)]
    pub(crate) follow: bool,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct ExplainOptions {
    /// Login name of the user.
    user: String,

    /// Show the last logins up to this UTC date or timestamp: 2026-12-10, 2026-12-10T18:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = when::end)]
    at: Option<u64>,
}

pub(crate) async fn recent(replicas: &Replicas, options: &Options, json: bool) -> Result<String> {
    let mut seen = SeenEvents::default();
    let Events { events, silent, .. } = replicas.events(&options.user, &mut seen).await?;
    warn_about(&silent);
    lines(&events, json)
}

/// Prints recent events, and then new ones. Ends only with an error, for example when no replica has
/// answered for a minute.
pub(crate) async fn follow(replicas: &Replicas, options: &Options, json: bool) -> Result<()> {
    let mut seen = SeenEvents::default();
    let mut answered_at: Option<Instant> = None;
    let mut known_silent = Vec::new();
    loop {
        match replicas.events(&options.user, &mut seen).await {
            Ok(Events { events, silent, .. }) => {
                print(&lines(&events, json)?)?;
                if silent != known_silent {
                    warn_about(&silent);
                    known_silent = silent;
                }
                answered_at = Some(Instant::now());
            }
            Err(error) if answered_at.is_none_or(|at| at.elapsed() >= RESTART_TIMEOUT) => {
                return Err(error);
            }
            Err(_restarting) => {}
        }
        tokio::time::sleep(FOLLOW_EVERY).await;
    }
}

/// Lists the sessions and the last logins of a user.
pub(crate) async fn explain(
    replicas: &Replicas,
    options: &ExplainOptions,
    json: bool,
) -> Result<String> {
    let user = &options.user;
    let request = SessionsRequest {
        user: user.clone(),
        with_load: true,
        ..SessionsRequest::default()
    };
    let sessions = replicas.sessions(request).await?;
    let mut found = replicas.events(user, &mut SeenEvents::default()).await?;
    warn_about(&found.silent);
    for list in [&mut found.events, &mut found.attempts] {
        list.retain(|shown| options.at.is_none_or(|end| shown.event.time / MILLIS < end));
        list.sort_by_key(|shown| shown.event.time);
    }
    found
        .events
        .drain(..found.events.len().saturating_sub(MAX_EXPLAINED));
    keep_last_of_each_client(&mut found.attempts);
    let explanation =
        json!({"sessions": sessions, "logins": found.events, "attempts": found.attempts});
    render(json, &explanation, |_| {
        let now = Clock::system().since_epoch();
        let sessions = report::sessions(&sessions, now) + &report::session_details(&sessions, now);
        let logins = found.timeline();
        let logins = if logins.is_empty() {
            format!(
                "no broker remembers a login of {user}; for older ones, run on the brokers: \
                 journalctl -u x2gobroker-daemon -g user={user}\n\
                 to see why a login is refused, run: x2gobrokerctl check-login {user}\n"
            )
        } else {
            text(&logins)
        };
        format!("{sessions}\n{logins}")
    })
}

/// Tells the operator that logins at these replicas are missing.
fn warn_about(silent: &[String]) {
    if !silent.is_empty() {
        let names = silent.join(", ");
        note(
            PROGRAM,
            &format!("{names} did not answer, so logins there are missing"),
        );
    }
}

/// Returns a line for each event. With JSON, it is an object, so that scripts can follow.
fn lines(events: &[ReplicaEvent], json: bool) -> Result<String> {
    if !json {
        return Ok(text(events));
    }
    events
        .iter()
        .map(|event| Ok(serde_json::to_string(event)? + "\n"))
        .collect()
}

fn text(events: &[ReplicaEvent]) -> String {
    let mut text = String::new();
    for ReplicaEvent { replica, event } in events {
        let time = UnixTime::since_unix_epoch(Duration::from_millis(event.time));
        let subject = if event.user.is_empty() {
            &event.node
        } else {
            &event.user
        };
        text += &format!("{} {replica}: {subject} {}\n", rfc3339(time), event.text);
    }
    text
}

/// The interval between requests for new events.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);

/// Time for a restart, if there is only one replica.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// Events have their time in milliseconds.
const MILLIS: u64 = 1000;

/// Keeps the last few logins and refusals from each address, so that a flood hides no others.
fn keep_last_of_each_client(attempts: &mut Vec<ReplicaEvent>) {
    let mut counts = HashMap::<_, usize>::new();
    attempts.reverse();
    attempts.retain(|ReplicaEvent { event, .. }| {
        let count = counts
            .entry((event.client.clone(), event.is_refusal))
            .or_default();
        *count += 1;
        *count <= MAX_ATTEMPTS_OF_CLIENT
    });
    attempts.truncate(MAX_ATTEMPTS);
    attempts.reverse();
}

const MAX_ATTEMPTS_OF_CLIENT: usize = 5;
const MAX_ATTEMPTS: usize = 30;
/// Logins that `explain` shows.
const MAX_EXPLAINED: usize = 5;

#[cfg(test)]
mod tests {
    use proto::operator::Event;

    use super::{ReplicaEvent, text};

    #[test]
    fn event_without_a_user_is_about_its_server() {
        let event = Event {
            time: 1_795_885_201_500,
            node: "s1".to_owned(),
            text: "down, with 1 running and 0 suspended sessions".to_owned(),
            ..Event::default()
        };
        let replica = "broker1".to_owned();
        let expected =
            "2026-11-28T17:00:01Z broker1: s1 down, with 1 running and 0 suspended sessions\n";
        assert_eq!(text(&[ReplicaEvent { replica, event }]), expected);
    }
}
