//! Ends sessions that their users have forgotten: those that were suspended for too long.
//!
//! The limits are in the configuration of this agent, so no broker can end the sessions of a farm. Between
//! its limit and its end, each session has a notice: the agent tells the user, and must see all the time that
//! the session is beyond its limit. So a wrong limit that is corrected in time ends no session. Ages and the
//! notice are measured with the monotonic clock. The notice pauses while users can't resume, and begins again with each
//! start of the agent. Users are not told about the limit for a full server, which may have room again when the notice
//! is over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::{Readiness, Session, SessionId, Username};
use runtime::{Clock, LogLimit};
use shim::request::Message;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::config::SuspendedLimits;
use crate::host;
use crate::inventory::Inventory;
use crate::operations::Operations;
use crate::shim_client::Act;

/// Ends forgotten sessions.
#[derive(Debug)]
pub struct Forgotten {
    pub(crate) limits: SuspendedLimits,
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

/// Sessions beyond a limit, and since when this agent has seen that.
#[derive(Debug, Default)]
struct Beyond(BTreeMap<SessionId, Instant>);

impl Forgotten {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let interval = self.limits.notice.clamp(SHORTEST_INTERVAL, INTERVAL);
        let mut usual = Beyond::default();
        let mut if_full = Beyond::default();
        loop {
            let checking = async {
                let begun = Instant::now();
                let was_open = self.can_resume();
                sleep(interval).await;
                if was_open && self.can_resume() {
                    return self.check(&mut usual, &mut if_full).await;
                }
                for since in usual.0.values_mut().chain(if_full.0.values_mut()) {
                    *since += begun.elapsed();
                }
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

    /// Ends the sessions whose notice is over. `usual` and `if_full` have those beyond the two limits.
    async fn check(&self, usual: &mut Beyond, if_full: &mut Beyond) {
        let suspended = self.suspended().await;
        let notice = self.limits.notice;
        let now = Instant::now();
        for new in usual.update(&suspended, |exceeded| exceeded.usual, now) {
            self.give_notice(new).await;
        }
        if_full.update(&suspended, |exceeded| exceeded.if_full, now);
        for forgotten in usual.due(&suspended, notice, now) {
            self.end(forgotten).await;
        }
        // Only one at a time, since the server is not full afterwards.
        for longest in if_full.due(&suspended, notice, now) {
            if self.inventory.state().readiness != Readiness::Full || self.end(longest).await {
                return;
            }
        }
    }

    /// Returns the suspended sessions that may be beyond their limits, the longest suspended first.
    async fn suspended(&self) -> Vec<Suspended> {
        let Some(shortest) = self.limits.shortest() else {
            return Vec::new();
        };
        let mut found = Vec::new();
        for session in self.inventory.snapshot().x2go_sessions() {
            let age = self.inventory.suspended_for(&session.id);
            found.extend(
                age.filter(|age| *age >= shortest)
                    .map(|age| (session.clone(), age)),
            );
        }
        found.sort_by_key(|(session, age)| (Reverse(age.as_secs()), session.last_used));

        let mut users: BTreeMap<Username, BTreeSet<String>> = found
            .iter()
            .map(|(session, _)| (session.user.clone(), BTreeSet::new()))
            .collect();
        let groups = self.limits.groups();
        if !groups.is_empty() {
            users = host::memberships(users.into_keys().collect(), groups).await;
        }
        found
            .into_iter()
            .map(|(session, age)| Suspended {
                exceeded: self.exceeded(&session, age, users.get(&session.user)),
                session,
                age,
            })
            .collect()
    }

    /// Returns whether a session of a user in these groups is beyond the limits of each profile that it may have.
    fn exceeded(
        &self,
        session: &Session,
        age: Duration,
        groups: Option<&BTreeSet<String>>,
    ) -> Option<Exceeded> {
        let Some(groups) = groups else {
            report_unknown(&session.user);
            return None;
        };
        let profile = self.inventory.profile_of(&session.id);
        let others = self.inventory.possible_profiles(&session.id);
        let is_beyond = |is_full| {
            let mut profiles = others.iter().map(Some).chain([profile.as_ref()]);
            profiles.all(|profile| {
                self.limits
                    .limit(profile, groups, is_full)
                    .is_some_and(|limit| age >= limit)
            })
        };
        Some(Exceeded {
            usual: is_beyond(false),
            if_full: is_beyond(true),
        })
    }

    /// Tells a user that a session will end, in the user's running sessions on this server.
    async fn give_notice(&self, forgotten: &Suspended) {
        let Session { id, user, .. } = &forgotten.session;
        let shown = match Message::parse(NOTICE.as_bytes()) {
            Ok(text) => self.operations.show_message(&text, Some(user)).await.shown,
            Err(_invalid) => 0,
        };
        tracing::info!(
            %user, session = %id, shown, notice = ?self.limits.notice,
            "a session was suspended for too long, and ends after the notice"
        );
    }

    /// Ends a session, unless it was resumed meanwhile, or is about to be. Returns whether it has ended.
    async fn end(&self, forgotten: &Suspended) -> bool {
        let Session { id, user, .. } = &forgotten.session;
        self.inventory.refresh().await;
        let has_changed = self.inventory.snapshot().sessions.get(id) != Some(&forgotten.session);
        if has_changed || self.inventory.was_offered(user) {
            return false;
        }
        self.inventory.set_forgotten(id, true);
        let suspended_for = Duration::from_secs(forgotten.age.as_secs());
        let ended = self.operations.perform(Act::Terminate, user, id).await;
        match &ended {
            Ok(()) => tracing::info!(
                %user, session = %id, ?suspended_for,
                "a session was ended because it was suspended for too long"
            ),
            Err(error) => {
                static LINES: LogLimit<SessionId> = LogLimit::new(Duration::from_secs(60 * 60));
                self.inventory.set_forgotten(id, false);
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

impl Beyond {
    /// Applies the current state, and returns the sessions that are newly beyond the limit. One whose limit
    /// is not known now keeps its place.
    fn update<'a>(
        &mut self,
        suspended: &'a [Suspended],
        is_beyond: impl Fn(Exceeded) -> bool,
        now: Instant,
    ) -> Vec<&'a Suspended> {
        let before = std::mem::take(&mut self.0);
        let mut new = Vec::new();
        for one in suspended {
            let id = &one.session.id;
            let since = before.get(id).copied();
            if one.exceeded.map_or(since.is_some(), &is_beyond) {
                self.0.insert(id.clone(), since.unwrap_or(now));
                if since.is_none() {
                    new.push(one);
                }
            }
        }
        new
    }

    /// Returns the sessions whose notice is over.
    fn due<'a>(
        &'a self,
        suspended: &'a [Suspended],
        notice: Duration,
        now: Instant,
    ) -> impl Iterator<Item = &'a Suspended> {
        suspended.iter().filter(move |one| {
            let since = self.0.get(&one.session.id);
            let is_over = since.is_some_and(|since| now.duration_since(*since) >= notice);
            is_over && one.exceeded.is_some()
        })
    }
}

fn report_unknown(user: &Username) {
    static LINES: LogLimit<Username> = LogLimit::new(Duration::from_secs(24 * 60 * 60));
    if LINES.record(user.clone()).is_some() {
        tracing::warn!(
            %user,
            "suspended sessions of this user do not end: this server does not know the user, or a group in \
             suspended_session_limits"
        );
    }
}

const NOTICE: &str = "One of your suspended sessions on this server will end soon, because you have not \
                      used it for a long time. Resume it to keep it.";

/// Time between two checks. Each asks the name service for the groups of users.
const INTERVAL: Duration = Duration::from_secs(60);
/// For short notices.
const SHORTEST_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
