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

use super::selection::{NoServer, Progress, Selection, UserSessions};
use super::without_agent::accepts_ssh;
use crate::farm::names::address_for_client;
use crate::farm::network::Network;
use crate::farm::view::{NodeView, PlacedSession, UserOnServer};
use crate::profiles::DEFAULT_SSH_PORT;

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
    let refused = refused_sessions(selection, progress).map(Ok);
    checked
        .filter_map(Result::transpose)
        .chain(refused)
        .collect()
}

/// Returns the sessions that waiting does not bring back: a drain has locked them, or their server lacks the account.
fn refused_sessions(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
) -> impl Iterator<Item = LostSession> {
    let servers = selection.view.servers_with(selection.user);
    let refusing = servers.filter(|(server, here)| {
        progress.refused_for_good.contains(&server.node)
            && here.sessions.iter().any(|it| selection.can_resume(it))
    });
    refusing.map(|(server, _)| LostSession {
        node: server.node.clone(),
        why: "refuses to resume it",
    })
}

/// Returns whether a server of the profile may have a desktop that the user is entitled to resume.
fn may_have_desktop(
    selection: &Selection<'_>,
    progress: &Progress<'_>,
    server: &NodeView,
    here: &UserOnServer<'_>,
) -> bool {
    let node = &server.node;
    if selection.mesh.position(node).is_none() || progress.refused_for_good.contains(node) {
        return false;
    }
    // A reservation may have become a session since the agent last reported.
    let is_outdated = !server.reachability.is_streaming() || progress.unresponsive.contains(node);
    let may_have_started = is_outdated && here.reservation.is_some();
    let has_ended = progress.without_session.contains(node);
    may_have_started || (!has_ended && here.sessions.iter().any(|it| selection.can_resume(it)))
}

/// Adds the user's last known sessions and reservations on servers that count as down, but whose hosts are alive.
pub(super) async fn add_without_agent(selection: &Selection<'_>, of_user: &mut UserSessions) {
    let servers = selection.view.servers_with(selection.user);
    let down = servers.filter(|(server, _)| !server.reachability.is_live());
    let checks = down.take(MAX_SERVERS).map(|(server, here)| async move {
        let is_alive = is_host_alive(selection, server).await;
        is_alive.then_some((&server.node, here))
    });
    for (node, here) in join_all(checks).await.into_iter().flatten() {
        of_user
            .sessions
            .extend(here.sessions.iter().map(|session| PlacedSession {
                node: node.clone(),
                session: session.clone(),
            }));
        of_user
            .reservations
            .extend(here.reservation.map(|_| node.clone()));
    }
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
    let has_its_address =
        |other: &NodeView| other.reachability.is_streaming() && other.address == server.address;
    if !server.reachability.is_streaming()
        && selection.view.nodes().any(|other| has_its_address(other))
    {
        return false;
    }
    if server.reachability.is_heard() {
        return true;
    }
    let network = selection.services.feed.network();
    let sshd_answers = async {
        let position = selection.mesh.position(&server.node);
        let Some((host, _)) = position.and_then(|position| selection.mesh.at(position)) else {
            return false;
        };
        accepts_ssh(
            network,
            &address_for_client(host, selection.profile.sshport),
        )
        .await
    };
    tokio::select! {
        biased;
        true = host_answers(network, server.address) => true,
        true = host_answers(network, (server.address.ip(), DEFAULT_SSH_PORT).into()) => true,
        true = sshd_answers => true,
        else => false,
    }
}

/// Returns whether a host accepts or refuses a connection. A dead one does neither. Tries several times, since the
/// kernel would repeat a lost packet only after a second.
async fn host_answers(network: &dyn Network, address: SocketAddr) -> bool {
    for _ in 0..N_PROBES {
        match timeout(PROBE_LIMIT, network.probe(address)).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => return error.kind() == ErrorKind::ConnectionRefused,
            Err(_elapsed) => {}
        }
    }
    false
}

/// The kernel of a host answers at once, however busy the host is. The probe of the address in the profile waits longer,
/// for distant hosts.
const PROBE_LIMIT: Duration = Duration::from_millis(50);
const N_PROBES: u32 = 10;
/// Servers that one login probes. Users have sessions on fewer.
const MAX_SERVERS: usize = 16;
