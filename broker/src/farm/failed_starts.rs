//! Compares the failed starts of all servers, and tells their agents the result.
//!
//! An agent can't tell a fault of its server from one of a user's startup files. It needs to know whether the user fails on
//! other servers, too.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use proto::{
    Elsewhere, FailedStart, MAX_SKEW, NodeId, START_SETTLED, Session, SessionId, Username,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::view::feed::FeedHandle;
use super::view::{FarmView, NodeView};

/// Runs until `stop`. Agents report what they have been told, so the next round repeats a call that has failed.
pub async fn explain(feed: FeedHandle, stop: CancellationToken) {
    let mut comparison = Comparison::default();
    let rounds = async {
        loop {
            sleep(ROUND).await;
            let view = feed.view();
            let mut news = comparison.find_news(&view);
            fastrand::shuffle(&mut news);
            let calls = news.iter().take(MAX_CALLS);
            join_all(calls.map(|(server, starts)| tell(server, starts))).await;
        }
    };
    stop.run_until_cancelled(rounds).await;
}

async fn tell(server: &NodeView, starts: &[FailedStart]) {
    if let Some(link) = &server.link
        && let Err(error) = link.explain_starts(starts).await
    {
        let error = runtime::chain_text(&error);
        debug!(node = %server.node, error, "an agent was not told about its failed starts");
    }
}

/// Returns the failed starts of new sessions, on all servers whose reports are current.
pub(crate) fn all(view: &FarmView) -> impl Iterator<Item = (&NodeView, &FailedStart)> {
    let current = view
        .nodes()
        .filter(|server| server.reachability.is_streaming());
    let failed =
        current.flat_map(|server| server.starts.failed.iter().map(|start| (&**server, start)));
    failed.filter(|(_, start)| !start.is_resume)
}

/// What one round passes on to the next.
#[derive(Debug, Default)]
struct Comparison {
    /// For how long the new sessions of users with failed starts have been seen. This counts rounds, because the view is
    /// outdated after a pause of this broker.
    seen_for: HashMap<(NodeId, SessionId), Duration>,
}

impl Comparison {
    /// Returns the servers that lack a finding, with the starts that it is about.
    fn find_news<'a>(&mut self, view: &'a FarmView) -> Vec<(&'a NodeView, Vec<FailedStart>)> {
        let mut failing = HashMap::<&Username, Vec<&NodeId>>::new();
        for (server, start) in all(view) {
            failing.entry(&start.user).or_default().push(&server.node);
        }
        let before = std::mem::take(&mut self.seen_for);
        let mut news = BTreeMap::new();
        for (server, start) in all(view) {
            let mut elsewhere = start.elsewhere;
            let servers = failing.get(&start.user);
            if servers
                .into_iter()
                .flatten()
                .any(|node| **node != server.node)
            {
                elsewhere = elsewhere.and(Elsewhere::Fails);
            }
            for (node, session) in newer_sessions(view, &server.node, start) {
                let key = (node.clone(), session.id.clone());
                let seen_for = before
                    .get(&key)
                    .map_or(Duration::ZERO, |time| *time + ROUND);
                self.seen_for.insert(key, seen_for);
                if seen_for >= START_SETTLED {
                    elsewhere = elsewhere.and(Elsewhere::Works);
                }
            }
            if elsewhere != start.elsewhere {
                let (_, starts) = news.entry(&server.node).or_insert((server, Vec::new()));
                starts.push(FailedStart {
                    elsewhere,
                    ..start.clone()
                });
            }
        }
        news.into_values().collect()
    }
}

/// Returns the sessions with the same user and profile that other servers have started since a start has failed, unless they
/// still lack a picture.
pub(super) fn newer_sessions<'a>(
    view: &'a FarmView,
    failed_on: &'a NodeId,
    start: &'a FailedStart,
) -> impl Iterator<Item = (&'a NodeId, &'a Session)> {
    let earliest = start.time.saturating_sub(MAX_SKEW) / 1000;
    let is_newer = move |session: &&Session| {
        session.is_resumable()
            && session.profile == start.profile
            && session.started() >= Some(earliest)
    };
    view.servers_with(&start.user)
        .filter(move |(server, _)| server.node != *failed_on && server.reachability.is_streaming())
        .filter(move |(server, _)| !server.starts.lacks_picture(&start.user))
        .flat_map(move |(server, here)| {
            here.sessions
                .iter()
                .filter(is_newer)
                .map(|session| (&server.node, session))
        })
}

/// Users need longer to try again.
const ROUND: Duration = Duration::from_secs(1);
/// Agents that are called in one round. The others follow in the next ones.
const MAX_CALLS: usize = 64;

#[cfg(test)]
mod tests {
    use proto::{Elsewhere, FailedStart, Session, SessionProfileId};
    use tokio::time::Instant;

    use super::Comparison;
    use crate::farm::view::testing::{failed_start, server_with_starts, session, view_with};

    #[test]
    fn agent_learns_how_the_user_fares_on_other_servers() {
        use Elsewhere::{Both, Fails, Unknown, Works};
        let started = |seconds: u64, profile| Session {
            profile: SessionProfileId::parse(profile).ok(),
            ..session("alice", &format!("alice-50-{seconds}_stDMATE_dp24"))
        };
        let (new, old, other) = (
            started(1000, "farm"),
            started(879, "farm"),
            started(1000, "cad"),
        );
        for (known, failing, sessions, n_rounds, expected) in [
            (Unknown, "bob", vec![], 1, None),
            (Unknown, "alice", vec![], 1, Some(Fails)),
            (Fails, "alice", vec![], 1, None),
            (Unknown, "bob", vec![new.clone()], 15, None),
            (Unknown, "bob", vec![new.clone()], 16, Some(Works)),
            (Fails, "bob", vec![new], 16, Some(Both)),
            (Unknown, "bob", vec![old, other], 16, None),
        ] {
            let own = FailedStart {
                elsewhere: known,
                ..failed_start("alice", "farm")
            };
            let servers = vec![
                server_with_starts("s1", vec![own], vec![]),
                server_with_starts("s2", vec![failed_start(failing, "cad")], sessions.clone()),
            ];
            let view = view_with(servers, Instant::now());
            let mut comparison = Comparison::default();
            let news = (0..n_rounds)
                .map(|_| comparison.find_news(&view))
                .fold(Vec::new(), |_, last| last);
            let of_s1 = news.iter().find(|(server, _)| server.node.as_str() == "s1");
            let found = of_s1.map(|(_, starts)| starts[0].elsewhere);
            assert_eq!(
                found, expected,
                "{known:?} {failing} {sessions:?} {n_rounds}"
            );
        }
    }
}
