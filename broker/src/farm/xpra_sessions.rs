//! The xpra sessions of a user on all servers, for xpra gateways.

use std::sync::Arc;
use std::time::Duration;

use proto::v1::XpraServer;
use proto::{NodeId, Username};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::agents::{AgentLink, LONGEST_TIMEOUT};
use super::view::FarmView;
use crate::placement::{NewSession, Placement, PlacementKey, Server};

/// Asks all live servers at once. Those that do not answer in time are left out. A server on which the user
/// has sessions is asked for longer, also if it has just gone down: its agent is probably being restarted.
/// The best servers for a new session come first.
pub(crate) async fn xpra_sessions(
    view: &FarmView,
    user: &Username,
    key: PlacementKey,
) -> Vec<XpraServer> {
    let now = Instant::now();
    let mut asked = JoinSet::new();
    for node in view.nodes() {
        let sessions = node.occupancy.get(user).sessions;
        let has_sessions = sessions.iter().any(|session| session.id.is_xpra());
        let may_restart = has_sessions
            && node
                .reachability
                .changed_at()
                .is_some_and(|at| now < at + RESTART_TIMEOUT);
        if let Some(link) = &node.link
            && (node.reachability.is_live() || may_restart)
        {
            let (limit, until) = if has_sessions {
                (LONGEST_TIMEOUT, now + ASK_TIMEOUT)
            } else {
                (node.response_time.deadline(), now)
            };
            asked.spawn(ask(Arc::clone(link), user.clone(), limit, until));
        }
    }
    let mut servers: Vec<XpraServer> = asked.join_all().await.into_iter().flatten().collect();
    servers.retain(|server| server.may_start || !server.displays.is_empty());
    let ranking = ranking(view, user, &servers, key);
    let rank = |server: &XpraServer| {
        ranking
            .iter()
            .position(|node| *node.as_str() == server.node)
    };
    servers.sort_by_cached_key(|server| (rank(server).unwrap_or(usize::MAX), server.node.clone()));
    servers
}

/// Asks a server until it answers, but not again after `until`. The first call has this `limit`, and later ones end by then.
async fn ask(
    link: Arc<AgentLink>,
    user: Username,
    mut limit: Duration,
    until: Instant,
) -> Option<XpraServer> {
    loop {
        match link.xpra_sessions(&user, limit).await {
            Ok(found) => return Some(found),
            Err(error) if Instant::now() >= until => {
                debug!(%error, "the xpra sessions of a server are unknown");
                return None;
            }
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
        limit = until.saturating_duration_since(Instant::now());
    }
}

/// Returns the best servers for a new session, the best one first. Xpra sessions are placed like those of
/// X2Go.
fn ranking(
    view: &FarmView,
    user: &Username,
    servers: &[XpraServer],
    key: PlacementKey,
) -> Vec<NodeId> {
    let usable: Vec<Server<'_>> = servers
        .iter()
        .filter(|server| server.may_start)
        .filter_map(|server| view.node(&NodeId::parse(&server.node).ok()?))
        .map(|node| Server {
            node: &node.node,
            state: &node.state,
            placed: None,
            // It has just answered.
            suspect: false,
        })
        .collect();
    let server_at = |idx: usize| usable.get(idx).copied();
    let session = NewSession {
        user,
        profile: None,
        preferred: &[],
    };
    Placement::begin(
        session,
        usable.len(),
        server_at,
        view.placement_context(key),
    )
    .ranking()
    .cloned()
    .collect()
}

/// How long a server with sessions is asked again. Gateways wait 5 s for the whole answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(4);

/// An agent that has been down for longer is probably not being restarted.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);

/// A stopped agent refuses connections at once.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
