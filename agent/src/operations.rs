//! Operations on sessions, for brokers, operators and drains.
//!
//! The setuid program runs x2goserver's command, or sends a signal to xpra. An operation succeeds only
//! when the inventory shows the new state. At that moment, the user gets a notice with the reason.

mod desktops;

use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{SessionId, SessionRecord, SessionState, Username};
use tokio::time::{Instant, sleep, timeout_at};

use crate::inventory::{Inventory, Snapshot, has_process};
use crate::shim_client::{Act, LATE_EFFECT_TIMEOUT, ShimClient, ShimError};

/// Suspends and terminates sessions, and lists desktops. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Operations {
    inventory: Inventory,
    shim: ShimClient,
}

/// Why a session is suspended or terminated.
#[derive(Clone, Debug)]
pub struct Reason {
    pub cause: Cause,
    /// The operator who orders it; may be empty.
    pub by: String,
}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        let by = String::new();
        Self { cause, by }
    }
}

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    #[error("{user} has no X2Go session {session} here")]
    NoSuchSession { user: Username, session: SessionId },
    #[error("the session {session} has ended")]
    Ended { session: SessionId },
    #[error(transparent)]
    Failed(#[from] ShimError),
    /// The setuid program succeeded, but the state of the session did not change in time.
    #[error("the session {session} did not change its state within {ACT_TIMEOUT:?}")]
    Timeout { session: SessionId },
}

impl Operations {
    /// Creates operations that run the setuid program through `shim`, and read the new state of
    /// sessions from `inventory`.
    pub fn new(inventory: Inventory, shim: ShimClient) -> Self {
        Self { inventory, shim }
    }

    /// Suspends or terminates a session, and waits until the inventory shows it, and the process of a terminated
    /// session has ended. Succeeds at once if the session already has the requested state. xpra sessions can only
    /// be terminated.
    pub async fn perform(
        &self,
        act: Act,
        user: &Username,
        session: &SessionId,
        reason: Reason,
    ) -> Result<(), OperationError> {
        // The inventory forgets it when the session has ended.
        let record = self.inventory.record(session);
        self.change(act, user, session, reason).await?;
        if act == Act::Terminate
            && let Some(record) = record
        {
            self.end_process(user, &record).await;
        }
        Ok(())
    }

    /// Kills the process of a session that has ended, if it hangs: x2goserver only tells it to end.
    async fn end_process(&self, user: &Username, record: &SessionRecord) {
        let until = Instant::now() + END_TIMEOUT;
        while has_process(record) {
            if Instant::now() >= until {
                return self.kill(user, &record.id).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn kill(&self, user: &Username, session: &SessionId) {
        match self.shim.kill_session(user, session).await {
            Ok(()) => {
                tracing::warn!(%user, %session, "a session hung, so its processes were killed");
            }
            Err(error) => {
                let error = runtime::chain_text(&error);
                tracing::warn!(%user, %session, error, "a session hangs, and can't be killed");
            }
        }
    }

    /// Suspends or terminates a session, and waits until the inventory shows it.
    async fn change(
        &self,
        act: Act,
        user: &Username,
        session: &SessionId,
        reason: Reason,
    ) -> Result<(), OperationError> {
        let until = Instant::now() + ACT_TIMEOUT;
        self.inventory.refresh().await;
        let is_possible = act == Act::Terminate || !session.is_xpra();
        let found = match self.inventory.snapshot().sessions.get(session) {
            Some(found) if found.user == *user && is_possible => found.clone(),
            _ => {
                return Err(OperationError::NoSuchSession {
                    user: user.clone(),
                    session: session.clone(),
                });
            }
        };
        if is_done(act, Some(found.state)) {
            return Ok(());
        }
        let kind = match act {
            Act::Suspend => Kind::Suspended,
            Act::Terminate => Kind::Ended,
        };
        let outcome = Notice {
            by: reason.by,
            ..Notice::new(&found, kind, reason.cause, 0)
        };
        let is_only_one = self.inventory.expect(outcome, LATE_EFFECT_TIMEOUT);
        // Watches from now on, since the state can change before the program has ended.
        let mut effect = std::pin::pin!(self.wait_for_effect(act, session));
        tokio::select! {
            biased;
            result = &mut effect => return result,
            run = self.shim.change_session(act, user, session) => match run {
                Ok(()) | Err(ShimError::AlreadyRunning) => self.inventory.refresh().await,
                Err(error) => {
                    // A run that takes too long may still change the session.
                    if is_only_one && !matches!(error, ShimError::TimedOut) {
                        self.inventory.cancel(session, kind);
                    }
                    return Err(error.into());
                }
            },
        }
        match timeout_at(until, effect).await {
            Ok(result) => result,
            Err(_elapsed) => Err(OperationError::Timeout {
                session: session.clone(),
            }),
        }
    }

    /// Waits until the inventory shows the requested state. Fails if a session ends instead of being
    /// suspended.
    async fn wait_for_effect(&self, act: Act, session: &SessionId) -> Result<(), OperationError> {
        let mut snapshots = self.inventory.snapshots();
        let has_ended = snapshots
            .wait_for(|snapshot| is_done(act, state_of(snapshot, session)))
            .await
            .is_ok_and(|snapshot| state_of(&snapshot, session).is_none());
        if act == Act::Suspend && has_ended {
            return Err(OperationError::Ended {
                session: session.clone(),
            });
        }
        Ok(())
    }
}

/// Returns the state of a session. None if it has ended.
fn state_of(snapshot: &Snapshot, session: &SessionId) -> Option<SessionState> {
    snapshot.sessions.get(session).map(|session| session.state)
}

/// Returns whether an operation has nothing left to do.
fn is_done(act: Act, state: Option<SessionState>) -> bool {
    match act {
        Act::Suspend => state != Some(SessionState::Running),
        Act::Terminate => state.is_none(),
    }
}

/// Maximum time until a session has the requested state. Timeouts of callers are slightly longer.
pub const ACT_TIMEOUT: Duration = Duration::from_secs(18);

/// Processes of sessions end within a second or two.
const END_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
