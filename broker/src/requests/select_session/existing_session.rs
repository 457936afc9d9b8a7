//! Servers on which the user already has a session or a reservation.

use std::cmp::Reverse;

use tokio::time::Instant;
use tracing::debug;

use super::ask::{ServerAnswer, Wanted, ask};
use super::limits::Turn;
use super::selection::{NoServer, Progress, Selection};
use crate::farm::agents::{Attempt, text_of};
use crate::placement::{Prior, Reason, best_first};
use crate::requests::selected::Selected;

/// Asks the servers on which the user has a session. Trying all of them avoids a new session while another
/// one could be resumed.
pub(super) async fn try_servers_with_sessions<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
) -> Option<Selected> {
    let mut servers = with_sessions(selection);
    // Any of them may have become a session that its server could not report.
    if selection.of_user.reservations.len() > 1 {
        let reserved = with_reservations(selection).into_iter();
        servers.extend(reserved.filter(|prior| !selection.has_session_on(prior.node)));
    }
    let attempt = Attempt {
        only_existing: true,
        ..selection.attempt()
    };
    try_in_order(selection, progress, servers, attempt, Wanted::Session).await
}

/// Asks the servers on which the user has a reservation, unless they have just failed to resume a session. Fails if a
/// limit forbids to use it.
pub(super) async fn try_servers_with_reservations<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    turn: &Turn,
) -> Result<Option<Selected>, NoServer> {
    let mut servers = with_reservations(selection);
    servers.retain(|prior| {
        !selection.has_session_on(prior.node) || progress.without_session.contains(prior.node)
    });
    let was_answered = |prior: &Prior<'_>| turn.was_answered(selection, prior.node);
    if servers.iter().any(was_answered) {
        servers.retain(was_answered);
    }
    if servers.is_empty() {
        return Ok(None);
    }
    turn.check_reserved(selection)?;
    let attempt = Attempt {
        // The reservation may be for another profile.
        only_existing: turn.check_profile(selection).is_err(),
        ..selection.attempt()
    };
    Ok(try_in_order(selection, progress, servers, attempt, Wanted::Place).await)
}

/// Asks these servers in order of preference, until one accepts with a wanted answer.
async fn try_in_order<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    servers: Vec<Prior<'a>>,
    attempt: Attempt,
    wanted: Wanted,
) -> Option<Selected> {
    for prior in best_first(servers) {
        if Instant::now() >= progress.deadline {
            return None;
        }
        let Some((host, node)) = selection.live_host_of(prior.node) else {
            continue;
        };
        match ask(selection, progress, host, node, attempt, wanted).await {
            ServerAnswer::Accepted(selected)
                if wanted == Wanted::Session && selected.resume.is_empty() =>
            {
                progress.without_session.insert(&node.node);
            }
            ServerAnswer::Accepted(selected) => {
                let node = &node.node;
                selection.log(node, format!("on {node}, which {}", prior.reason));
                return Some(selected);
            }
            ServerAnswer::Refused(refusal, _) => {
                let refusal = text_of(refusal);
                debug!(user = %selection.user, node = %node.node, refusal, "the user's server refused");
            }
            ServerAnswer::Failed(_) => {}
        }
    }
    None
}

/// Returns the live servers with sessions of the user.
fn with_sessions<'a>(selection: &Selection<'a>) -> Vec<Prior<'a>> {
    let mut found = Vec::new();
    for placed in &selection.of_user.sessions {
        if selection.can_resume(&placed.session)
            && let Some((_, server)) = selection.live_host_of(&placed.node)
        {
            found.push(Prior {
                reason: placed.session.state.into(),
                last_used: Reverse(placed.session.last_used),
                node: &server.node,
            });
        }
    }
    found.extend(prior_legacy_servers(selection));
    found
}

/// Returns the live servers with a reservation of the user.
fn with_reservations<'a>(selection: &Selection<'a>) -> Vec<Prior<'a>> {
    let mut found = Vec::new();
    // Their order is known, but not their times: the latest reservation is the last one.
    for (node, number) in selection.of_user.reservations.iter().zip(0..) {
        if let Some((_, server)) = selection.live_host_of(node) {
            found.push(Prior {
                reason: Reason::Reserved,
                last_used: Reverse(number),
                node: &server.node,
            });
        }
    }
    found
}

/// Returns the legacy servers with sessions of the user.
fn prior_legacy_servers<'a>(selection: &Selection<'a>) -> Vec<Prior<'a>> {
    let mut found = Vec::new();
    for legacy in selection.legacy {
        for record in legacy.sessions.iter().flatten() {
            found.push(Prior {
                reason: record.state.into(),
                // The agent reports it in the local time of its server.
                last_used: Reverse(0),
                node: &legacy.view.node,
            });
        }
    }
    found
}
