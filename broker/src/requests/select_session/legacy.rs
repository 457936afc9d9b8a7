//! `selectsession` on servers with a legacy agent.
//!
//! Legacy agents can't admit sessions. Instead, they are asked for the user's sessions during the
//! login, all at once. A server that answers counts as accepting the session.

use proto::notice::{Cause, Kind, Notice};
use proto::{SessionRecord, Username};
use tracing::{info, warn};

use super::offer::offer;
use super::selection::Selection;
use super::take_over::session_to_suspend;
use crate::farm::view::FarmView;
use crate::legacy_agents::{
    LegacyServer, ask_all, first_answer, legacy_hosts, record_placement, servers_of, suspend,
};
use crate::live_config::Backend;
use crate::profiles::SessionProfile;
use crate::requests::selected::{Selected, SelectedAgent};
use crate::requests::services::FarmServices;

/// Queries the profile's legacy servers for the user's sessions.
pub(super) async fn legacy_servers<'p>(
    services: &FarmServices,
    backend: &Backend,
    profile: &'p SessionProfile,
    user: &Username,
    view: &FarmView,
) -> Vec<LegacyServer<'p>> {
    let mode = profile.query_mode.unwrap_or(backend.query_mode);
    let config = &backend.legacy_agents;
    let hosts = legacy_hosts(profile, mode, config, view, services.warm_up);
    if hosts.is_empty() {
        return Vec::new();
    }
    let agents = &services.legacy_agents;
    let responses = ask_all(agents, &hosts, user).await;
    servers_of(agents, &hosts, &responses)
}

/// Waits for the first of the servers that did not answer in time. This is the last resort.
pub(super) async fn wait_for_slow_server(selection: &Selection<'_>) -> Option<Selected> {
    let agents = &selection.services.legacy_agents;
    let (server, sessions) = first_answer(agents, selection.legacy, selection.user).await?;
    let node = &server.view.node;
    selection.log(
        node,
        format!("on {node}, the first slow server that answered"),
    );
    Some(accept_legacy(selection, server, sessions).await)
}

/// Prepares the login to a server with these sessions of the user.
pub(super) async fn accept_legacy(
    selection: &Selection<'_>,
    legacy: &LegacyServer<'_>,
    offered: Vec<SessionRecord>,
) -> Selected {
    let sessions = suspend_if_running(selection, legacy, offered).await;
    if sessions.is_empty() {
        record_placement(&selection.services.legacy_agents, legacy);
    }
    let agent = SelectedAgent::Legacy(legacy.agent.clone());
    offer(selection, legacy.host, &legacy.view.node, agent, sessions).await
}

/// Suspends the best session if it runs, and returns the sessions afterwards.
async fn suspend_if_running(
    selection: &Selection<'_>,
    legacy: &LegacyServer<'_>,
    offered: Vec<SessionRecord>,
) -> Vec<SessionRecord> {
    let Some(session) = session_to_suspend(selection, &offered) else {
        return offered;
    };
    let user = selection.user;
    let node = &legacy.view.node;
    let agents = &selection.services.legacy_agents;
    let listed = match suspend(agents, &legacy.agent, user, &session).await {
        Ok(listed) => listed,
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, %session, %node, error, "a running session could not be suspended");
            return offered;
        }
    };
    if let Some(taken) = offered.first() {
        let now = selection.services.clock.since_epoch().as_secs();
        let notice = Notice::new(&taken.summary(), Kind::Suspended, Cause::TakeOver, now);
        selection
            .services
            .feed
            .history()
            .legacy_session_changed(node, &notice);
    }
    // With a shared database, an agent lists the sessions of all servers.
    let is_here = |record: &SessionRecord| offered.iter().any(|known| known.id == record.id);
    let sessions: Vec<SessionRecord> = listed.into_iter().filter(is_here).collect();
    info!(%user, %session, %node, n_sessions = sessions.len(), "a running session is taken over");
    sessions
}
