//! Handler of the streaming `Watch` RPC.
//!
//! It sends a snapshot, then each change; the last one says that this server is leaving. A subscriber
//! that falls behind gets a new snapshot instead of the missed changes.

use std::sync::Arc;

use proto::notice::{Kind, Notice};
use proto::screen::{BrowserAccess, BrowserSshd};
use proto::v1::watch_event::What;
use proto::{FailedStart, Problem, Session, SessionId, SessionState, Username, v1};
use runtime::{Clock, milliseconds};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::inventory::Snapshot;
use crate::keys::KeysState;

/// What the events contain.
#[derive(Debug)]
pub struct Sources {
    pub snapshots: watch::Receiver<Arc<Snapshot>>,
    pub keys: watch::Receiver<KeysState>,
    pub browser_sshd: watch::Receiver<BrowserAccess>,
    pub problems: watch::Receiver<Arc<[Problem]>>,
    pub clock: Clock,
}

/// Sends events until the subscriber leaves, or `stop`.
pub async fn run(
    sources: Sources,
    to_subscriber: mpsc::Sender<Result<v1::WatchEvent, Status>>,
    stop: CancellationToken,
) {
    tokio::select! {
        biased;
        () = to_subscriber.closed() => {}
        // Before `stop`, so that changes until then are sent.
        () = send_all(sources, &to_subscriber) => {}
        () = stop.cancelled() => {}
    }
}

async fn send_all(sources: Sources, to_subscriber: &mpsc::Sender<Result<v1::WatchEvent, Status>>) {
    let Sources {
        mut snapshots,
        mut keys,
        mut browser_sshd,
        mut problems,
        clock,
    } = sources;
    let mut last: Option<Arc<Snapshot>> = None;
    let mut sent_problems: Arc<[Problem]> = Arc::default();
    loop {
        let current_problems = Arc::clone(&problems.borrow_and_update());
        let has_new_problems = current_problems != sent_problems;
        let snapshot = Arc::clone(&snapshots.borrow_and_update());
        last.take_if(|last| last.lacks_x2go_sessions != snapshot.lacks_x2go_sessions);
        let installs_keys = keys.borrow().installs;
        let for_browsers = BrowserSshd::to_wire(&browser_sshd.borrow_and_update());
        let event = v1::WatchEvent {
            state: Some(snapshot.state.clone().into()),
            what: Some(match &last {
                Some(last) => What::Changes(changes(last, &snapshot)),
                None => What::Snapshot(v1::Snapshot {
                    sessions: sessions_to_wire(snapshot.sessions.values()),
                    reserved_users: users_to_wire(&snapshot.reserved),
                    lacks_x2go_sessions: snapshot.lacks_x2go_sessions,
                }),
            }),
            profiles: profiles_to_wire(&snapshot),
            installs_keys,
            max_sessions: snapshot.max_sessions,
            problems: (last.is_none() || has_new_problems)
                .then(|| problems_to_wire(&current_problems)),
            failed_starts: last
                .as_ref()
                .map_or_else(Vec::new, |last| new_failures(last, &snapshot)),
            starts: last
                .as_ref()
                .is_none_or(|last| last.starts != snapshot.starts)
                .then(|| (&snapshot.starts).into()),
            time: milliseconds(clock.since_epoch()),
            notices: new_notices(last.as_deref(), &snapshot)
                .map(Into::into)
                .collect(),
            withdrawn_notices: last
                .iter()
                .flat_map(|last| last.notices.keys().copied())
                .filter(|id| !snapshot.notices.contains_key(id))
                .collect(),
            ..for_browsers
        };
        sent_problems = current_problems;
        let is_behind = to_subscriber.capacity() == 0;
        if to_subscriber.send(Ok(event)).await.is_err() {
            return;
        }
        // After a long wait, the next event is a new snapshot. Changes would not tell the end of a
        // reservation that was also made meanwhile, and which a replica knows from the answer to `Admit`.
        last = if is_behind { None } else { Some(snapshot) };
        let keys_changed = async {
            keys.wait_for(|keys| keys.installs != installs_keys)
                .await
                .is_ok()
        };
        tokio::select! {
            biased;
            changed = snapshots.changed() => if changed.is_err() {
                return;
            },
            changed = problems.changed() => if changed.is_err() {
                return;
            },
            true = keys_changed => {}
            Ok(()) = browser_sshd.changed() => {}
        }
    }
}

fn changes(before: &Snapshot, now: &Snapshot) -> v1::Changes {
    let is_changed = |session: &&Session| before.sessions.get(&session.id) != Some(*session);
    let has_ended = |id: &&SessionId| !now.sessions.contains_key(*id);
    let removed = before.sessions.keys().filter(has_ended);
    let forgotten = new_notices(Some(before), now)
        .filter(|notice| notice.kind == Kind::Ended && notice.is_of_limit())
        .map(|notice| &notice.session);
    v1::Changes {
        upserted: sessions_to_wire(now.sessions.values().filter(is_changed)),
        removed_session_ids: removed.map(SessionId::to_string).collect(),
        reserved_users: users_to_wire(now.reserved.difference(&before.reserved)),
        released_users: users_to_wire(before.reserved.difference(&now.reserved)),
        forgotten_session_ids: forgotten.map(SessionId::to_string).collect(),
    }
}

/// Returns the notices that are new or have changed since the last snapshot.
fn new_notices<'a>(
    before: Option<&'a Snapshot>,
    now: &'a Snapshot,
) -> impl Iterator<Item = &'a Notice> {
    let known = move |id| before.and_then(|before| before.notices.get(&id));
    now.notices
        .values()
        .filter(move |notice| known(notice.id) != Some(notice))
}

/// Returns the starts that have failed since the last snapshot, and those that were only slow.
fn new_failures(before: &Snapshot, now: &Snapshot) -> Vec<v1::FailedStart> {
    let has_started = |failed: &&FailedStart| {
        let is_new = |it: &Session| {
            let known = before.sessions.get(&it.id);
            let is_resumed = |known: &Session| {
                (known.state, it.state) == (SessionState::Suspended, SessionState::Running)
            };
            it.user == failed.user && known.is_none_or(is_resumed)
        };
        failed.lasted.is_none()
            && !before.reserved.contains(&failed.user)
            && now.sessions.values().any(is_new)
    };
    let new = now.starts.failed_since(&before.starts).map(Into::into);
    let slow = before.starts.failed_since(&now.starts).filter(has_started);
    let revoked = slow.map(|failed| v1::FailedStart {
        is_revoked: true,
        ..failed.into()
    });
    new.chain(revoked).collect()
}

fn profiles_to_wire(snapshot: &Snapshot) -> Vec<v1::ProfileCount> {
    snapshot
        .profiles
        .iter()
        .map(|(profile, sessions)| v1::ProfileCount {
            profile: profile.to_string(),
            sessions: *sessions,
        })
        .collect()
}

fn problems_to_wire(problems: &[Problem]) -> v1::Problems {
    v1::Problems {
        problems: problems
            .iter()
            .take(MAX_PROBLEMS)
            .cloned()
            .map(Into::into)
            .collect(),
    }
}

pub(super) fn sessions_to_wire<'a>(
    sessions: impl IntoIterator<Item = &'a Session>,
) -> Vec<v1::Session> {
    sessions.into_iter().cloned().map(Into::into).collect()
}

pub(super) fn users_to_wire<'a>(users: impl IntoIterator<Item = &'a Username>) -> Vec<String> {
    users.into_iter().map(Username::to_string).collect()
}

/// More than an operator reads for one server.
const MAX_PROBLEMS: usize = 32;

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;
    use std::time::Duration;

    use proto::v1::watch_event::What;
    use proto::{Counts, Generation, NodeState, Problem, Readiness, Username, Version};
    use runtime::Clock;
    use tokio::sync::{mpsc, watch};
    use tokio::task::JoinSet;
    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;

    use super::{Snapshot, Sources};
    use crate::keys::KeysState;

    /// The state after `n` logins. Each reservation ends with the next login but one.
    fn snapshot(n: u32) -> Arc<Snapshot> {
        let users = (n.saturating_sub(2)..n).map(|n| Username::parse(&format!("user{n}")).unwrap());
        let reserved: BTreeSet<Username> = users.collect();
        let state = NodeState {
            demand: None,
            generation: Generation(7),
            version: Version(u64::from(n)),
            counts: Counts::default(),
            load: None,
            readiness: Readiness::Ready,
            shutdown_at: None,
            drained_at: None,
            planned: None,
            closes_soon: false,
        };
        Arc::new(Snapshot {
            shortage: None,
            maintenance: None,
            lacks_x2go_sessions: false,
            state,
            profiles: BTreeMap::new(),
            sessions: BTreeMap::new(),
            reserved,
            starts: proto::StartReport::default(),
            blame: None,
            max_sessions: None,
            notices: Arc::default(),
        })
    }

    #[tokio::test]
    async fn slow_subscriber_gets_a_new_snapshot() {
        let (published, snapshots) = watch::channel(snapshot(1));
        let (_keys, keys) = watch::channel(KeysState::default());
        let (_board, problems) = watch::channel(Arc::default());
        let sources = Sources {
            snapshots,
            keys,
            browser_sshd: watch::channel(Err(String::new())).1,
            problems,
            clock: Clock::system(),
        };
        let (to_subscriber, mut events) = mpsc::channel(2);
        let mut tasks = JoinSet::new();
        let stop = CancellationToken::new();
        tasks.spawn(super::run(sources, to_subscriber, stop));
        // More changes than fit into the queue, while the subscriber reads nothing.
        for n in 2..=20 {
            published.send_replace(snapshot(n));
            tokio::task::yield_now().await;
        }
        let (mut reserved, mut n_snapshots, mut version) = (BTreeSet::new(), 0, 0);
        while version < 20 {
            let event = timeout(TIMEOUT, events.recv()).await.unwrap();
            let event = event.unwrap().unwrap();
            let state = event.state.unwrap();
            assert!(state.version > version, "{state:?} after {version}");
            version = state.version;
            match event.what.unwrap() {
                What::Snapshot(snapshot) => {
                    reserved = snapshot.reserved_users.into_iter().collect();
                    n_snapshots += 1;
                }
                What::Changes(changes) => {
                    reserved.retain(|user| !changes.released_users.contains(user));
                    reserved.extend(changes.reserved_users);
                }
            }
        }
        let expected = ["user18", "user19"].map(str::to_owned);
        assert_eq!(reserved, BTreeSet::from(expected));
        assert!(n_snapshots >= 2, "no snapshot replaced the missed changes");
        drop(events);
        let ended = timeout(TIMEOUT, tasks.join_next()).await;
        assert!(ended.is_ok(), "the stream did not end");
    }

    #[tokio::test]
    async fn problem_that_appears_later_is_sent() {
        let (_published, snapshots) = watch::channel(snapshot(1));
        let (_keys, keys) = watch::channel(KeysState::default());
        let (board, problems) = watch::channel(Arc::default());
        let sources = Sources {
            snapshots,
            keys,
            browser_sshd: watch::channel(Err(String::new())).1,
            problems,
            clock: Clock::system(),
        };
        let (to_subscriber, mut events) = mpsc::channel(2);
        let mut tasks = JoinSet::new();
        tasks.spawn(super::run(sources, to_subscriber, CancellationToken::new()));
        let disk = Problem::new(proto::Code::DiskFull, "the disk is full");
        for expected in [vec![], vec![disk], vec![]] {
            board.send_replace(expected.clone().into());
            loop {
                let event = timeout(TIMEOUT, events.recv()).await.unwrap();
                let sent = event.unwrap().unwrap().problems;
                if sent == Some(super::problems_to_wire(&expected)) {
                    break;
                }
            }
        }
    }

    const TIMEOUT: Duration = Duration::from_secs(20);
}
