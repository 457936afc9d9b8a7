//! Tells agents whose logins have ended, so that they remove temporary keys and refuse proofs.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use logins::ended_logins::{EndTimes, EndedLogins, Scope};
use proto::{Generation, NodeId};
use runtime::{Clock, DAY, milliseconds};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::view::NodeView;
use super::view::feed::FeedHandle;

/// When the logins of each user were last ended.
type Ends = Arc<BTreeMap<String, u64>>;

/// Runs until `stop`. An agent that was down, or has missed a call, is told as soon as it is connected.
pub(crate) async fn tell_agents(
    feed: FeedHandle,
    ended: EndedLogins,
    clock: Clock,
    stop: CancellationToken,
) {
    let rounds = async {
        let mut times = ended.watch();
        let mut ends = Ends::default();
        // What each agent process has confirmed.
        let mut told = HashMap::<NodeId, (Generation, Ends)>::new();
        times.mark_changed();
        loop {
            if let Ok(Ok(())) = timeout(ROUND, times.changed()).await {
                let recent = recent_ends(&times.borrow_and_update(), clock.since_epoch());
                if recent != *ends {
                    ends = Arc::new(recent);
                }
            }
            if ends.is_empty() {
                continue;
            }
            let view = feed.view();
            told.retain(|node, (generation, _)| {
                view.node(node)
                    .is_some_and(|server| server.state.generation == *generation)
            });
            let mut calls = Vec::new();
            for server in view
                .nodes()
                .filter(|server| server.reachability.is_streaming())
            {
                let known = told.get(&server.node).map(|(_, known)| known);
                if !known.is_some_and(|known| Arc::ptr_eq(known, &ends)) {
                    calls.push(tell(server, known.cloned().unwrap_or_default(), &ends));
                }
            }
            let mut answers = stream::iter(calls).buffer_unordered(MAX_CALLS);
            while let Some(answer) = answers.next().await {
                if let Some(server) = answer {
                    told.insert(
                        server.node.clone(),
                        (server.state.generation, Arc::clone(&ends)),
                    );
                }
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// A logout concerns only one cookie, whose key was for one connection.
fn recent_ends(times: &EndTimes, now: Duration) -> BTreeMap<String, u64> {
    let oldest = milliseconds(now.saturating_sub(TOLD_FOR));
    let of_users = times.iter().filter_map(|(scope, until)| match scope {
        Scope::User(name) if *until >= oldest => Some((name.clone(), *until)),
        Scope::User(_) | Scope::Login(_) => None,
    });
    of_users.collect()
}

/// Sends what an agent does not know yet. Returns its server, unless the call has to be repeated.
async fn tell<'a>(server: &'a NodeView, known: Ends, ends: &Ends) -> Option<&'a NodeView> {
    let is_new = |(name, until): &(&String, &u64)| known.get(*name) != Some(*until);
    let news = Vec::from_iter(
        ends.iter()
            .filter(is_new)
            .map(|(name, until)| (name.clone(), *until)),
    );
    for batch in news.chunks(MAX_BATCH) {
        if let Err(error) = server.link.as_ref()?.end_logins(batch).await {
            let error = runtime::chain_text(&error);
            debug!(node = %server.node, error, "an agent was not told which logins have ended");
            return None;
        }
    }
    Some(server)
}

/// The pause before a call is repeated.
const ROUND: Duration = Duration::from_secs(1);
/// Longer than proofs are valid by default. Agents keep what they have been told.
const TOLD_FOR: Duration = DAY;
const MAX_CALLS: usize = 64;
/// With the longest names, a request stays below the agent's limit.
const MAX_BATCH: usize = 100;
