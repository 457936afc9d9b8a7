//! Suspends a running session on a legacy server before a client resumes it.
//!
//! The legacy agent (x2gobroker 0.0.4.3) only writes the state into the session database. x2gocleansessions
//! reads it there a few seconds later and suspends the session, about 9 s after the call (measured). Listing
//! sessions in between would reset the state, because the session still runs, and the suspension would be
//! lost. So this module lists the sessions only once, after the suspension should be complete. The state is
//! then reliable: `S` is reported only by the session's own process. A session that still runs is offered all
//! the same.

use std::time::Duration;

use proto::{SessionId, SessionRecord, Username};

use super::agent::LegacyAgent;
use super::agents::LegacyAgents;
use super::call::Call;
use super::caller::CallError;
use super::deadlines::LIST_TIMEOUT;
use super::responses::list;

/// Suspends a session and returns the user's sessions afterwards. The session may still be
/// running.
pub(crate) async fn suspend(
    agents: &LegacyAgents,
    agent: &LegacyAgent,
    user: &Username,
    session: &SessionId,
) -> Result<Vec<SessionRecord>, CallError> {
    let call = Call::Suspend(user.clone(), session.clone());
    agents.call(agent, call, LIST_TIMEOUT).await?;
    tokio::time::sleep(LIST_DELAY).await;
    list(agents, agent, user, LIST_TIMEOUT).await
}

/// Measured with a load of seven per core: suspended after 8.8 s.
const LIST_DELAY: Duration = Duration::from_secs(11);
