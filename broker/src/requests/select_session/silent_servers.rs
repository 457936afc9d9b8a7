//! Servers that have a session of the user, but whose agents can't resume it now.
//!
//! On another server, the user would get a second, empty desktop. So as long as the host is alive, the
//! login waits, and then tells the user to try again. `other-server-after` limits how long.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use proto::{NodeId, Session};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::selection::{NoServer, Progress, Selection};
use super::without_agent::accepts_ssh;
use crate::farm::names::address_for_client;
use crate::farm::view::{NodeView, PlacedSession, UserOnServer};
use crate::net::probe::is_open;

/// A session that the user does not get back.
pub(super) struct LostSession {
    node: NodeId,
    why: &'static str,
}

/// Fails if the user has to wait for a server of the profile. Otherwise, returns the sessions that a new one leaves
/// behind. The servers with sessions of the user have been asked, and none has accepted.
pub(super) async fn check_silent_servers(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
) -> Result<Vec<LostSession>, NoServer> {
    let Selection { view, user, .. } = *selection;
    let servers = view
        .servers_with(user)
        .filter(|(server, here)| may_have_desktop(selection, progress, server, here));
    let checks = servers.take(MAX_SERVERS).map(|(server, here)| async move {
        let since = view.unavailable_since(server);
        let lasted = since.map_or(Duration::ZERO, |since| Instant::now() - since);
        let why = if lasted >= selection.other_server_after {
            "has not been available for too long"
        } else if is_host_alive(selection, server).await {
            return Err(NoServer::waiting_for(&server.node));
        } else {
            "is down"
        };
        let node = server.node.clone();
        let has_session = here.sessions.iter().any(Session::is_resumable);
        Ok(has_session.then_some(LostSession { node, why }))
    });
    let checked = join_all(checks).await.into_iter();
    checked.filter_map(Result::transpose).collect()
}

/// Returns whether a server of the profile may have a desktop that the user is entitled to resume.
fn may_have_desktop(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
    server: &NodeView,
    here: &UserOnServer,
) -> bool {
    let node = &server.node;
    if selection.mesh.position(node).is_none() || progress.refused_for_good.contains(node) {
        return false;
    }
    // A reservation may have become a session since the agent last reported.
    let is_outdated = !server.followed || progress.unresponsive.contains(node);
    let may_have_started = is_outdated && here.reserved.is_some();
    may_have_started || here.sessions.iter().any(Session::is_resumable)
}

/// Returns the user's last known sessions on servers that count as down, but whose hosts are alive.
pub(super) async fn sessions_without_agent(selection: &Selection<'_>) -> Vec<PlacedSession> {
    let servers = selection.view.servers_with(selection.user);
    let down = servers.filter(|(server, here)| !server.live && !here.sessions.is_empty());
    let checks = down.take(MAX_SERVERS).map(|(server, here)| async move {
        let is_alive = is_host_alive(selection, server).await;
        is_alive.then_some(here.placed_on(&server.node))
    });
    let alive = join_all(checks).await.into_iter().flatten();
    alive.flatten().collect()
}

/// Tells operators that the user now has a second desktop, and why.
pub(super) fn report_second_desktop(selection: &Selection<'_>, lost: &[LostSession]) {
    let Selection { services, user, .. } = *selection;
    for LostSession { node, why } in lost {
        warn!(%user, %node, why, "a user gets a second desktop, since the first can't be resumed");
        let text = format!("got a second desktop: {node} has the first one, but {why}");
        services.feed.history().login(user, node.as_str(), text);
    }
    if !lost.is_empty() {
        services.requests.second_desktop();
    }
}

/// Returns whether another member hears the agent, or its host answers at the port of the agent or of sshd.
async fn is_host_alive(selection: &Selection<'_>, server: &NodeView) -> bool {
    // A server that was renamed reports its sessions under its new name.
    let has_its_address = |other: &NodeView| other.followed && other.address == server.address;
    if !server.followed && selection.view.nodes().any(|other| has_its_address(other)) {
        return false;
    }
    if server.is_heard() {
        return true;
    }
    let sshd_answers = async {
        let position = selection.mesh.position(&server.node);
        let Some((host, _)) = position.and_then(|position| selection.mesh.at(position)) else {
            return false;
        };
        accepts_ssh(&address_for_client(host, selection.profile.sshport)).await
    };
    let (at_agent, at_sshd) = tokio::join!(host_answers(server.address), sshd_answers);
    at_agent || at_sshd
}

/// Returns whether a host accepts or refuses a connection. A dead one does neither.
async fn host_answers(address: SocketAddr) -> bool {
    match timeout(PROBE_LIMIT, is_open(address)).await {
        Ok(Ok(())) => true,
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
        Err(_elapsed) => false,
    }
}

/// The kernel of a host answers at once, however busy the host is.
const PROBE_LIMIT: Duration = Duration::from_millis(250);
/// Servers that one login probes. Users have sessions on fewer.
const MAX_SERVERS: usize = 16;
