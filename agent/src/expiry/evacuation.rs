//! Suspends or terminates all sessions when the deadline of a drain has passed. A drain is an operator's
//! order to accept no new sessions.
//!
//! A task compares the current sessions with the current drain, and keeps no persistent state.
//! So it also handles sessions that start later, and continues after a restart of the agent.
//! When an operator ends or changes the drain, the task starts no further operations; those
//! that run already finish.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::notice::Cause;
use proto::{AtDeadline, Readiness, Session, SessionId, SessionState, Username};
use runtime::Clock;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::inventory::Inventory;
use crate::operations::{OperationError, Operations};
use crate::shim_client::Act;

/// Suspends or terminates the sessions of this server at the deadline of its drain, until `stop`.
pub async fn run(
    inventory: Inventory,
    operations: Operations,
    clock: Clock,
    stop: CancellationToken,
) {
    let mut snapshots = inventory.snapshots();
    let mut last_attempts = BTreeMap::<SessionId, Instant>::new();
    let mut last_errors = BTreeMap::<SessionId, String>::new();
    let mut running = JoinSet::new();
    // The handles only tell whether the operation for this user has finished.
    let mut busy_users = BTreeMap::<Username, AbortHandle>::new();
    loop {
        let snapshot = Arc::clone(&snapshots.borrow_and_update());
        if let Some(act) = due_act(&snapshot.state.readiness, clock.since_epoch()) {
            last_attempts.retain(|id, _| snapshot.sessions.contains_key(id));
            last_errors.retain(|id, _| snapshot.sessions.contains_key(id));
            busy_users.retain(|_, operation| !operation.is_finished());
            let now = Instant::now();
            for session in due_sessions(act, snapshot.sessions.values(), &last_attempts, now) {
                // Each user can have only two runs of the setuid program, and may need one for a key.
                if busy_users.len() < MAX_OPERATIONS && !busy_users.contains_key(&session.user) {
                    last_attempts.insert(session.id.clone(), now);
                    let operation = perform(operations.clone(), act, session.clone());
                    busy_users.insert(session.user.clone(), running.spawn(operation));
                }
            }
        } else {
            last_attempts.clear();
            last_errors.clear();
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(ended) = running.join_next() => {
                if let Ok((session, Err(error))) = ended
                    && last_errors.get(&session) != Some(&error)
                {
                    tracing::warn!(
                        %session, error,
                        "session operation failed at the deadline of the drain; retrying every minute"
                    );
                    last_errors.insert(session, error);
                }
            }
            changed = snapshots.changed() => if changed.is_err() {
                return;
            },
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Returns what to do with the sessions of this server now.
fn due_act(readiness: &Readiness, since_epoch: Duration) -> Option<Act> {
    // If the server is not ready, the known sessions may be outdated.
    let Readiness::Draining(drain) = readiness else {
        return None;
    };
    match drain.due(since_epoch)? {
        AtDeadline::Accept => None,
        AtDeadline::Suspend => Some(Act::Suspend),
        AtDeadline::Terminate => Some(Act::Terminate),
    }
}

/// Returns the sessions that `act` still has to be applied to, and that were not tried within
/// [`RETRY_INTERVAL`]. Those without an attempt come first, so that failing ones don't delay them.
fn due_sessions<'a>(
    act: Act,
    sessions: impl Iterator<Item = &'a Session>,
    last_attempts: &BTreeMap<SessionId, Instant>,
    now: Instant,
) -> Vec<&'a Session> {
    let mut due = Vec::new();
    for session in sessions {
        let is_affected = match act {
            Act::Suspend => session.state == SessionState::Running && !session.id.is_xpra(),
            Act::Terminate => true,
        };
        let was_just_tried = last_attempts
            .get(&session.id)
            .is_some_and(|last| now.duration_since(*last) < RETRY_INTERVAL);
        if is_affected && !was_just_tried {
            due.push(session);
        }
    }
    due.sort_by_key(|session| last_attempts.get(&session.id));
    due
}

/// Suspends or terminates a session. Returns its ID, and why the operation failed.
async fn perform(
    operations: Operations,
    act: Act,
    session: Session,
) -> (SessionId, Result<(), String>) {
    let Session { id, user, .. } = session;
    let result = match operations
        .perform(act, &user, &id, Cause::Drain.into())
        .await
    {
        Ok(()) => {
            tracing::info!(
                %user, session = %id, %act,
                "session operation done at the deadline of the drain"
            );
            Ok(())
        }
        // The next check decides again.
        Err(OperationError::NoSuchSession { .. } | OperationError::Ended { .. }) => Ok(()),
        Err(error @ (OperationError::Failed(_) | OperationError::Timeout { .. })) => {
            Err(runtime::chain_text(&error))
        }
    };
    (id, result)
}

/// One less than the limit of the setuid program, to keep one for brokers and operators.
const MAX_OPERATIONS: usize = 3;
/// Maximum delay after the deadline.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Limits the effort for sessions that can't be stopped or start again each time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests;
