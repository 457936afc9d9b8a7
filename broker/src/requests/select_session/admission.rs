//! The call that asks an agent to admit a session.

use std::future::pending;

use proto::SessionRecord;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::selection::{Progress, Selection};
use crate::farm::agents::{
    ADMIT_DEADLINE, Admission, AgentLink, AskError, Attempt, Refusal, Verdict,
};
use crate::farm::view::NodeView;

/// Returns the agent's answer, with only those sessions that the client can resume.
pub(super) async fn admission(
    selection: &Selection<'_>,
    link: &AgentLink,
    server: &NodeView,
    mut attempt: Attempt,
    progress: &Progress<'_>,
) -> Result<Admission, AskError> {
    // At most twice: the answer to `only_new` has no sessions.
    loop {
        let mut answer = call(selection, link, server, attempt, progress).await?;
        let (Some(_), Verdict::Resume(records)) = (selection.browser, &mut answer.verdict) else {
            return Ok(answer);
        };
        records.retain(|record| can_resume(selection, server, record));
        if !records.is_empty() {
            return Ok(answer);
        }
        if attempt.only_existing {
            answer.verdict = Verdict::Refused(Refusal::NoSession);
            return Ok(answer);
        }
        attempt.only_new = true;
    }
}

/// Only the view knows the profile of a session.
fn can_resume(selection: &Selection<'_>, server: &NodeView, record: &SessionRecord) -> bool {
    let here = server.occupancy.of_user(selection.user);
    let known = here.sessions.iter().find(|it| it.id == record.id);
    selection.can_resume(known.unwrap_or(&record.summary()))
}

/// Returns the agent's answer. A busy server with a session of the user may take until the login's deadline,
/// because the user would get a second session elsewhere. So may one that is the last resort.
async fn call(
    selection: &Selection<'_>,
    link: &AgentLink,
    server: &NodeView,
    attempt: Attempt,
    progress: &Progress<'_>,
) -> Result<Admission, AskError> {
    let Selection {
        user,
        profile,
        proof,
        ..
    } = *selection;
    let node = &server.node;
    let is_awaited = server.reachability.is_streaming()
        && (progress.is_patient || selection.has_session_on(node));
    let limit = if is_awaited {
        ADMIT_DEADLINE.max(progress.deadline.saturating_duration_since(Instant::now()))
    } else {
        ADMIT_DEADLINE
    };
    let host = selection.live_host_of(node);
    let target = host
        .map(|(host, _)| selection.view.target_of(profile, host))
        .unwrap_or_default();
    tokio::select! {
        biased;
        answer = link.admit(user, (profile, target), attempt, proof, limit) => answer,
        // A probe does not take the detour.
        () = host_is_lost(selection, link), if is_awaited && link.through().is_none() => Err(AskError::TimedOut {
            node: node.clone(),
            limit: ADMIT_DEADLINE,
        }),
    }
}

/// Waits until an agent is late, and returns only if its host accepts no connections either. The
/// kernel of a busy host accepts them. The stream of a host that has just died still seems open.
async fn host_is_lost(selection: &Selection<'_>, link: &AgentLink) {
    let user = selection.user;
    let node = link.node();
    sleep(ADMIT_DEADLINE / 2).await;
    let probe = selection.services.feed.network().probe(link.address());
    let connected = timeout(ADMIT_DEADLINE / 2, probe).await;
    if connected.is_ok_and(|connected| connected.is_ok()) {
        if selection.has_session_on(node) {
            info!(%user, %node, "waiting for the busy server with the user's session");
        }
        pending::<()>().await;
    }
}
