//! The server for a new session of a user who has one to resume.
//!
//! X2Go Client lets the user choose. It resumes a session on the server in its record, and starts a
//! new one on the server of the answer, without asking the broker again. So that server must accept
//! a new session, even if the old one is on a server that is drained or full.

use super::existing_session::try_servers_with_reservations;
use super::limits::{UserLimit, check_limits};
use super::place::place;
use super::selection::{Progress, Selection};
use crate::farm::view::UserSessions;
use crate::requests::selected::{NewSession, Selected};

/// Returns the server for a new session. `selected` has the sessions to resume.
pub(super) async fn server_for_new_session(
    selection: &Selection<'_>,
    selected: &Selected,
    max_of_user: Option<UserLimit>,
) -> NewSession {
    let mut progress = Progress::begin(selection.legacy);
    // The selected server is not asked to reserve a place for a new session, since most users resume.
    if let NewSession::Here = selected.new_session {
        return match check_limits(selection, &progress, max_of_user).await {
            Ok(()) => NewSession::Here,
            Err(_) => NewSession::Refused,
        };
    }
    let for_new_session = Selection {
        only_new: true,
        of_user: UserSessions {
            sessions: Vec::new(),
            ..selection.of_user.clone()
        },
        // Clients use one port for both servers.
        only_port: Some(selected.server.port),
        ..*selection
    };
    // A reservation from a login in the last minute counts for the limits, but is for this session.
    let reserved = try_servers_with_reservations(&for_new_session, &mut progress).await;
    let found = match reserved {
        Some(found) => Some(found),
        None if check_limits(selection, &progress, max_of_user)
            .await
            .is_err() =>
        {
            None
        }
        None => place(&for_new_session, &mut progress).await.ok(),
    };
    match found {
        Some(Selected { server, .. }) if server == selected.server => NewSession::Here,
        Some(Selected {
            server,
            agent: Some(agent),
            ..
        }) => NewSession::On(server, agent),
        _ => NewSession::Refused,
    }
}
