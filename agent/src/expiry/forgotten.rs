//! Ends sessions that their users have forgotten: those that were suspended for too long.
//!
//! Only root sets the limits, here or on the brokers, so no broker's daemon can end the sessions of a farm. Between
//! its limit and its end, each session has a notice: the agent tells the user, and must see all the time that
//! the session is beyond its limit. So a wrong limit that is corrected in time ends no session. Ages and the
//! notice are measured with the monotonic clock. The notice pauses while users can't resume, and begins again with each
//! start of the agent.

mod countdown;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::notice::{Cause, Kind, Notice};
use proto::{Readiness, Session, SessionId};
use runtime::{Clock, LogLimit};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::SessionLimits;
use crate::inventory::Inventory;
use crate::operations::Operations;
use crate::rules::{RulesWatch, groups_of};
use crate::shim_client::Act;
use countdown::{Countdowns, Sighting};

/// Ends forgotten sessions.
#[derive(Debug)]
pub struct Forgotten {
    pub(crate) rules: RulesWatch,
    pub(crate) inventory: Inventory,
    pub(crate) operations: Operations,
    pub(crate) clock: Clock,
}

/// A session that may be beyond its limit.
#[derive(Clone, Debug)]
struct Suspended {
    session: Session,
    age: Duration,
    /// None if its limits are not known, because the groups of its user are not.
    exceeded: Option<Exceeded>,
}

/// Whether a session is beyond its limits.
#[derive(Clone, Copy, Debug)]
struct Exceeded {
    usual: bool,
    /// The limit for a full server.
    if_full: bool,
}

impl Forgotten {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut rules = self.rules.clone();
        let mut usual = Countdowns::default();
        let mut if_full = Countdowns::default();
        loop {
            let checking = async {
                let begun = Instant::now();
                let was_open = self.can_resume();
                let notice = rules.borrow().suspended.notice;
                let _changed_or_due =
                    timeout(notice.clamp(SHORTEST_INTERVAL, INTERVAL), rules.changed()).await;
                let current = Arc::clone(&rules.borrow());
                if was_open && self.can_resume() {
                    return self
                        .check(&current.suspended, &mut usual, &mut if_full)
                        .await;
                }
                usual.pause(begun.elapsed());
                if_full.pause(begun.elapsed());
            };
            if stop.run_until_cancelled(checking).await.is_none() {
                return;
            }
        }
    }

    /// Returns whether users could resume their sessions. If not, the known sessions may be outdated, too.
    fn can_resume(&self) -> bool {
        match self.inventory.state().readiness {
            Readiness::Ready | Readiness::Full => true,
            Readiness::Draining(drain) => !drain.is_closed(self.clock.since_epoch()),
            Readiness::NotReady { .. } | Readiness::Leaving => false,
        }
    }

    /// Warns users, and ends the sessions whose notice is over. `usual` and `if_full` have those beyond the two limits.
    async fn check(
        &self,
        limits: &SessionLimits,
        usual: &mut Countdowns,
        if_full: &mut Countdowns,
    ) {
        let suspended = self.suspended(limits).await;
        let notice = limits.notice;
        let now = self.clock.since_epoch();
        let sightings = |is_beyond: fn(Exceeded) -> bool| {
            suspended.iter().map(move |one| Sighting {
                session: &one.session.id,
                age: one.age,
                is_beyond: one.exceeded.map(is_beyond),
            })
        };
        usual.update(sightings(|exceeded| exceeded.usual), notice, now);
        if_full.update(sightings(|exceeded| exceeded.if_full), notice, now);
        self.warn(&suspended, usual, if_full);
        for forgotten in suspended.iter().filter(|it| usual.is_over(&it.session.id)) {
            self.end(forgotten, Cause::Limit).await;
        }
        // Only one at a time, since the server is not full afterwards.
        for longest in suspended
            .iter()
            .filter(|it| if_full.is_over(&it.session.id))
        {
            let is_full = self.inventory.state().readiness == Readiness::Full;
            if !is_full || self.end(longest, Cause::FullServer).await {
                return;
            }
        }
    }

    /// Tells users when their sessions will end, and when a full server may end them earlier.
    fn warn(&self, suspended: &[Suspended], usual: &Countdowns, if_full: &Countdowns) {
        let mut warnings = Vec::new();
        for Suspended { session, .. } in suspended {
            let certain = usual.date(&session.id);
            let possible = if_full.date(&session.id);
            let earlier = possible.filter(|date| certain.is_none_or(|certain| *date < certain));
            for (date, cause) in [(certain, Cause::Limit), (earlier, Cause::FullServer)] {
                warnings.extend(date.map(|date| Notice::new(session, Kind::WillEnd, cause, date)));
            }
        }
        let causes = [Cause::Limit, Cause::FullServer];
        self.inventory
            .set_warnings(&causes, warnings, Duration::ZERO);
    }

    /// Returns the suspended sessions that may be beyond their limits, the longest suspended first.
    async fn suspended(&self, limits: &SessionLimits) -> Vec<Suspended> {
        let Some(shortest) = limits.shortest() else {
            return Vec::new();
        };
        let mut found = Vec::new();
        let snapshot = self.inventory.snapshot();
        // A session with dependents ends with the session that they belong to, whose own limit counts.
        let independent = snapshot
            .x2go_sessions()
            .filter(|session| !session.has_dependents());
        let users = BTreeSet::from_iter(independent.map(|session| &session.user));
        let is_limited =
            |session: &&Session| !(session.has_dependents() && users.contains(&session.user));
        for session in snapshot.x2go_sessions().filter(is_limited) {
            let age = self.inventory.suspended_for(&session.id);
            found.extend(
                age.filter(|age| *age >= shortest)
                    .map(|age| (session.clone(), age)),
            );
        }
        found.sort_by_key(|(session, age)| (Reverse(age.as_secs()), session.last_used));

        let users = found.iter().map(|(session, _)| session.user.clone());
        let groups = groups_of(users.collect(), limits).await;
        found
            .into_iter()
            .filter_map(|(session, _)| {
                // Read again: the time of the lookup must not count as notice.
                let age = self.inventory.suspended_for(&session.id)?;
                let profiles = self.inventory.possible_profiles(&session.id);
                let exceeded = groups.get(&session.user).map(|groups| {
                    let is_beyond = |is_full| {
                        let limit = limits.longest(&profiles, groups, is_full);
                        limit.is_some_and(|limit| age >= limit)
                    };
                    Exceeded {
                        usual: is_beyond(false),
                        if_full: is_beyond(true),
                    }
                });
                Some(Suspended {
                    exceeded,
                    session,
                    age,
                })
            })
            .collect()
    }

    /// Ends a session, unless it was resumed meanwhile, or is about to be. Returns whether it has ended.
    async fn end(&self, forgotten: &Suspended, cause: Cause) -> bool {
        let Session { id, user, .. } = &forgotten.session;
        self.inventory.refresh().await;
        let has_changed = self.inventory.snapshot().sessions.get(id) != Some(&forgotten.session);
        if has_changed || self.inventory.was_offered(user) {
            return false;
        }
        let suspended_for = Duration::from_secs(forgotten.age.as_secs());
        let ended = self
            .operations
            .perform(Act::Terminate, user, id, cause.into())
            .await;
        match &ended {
            Ok(()) => tracing::info!(
                %user, session = %id, ?suspended_for,
                "a session was ended because it was suspended for too long"
            ),
            Err(error) => {
                static LINES: LogLimit<SessionId> = LogLimit::new(Duration::from_secs(60 * 60));
                // The next check tries again.
                if LINES.record(id.clone()).is_some() {
                    let error = runtime::chain_text(error);
                    tracing::warn!(
                        %user, session = %id, error,
                        "a forgotten session can't be ended"
                    );
                }
            }
        }
        ended.is_ok()
    }
}

/// Time between two checks. Each asks the name service for the groups of users.
const INTERVAL: Duration = Duration::from_secs(60);
/// For short notices.
const SHORTEST_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
