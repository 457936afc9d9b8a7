//! The server for a new session of a user who has one to resume.
//!
//! X2Go Client lets the user choose. It resumes a session on the server in its record, and starts a
//! new one on the server of the answer, without asking the broker again. So that server must accept
//! a new session, even if the old one is on a server that is drained or full.

use tokio::time::Instant;

use super::existing_session::try_servers_with_reservations;
use super::limits::Turn;
use super::place::place;
use super::selection::{LOGIN_LIMIT, NoServer, Progress, Selection, UserSessions};
use crate::requests::selected::{NewSession, Selected};

/// Returns the server for a new session. `selected` has the sessions to resume.
pub(super) async fn server_for_new_session(
    selection: &Selection<'_>,
    selected: &Selected,
) -> NewSession {
    // The selected server is not asked to reserve a place for a new session, since most users resume.
    if let NewSession::Here = selected.new_session {
        let progress = Progress::begin(selection.legacy);
        let turn = Turn::without_claim(selection, &progress).await;
        return match turn.check_new(selection, &progress) {
            Ok(()) => NewSession::Here,
            Err(_) => NewSession::Refused,
        };
    }
    match reserve(selection, selected.server.port).await.ok() {
        Some(Selected { server, .. }) if server == selected.server => NewSession::Here,
        Some(Selected {
            server,
            agent: Some(agent),
            ..
        }) => NewSession::On(server, agent),
        _ => NewSession::Refused,
    }
}

/// Reserves a place on a server with this SSH port. Clients use one port for both servers.
async fn reserve(selection: &Selection<'_>, port: u16) -> Result<Selected, NoServer> {
    let for_new_session = Selection {
        only_new: true,
        of_user: UserSessions {
            sessions: Vec::new(),
            ..selection.of_user.clone()
        },
        only_port: Some(port),
        ..*selection
    };
    let mut progress = Progress::begin(selection.legacy);
    let turn = Turn::take(selection, &progress).await;
    progress.deadline = Instant::now() + LOGIN_LIMIT;
    // A reservation from a login in the last minute counts for the limits, but is for this session.
    if let Some(found) =
        try_servers_with_reservations(&for_new_session, &mut progress, &turn).await?
    {
        return Ok(found);
    }
    turn.check_new(selection, &progress)?;
    place(&for_new_session, &mut progress).await
}
