//! What changes while a server is selected, and is shared by all steps.

use std::time::Duration;

use proto::NodeId;
use tokio::time::Instant;
use tracing::{debug, info};

use super::action::{Answer, Effect, Now};
use super::facts::{Applicant, Facts};
use super::presence::UserPresence;
use crate::farm::view::feed::FarmEvent;

#[derive(Debug)]
pub(super) struct Progress<'a> {
    pub(super) now: Now,
    /// The answer to the last call, until its step takes it.
    pub(super) answer: Option<Answer<'a>>,
    pub(super) presence: UserPresence<'a>,
    /// Those that the caller has not taken yet.
    pub(super) effects: Vec<Effect<'a>>,
    /// After this time, no other server is asked.
    deadline: Instant,
}

impl<'a> Progress<'a> {
    pub(super) fn begin(facts: &Facts<'a>, now: Now) -> Self {
        Self {
            now,
            answer: None,
            presence: UserPresence::new(facts),
            effects: Vec::new(),
            deadline: now.instant + ASKING_TIMEOUT,
        }
    }

    /// Gives the following calls the full [`ASKING_TIMEOUT`].
    pub(super) fn renew_deadline(&mut self) {
        self.deadline = self.now.instant + ASKING_TIMEOUT;
    }

    pub(super) fn extend_deadline(&mut self, time: Duration) {
        self.deadline += time;
    }

    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(self.now.instant)
    }

    /// Tells the farm view, before the next action.
    pub(super) fn report(&mut self, event: FarmEvent) {
        self.effects.push(Effect::Report(Box::new(event)));
    }

    /// Logs why a server was selected for a new session, and adds this to the user's history.
    pub(super) fn explain(&mut self, facts: &Facts<'_>, node: &NodeId, why: String) {
        let Applicant { user, profile, .. } = facts.applicant;
        if facts.seeks_alternative() {
            debug!(%user, profile = %profile.id, %node, why, "a new session could start");
            return;
        }
        log_placement(facts, node, &why);
        let server = node.to_string();
        self.effects
            .push(Effect::ExplainPlacement { server, text: why });
    }

    /// Like [`Self::explain`], for a server that has offered sessions.
    pub(super) fn explain_resume(&mut self, facts: &Facts<'_>, node: &NodeId, why: String) {
        log_placement(facts, node, &why);
        let server = node.to_string();
        self.effects
            .push(Effect::ExplainResume { server, text: why });
    }
}

fn log_placement(facts: &Facts<'_>, node: &NodeId, why: &str) {
    let Applicant { user, profile, .. } = facts.applicant;
    info!(%user, profile = %profile.id, %node, why, "session placed");
}

/// Time for asking the servers with a session of the user, again for those with a reservation, and again for the
/// others, except for an alternative. X2Go Client would wait much longer, but users would not.
pub(super) const ASKING_TIMEOUT: Duration = Duration::from_secs(2);
