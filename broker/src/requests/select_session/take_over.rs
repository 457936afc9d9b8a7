//! Suspends a running session so that its user can resume it.
//!
//! If the session still runs, its agent suspends it and reports when this is done. The agent is
//! then asked again. If suspending failed, the session is offered all the same: the command
//! x2goresume-session suspends it, too.

use proto::notice::Cause;
use proto::{SessionId, SessionRecord, SessionState};
use tokio::time::Instant;
use tracing::{info, warn};

use super::admission::admission;
use super::selection::{LOGIN_LIMIT, Progress, Selection};
use crate::config::Offered;
use crate::farm::agents::{Admission, AgentLink, Attempt, Verdict};
use crate::farm::view::NodeView;

/// Suspends the session that an agent offers, if it runs, and returns the agent's new answer.
pub(super) async fn suspend_if_running(
    selection: &Selection<'_>,
    progress: &mut Progress<'_>,
    link: &AgentLink,
    server: &NodeView,
    attempt: Attempt,
    offered: Admission,
) -> Admission {
    let Verdict::Resume(records) = &offered.verdict else {
        return offered;
    };
    let Some(session) = session_to_suspend(selection, records) else {
        return offered;
    };
    let user = selection.user;
    let node = &server.node;
    match link
        .suspend(user, &session, selection.proof, Cause::TakeOver)
        .await
    {
        Ok(()) => info!(%user, %session, %node, "a running session is taken over"),
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, %session, %node, error, "a running session could not be suspended");
        }
    }
    // The user has already waited. The remaining steps get the usual time.
    progress.deadline = Instant::now() + LOGIN_LIMIT;
    match admission(selection, link, server, attempt, progress).await {
        Ok(now) => now,
        Err(error) => {
            let error = runtime::chain_text(&error);
            warn!(%user, %session, %node, error, "the client gets an old state of its session");
            offered
        }
    }
}

/// Returns the session to suspend: the best one, if it runs. `None` if the user is to choose.
pub(super) fn session_to_suspend(
    selection: &Selection<'_>,
    records: &[SessionRecord],
) -> Option<SessionId> {
    let best = records.first()?;
    let user_chooses = match selection.offered {
        Offered::Best => false,
        Offered::All => records.len() > 1 || n_sessions(selection) > 1,
    };
    if user_chooses || best.state != SessionState::Running || best.user != *selection.user {
        return None;
    }
    Some(best.id.clone())
}

/// Returns the number of the user's sessions on the profile's servers, according to the view.
fn n_sessions(selection: &Selection<'_>) -> usize {
    let on_mesh = selection.mesh.resumable(&selection.of_user.sessions).len();
    let on_legacy = selection
        .legacy
        .iter()
        .flat_map(|legacy| &legacy.sessions)
        .flatten()
        .count();
    on_mesh + on_legacy
}
