//! Asks a server to accept a session, and suspends the session first if it runs.

use proto::NodeState;
use tracing::warn;

use super::admission::admission;
use super::legacy::accept_legacy;
use super::offer::offer;
use super::selection::{Progress, Selection};
use super::take_over::suspend_if_running;
use crate::farm::agents::{Admission, AskError, Attempt, Refusal, Verdict, text_of};
use crate::farm::view::feed::FarmEvent;
use crate::farm::view::{Admitted, NodeView};
use crate::profiles::ProfileHost;
use crate::requests::selected::{NewSession, Selected, SelectedAgent};

/// Result of asking one server.
pub(super) enum ServerAnswer {
    Accepted(Selected),
    /// With the reason and the state of the server.
    Refused(Refusal, NodeState),
    /// There is no valid answer, for this reason.
    Failed(&'static str),
}

/// Which answers a login will give to its client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    /// Only a session to resume.
    Session,
    /// Also a place for a new one.
    Place,
}

/// Asks one server, and publishes the server state from its answer.
pub(super) async fn ask<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    host: &'a ProfileHost,
    node: &'a NodeView,
    attempt: Attempt,
    wanted: Wanted,
) -> ServerAnswer {
    let user = selection.user;
    let legacy = selection
        .legacy
        .iter()
        .find(|legacy| legacy.view.node == node.node);
    if let Some(legacy) = legacy {
        let Some(mut sessions) = legacy.sessions.clone() else {
            return ServerAnswer::Failed("timed out");
        };
        if selection.only_new {
            sessions.clear();
        }
        // Boxed to keep this future small: few logins need it.
        return ServerAnswer::Accepted(Box::pin(accept_legacy(selection, legacy, sessions)).await);
    }
    let Some(link) = selection.view.link(&node.node) else {
        return ServerAnswer::Failed("unavailable");
    };
    let offered = match admission(selection, link, node, attempt, progress).await {
        Ok(offered) => offered,
        Err(error) => return no_answer(selection, progress, node, &error),
    };
    let Admission { state, verdict } =
        suspend_if_running(selection, progress, link, node, attempt, offered).await;
    let is_admitted = verdict == Verdict::Admitted;
    let admitted = is_admitted.then(|| Admitted {
        user: user.clone(),
        profile: selection.profile.id.clone(),
        node: node.node.clone(),
        revision: state.revision(),
    });
    if let Some(admitted) = &admitted
        && wanted == Wanted::Place
    {
        selection.services.peers.claims().admit(admitted.clone());
    }
    selection.services.feed.report(FarmEvent::Answered {
        node: node.node.clone(),
        state: state.clone(),
        admitted,
    });
    let resume = match verdict {
        Verdict::Refused(refusal @ Refusal::WrongNode) => {
            return ServerAnswer::Failed(text_of(refusal));
        }
        Verdict::Refused(refusal @ Refusal::NoSession) => {
            progress.without_session.insert(&node.node);
            return ServerAnswer::Refused(refusal, state);
        }
        Verdict::Refused(refusal) => {
            selection.services.requests.refused(text_of(refusal));
            progress.refused.insert(&node.node);
            if !matches!(refusal, Refusal::NotReady | Refusal::Leaving) {
                progress.refused_for_good.insert(&node.node);
            }
            return ServerAnswer::Refused(refusal, state);
        }
        Verdict::Admitted => Vec::new(),
        Verdict::Resume(records) if records.iter().any(|record| record.user != *user) => {
            let node = &node.node;
            warn!(%node, %user, "an agent offered another user's session; ignoring its answer");
            return ServerAnswer::Failed("invalid answer");
        }
        Verdict::Resume(records) => records,
    };
    let agent = SelectedAgent::Mesh(node.node.clone());
    let mut selected = offer(selection, host, &node.node, agent, resume).await;
    // The state includes the reservation of an admitted user, who may have taken the last place.
    if !is_admitted && !state.readiness.is_ready() {
        selected.new_session = NewSession::Refused;
    }
    ServerAnswer::Accepted(selected)
}

fn no_answer<'a>(
    selection: &Selection<'a>,
    progress: &mut Progress<'a>,
    node: &'a NodeView,
    error: &AskError,
) -> ServerAnswer {
    warn!(
        user = %selection.user,
        node = %node.node,
        error = runtime::chain_text(error),
        "asking a server failed; trying the next one"
    );
    progress.unresponsive.insert(&node.node);
    if matches!(error, AskError::TimedOut { .. }) {
        progress.late.insert(&node.node);
    }
    selection.services.requests.refused("no answer");
    let event = FarmEvent::NoAnswer(node.node.clone());
    selection.services.feed.report(event);
    ServerAnswer::Failed(match error {
        AskError::TimedOut { .. } => "timed out",
        AskError::Unreachable { .. } => "unreachable",
        AskError::Failed { .. } => "answered with an error",
        AskError::InvalidAnswer { .. } => "invalid answer",
    })
}
