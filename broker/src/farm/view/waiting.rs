//! The users who have had to wait for a server, and an operator's decision to end that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::Username;
use tokio::time::Instant;

/// The users who wait for one server. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// When each user's last login began to wait.
    pub(super) told: Arc<BTreeMap<Username, Instant>>,
    /// When an operator has ended the wait.
    ended_at: Option<Instant>,
}

impl Waiting {
    pub(super) fn add(&mut self, user: Username, now: Instant) {
        let told = Arc::make_mut(&mut self.told);
        told.retain(|_, at| now < *at + KEPT_FOR);
        if told.len() < MAX_USERS {
            told.insert(user, now);
        }
    }

    pub(super) fn end(&mut self, now: Instant) {
        self.ended_at = Some(now);
    }

    /// The server has failed, or works again. An operator's decision and the list of users hold for one outage.
    pub(super) fn note_change(&mut self, can_serve: bool) {
        self.ended_at = None;
        if can_serve {
            self.told = Arc::default();
        }
    }

    /// Returns whether an operator has decided that nobody waits for this server.
    pub fn has_ended(&self, now: Instant) -> bool {
        self.ended_at.is_some_and(|at| now < at + KEPT_FOR)
    }
}

/// How long a waiting user is listed, and an operator's decision holds at most.
const KEPT_FOR: Duration = runtime::DAY;
/// More users than have a session on one server.
const MAX_USERS: usize = 5_000;
