//! Reads the watch stream of one server, in which its agent reports.

use std::time::Duration;

use proto::notice::Notice;
use proto::screen::BrowserSshd;
use proto::v1::watch_event::What as WireWhat;
use proto::v1::{self, WatchEvent};
use proto::{NodeId, NodeState, Session, SessionId, SessionProfileId, Username};
use runtime::{Clock, LogLimit, milliseconds};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::warn;

use super::event::{Changes, FailedStart, FarmEvent, NoticeChanges, UpdateKind, WatchUpdate};
use crate::farm::network::Endpoint;

/// Reads until the stream ends, and returns the reason. So that no server sends too much, each message costs
/// it some time: until `spent_until`, its time is spent.
pub(super) async fn read(
    agent: &Endpoint,
    stream: &mut tonic::Streaming<WatchEvent>,
    events: &mpsc::Sender<FarmEvent>,
    spent_until: &mut Instant,
) -> String {
    let node = &agent.node;
    loop {
        // In boxes, so that a stream needs little memory between its messages.
        let forwarding = match stream.message().await {
            Ok(Some(event)) => Box::pin(forward(agent, event, events, spent_until)),
            Ok(None) => return "the agent closed the stream".to_owned(),
            Err(status) => {
                Box::pin(report_version(node, &status, events)).await;
                return status.message().to_owned();
            }
        };
        if forwarding.await.is_none() {
            return "the feed ended".to_owned();
        }
    }
}

/// Passes a message to the feed. Returns None if the feed has ended.
async fn forward(
    agent: &Endpoint,
    event: WatchEvent,
    events: &mpsc::Sender<FarmEvent>,
    spent_until: &mut Instant,
) -> Option<()> {
    static WARNINGS: LogLimit<NodeId> = LogLimit::new(Duration::from_secs(600));
    let node = &agent.node;
    let mut cost = cost_of(&event);
    let (update, n_invalid) = read_event(node, event);
    if n_invalid > 0 {
        if WARNINGS.record(node.clone()).is_some() {
            warn!(%node, n_invalid, "the agent sent malformed data, which is ignored");
        }
        cost += INVALID;
    }
    wait_for_turn(spent_until, cost).await;
    if let Some(update) = update {
        events
            .send(FarmEvent::Watched(agent.clone(), Box::new(update)))
            .await
            .ok()?;
    }
    Some(())
}

/// Reports an agent whose version has other messages.
pub(super) async fn report_version(
    node: &NodeId,
    status: &Status,
    events: &mpsc::Sender<FarmEvent>,
) {
    // The text of prost for a message that it can't decode.
    let is_unreadable = status.message().starts_with("failed to decode Protobuf");
    if is_unreadable || status.code() == Code::Unimplemented {
        let _ = events.send(FarmEvent::NotUnderstood(node.clone())).await;
    }
}

/// Spends the cost of a message, and waits if the server has spent more than [`BURST`] in advance. Otherwise,
/// a hostile server could fill the memory with its messages, and delay those of all others.
async fn wait_for_turn(spent_until: &mut Instant, cost: Duration) {
    *spent_until = Instant::now().max(*spent_until) + cost;
    if let Some(turn) = spent_until.checked_sub(BURST) {
        tokio::time::sleep_until(turn).await;
    }
}

/// Returns the cost of a message, which depends on the number of its entries.
fn cost_of(event: &WatchEvent) -> Duration {
    let n_changed = match &event.what {
        None => 0,
        Some(WireWhat::Snapshot(all)) => all.sessions.len() + all.reserved_users.len(),
        Some(WireWhat::Changes(changes)) => {
            changes.upserted.len()
                + changes.removed_session_ids.len()
                + changes.reserved_users.len()
                + changes.released_users.len()
                + changes.forgotten_session_ids.len()
        }
    };
    let n_problems = event.problems.as_ref().map_or(0, |all| all.problems.len());
    // Each message lists the profiles of all sessions, and they are cheap.
    let demand = event.state.as_ref().and_then(|it| it.demand.as_ref());
    let n_profiles = (event.profiles.len() + demand.map_or(0, |all| all.profiles.len())) / 16;
    let n_notices = event.notices.len() + event.withdrawn_notices.len();
    // A report repeats all of its entries, too.
    let n_reported = event.starts.as_ref().map_or(0, |all| {
        all.failed.len() + all.working.len() + all.obstacles.len()
    });
    let n_starts = event.failed_starts.len() + n_reported / 16;
    let n_entries = n_changed + n_starts + n_problems + n_profiles + n_notices;
    PER_MESSAGE + PER_ENTRY * u32::try_from(n_entries).unwrap_or(u32::MAX)
}

/// Converts a message of this server. Skips malformed parts and returns their number.
pub(in crate::farm) fn read_event(
    node: &NodeId,
    event: WatchEvent,
) -> (Option<WatchUpdate>, usize) {
    let browser_sshd = BrowserSshd::from_wire(&event);
    let (kind, changes) = match event.what {
        None => (UpdateKind::Changes, v1::Changes::default()),
        Some(WireWhat::Changes(changes)) => (UpdateKind::Changes, changes),
        Some(WireWhat::Snapshot(all)) => {
            let changes = v1::Changes {
                upserted: all.sessions,
                reserved_users: all.reserved_users,
                ..v1::Changes::default()
            };
            if all.lacks_x2go_sessions {
                (UpdateKind::PartialSnapshot, changes)
            } else {
                (UpdateKind::Snapshot, changes)
            }
        }
    };
    let mut n_invalid = 0;
    let session_id = |id: String| SessionId::parse(&id);
    let user = |user: String| Username::parse(&user);
    let changes = Changes {
        upserted: read_all(changes.upserted, Session::try_from, &mut n_invalid),
        removed: read_all(changes.removed_session_ids, session_id, &mut n_invalid),
        reserved: read_all(changes.reserved_users, user, &mut n_invalid),
        released: read_all(changes.released_users, user, &mut n_invalid),
        forgotten: read_all(changes.forgotten_session_ids, session_id, &mut n_invalid),
    };
    let profiles = read_all(
        event.profiles,
        |count| SessionProfileId::parse(&count.profile).map(|profile| (profile, count.sessions)),
        &mut n_invalid,
    );
    let failed_starts = read_all(
        event.failed_starts,
        |failed| {
            let start = proto::FailedStart::from_wire(&failed).ok_or(());
            start.map(|start| FailedStart {
                start,
                is_revoked: failed.is_revoked,
            })
        },
        &mut n_invalid,
    );
    let state = event
        .state
        .and_then(|state| NodeState::try_from(state).ok());
    let Some(state) = state else {
        return (None, n_invalid + 1);
    };
    let update = WatchUpdate {
        state,
        profiles: profiles.into_iter().collect(),
        max_sessions: event.max_sessions,
        installs_keys: event.installs_keys,
        browser_sshd,
        problems: event.problems.map(|all| {
            let problems = all.problems.into_iter().take(MAX_PROBLEMS);
            problems
                .map(|problem| proto::Problem::from_server(problem, node.as_str()))
                .collect()
        }),
        clock_difference: event
            .time
            .abs_diff(milliseconds(Clock::system().since_epoch())),
        kind,
        changes,
        failed_starts,
        starts: event.starts.map(Into::into),
        notices: NoticeChanges {
            upserted: event.notices.iter().filter_map(Notice::from_wire).collect(),
            withdrawn: event.withdrawn_notices,
        },
    };
    (Some(update), n_invalid)
}

/// Converts all values that are valid, and counts the others.
fn read_all<W, T, E>(
    wire: Vec<W>,
    read: impl Fn(W) -> Result<T, E>,
    n_invalid: &mut usize,
) -> Vec<T> {
    let before = wire.len();
    let good: Vec<T> = wire
        .into_iter()
        .filter_map(|item| read(item).ok())
        .collect();
    *n_invalid += before - good.len();
    good
}

/// Problems of one server. Agents send fewer.
const MAX_PROBLEMS: usize = 100;

/// The cost of a message without entries. With [`PER_ENTRY`], a server can report more than 600 logins per
/// second.
const PER_MESSAGE: Duration = Duration::from_millis(1);
/// The cost of a session or reservation in a message: more time than the view needs for it.
const PER_ENTRY: Duration = Duration::from_micros(500);
/// The additional cost of malformed data. Agents send none, so it delays only hostile servers.
const INVALID: Duration = Duration::from_secs(1);
/// The time that a server can spend in advance: enough for two snapshots with as many sessions as the view
/// accepts.
const BURST: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::v1;
    use tokio::time::Instant;

    use super::{UpdateKind, WatchUpdate, cost_of, read_event, wait_for_turn};
    use crate::farm::view::testing::{node, state};

    #[test]
    fn malformed_sessions_are_skipped_and_counted() {
        let good = v1::Session {
            id: "alice-50".to_owned(),
            user: "alice".to_owned(),
            state: v1::SessionState::Running.into(),
            ..v1::Session::default()
        };
        let malformed = [
            v1::Session {
                id: "a|b".to_owned(),
                ..good.clone()
            },
            v1::Session {
                user: "../x".to_owned(),
                ..good.clone()
            },
            v1::Session {
                state: 0,
                ..good.clone()
            },
        ];
        let snapshot = v1::Snapshot {
            sessions: malformed.into_iter().chain([good]).collect(),
            reserved_users: vec!["bob".to_owned(), String::new()],
            ..v1::Snapshot::default()
        };
        let event = v1::WatchEvent {
            state: Some(state(1, 1, 0).into()),
            what: Some(v1::watch_event::What::Snapshot(snapshot)),
            ..v1::WatchEvent::default()
        };
        let (update, n_invalid) = read_event(&node("s1"), event);
        assert_eq!(n_invalid, 4);
        let WatchUpdate { kind, changes, .. } = update.unwrap();
        assert_eq!(kind, UpdateKind::Snapshot);
        assert_eq!((changes.upserted.len(), changes.reserved.len()), (1, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn server_that_sends_too_much_is_slowed_down() {
        let snapshot = |n_sessions| v1::WatchEvent {
            what: Some(v1::watch_event::What::Snapshot(v1::Snapshot {
                sessions: vec![v1::Session::default(); n_sessions],
                ..v1::Snapshot::default()
            })),
            ..v1::WatchEvent::default()
        };
        let start = Instant::now();
        let mut spent_until = start;
        for _ in 0..50 {
            wait_for_turn(&mut spent_until, cost_of(&snapshot(100))).await;
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        for _ in 0..3 {
            wait_for_turn(&mut spent_until, cost_of(&snapshot(10_000))).await;
        }
        assert!(start.elapsed() > Duration::from_secs(10));
    }

    #[test]
    fn event_without_a_state_is_ignored() {
        let read = read_event(&node("s1"), v1::WatchEvent::default());
        assert_eq!(read, (None, 1));
    }
}
