//! What became of the users whom this server admitted: whether they got a session, and whether it lasted.

use std::collections::BTreeMap;
use std::mem;
use std::time::{Duration, Instant};

use proto::{
    Code, Elsewhere, FailedStart, MAX_FAILED_STARTS, MAX_WORKING_PROFILES, START_SETTLED,
    SessionId, SessionKind, SessionProfileId, StartReport, Username,
};
use runtime::milliseconds;

use super::blame::{Blame, Failure, Sign};

/// The latest starts of sessions.
#[derive(Debug, Default)]
pub(in crate::inventory) struct Starts {
    /// Sessions that have not lasted for [`START_SETTLED`] yet.
    young: BTreeMap<SessionId, Start>,
    /// The last failed start of each user, the latest one last.
    failed: Vec<Failure>,
    /// When the latest session began that has lasted.
    worked: Option<Instant>,
    /// See [`StartReport::working`].
    working: BTreeMap<SessionProfileId, u64>,
    /// See [`StartReport::obstacles`].
    pub(in crate::inventory) obstacles: BTreeMap<Username, Code>,
    /// Users for whom a login check has lately failed, and when.
    stopped: BTreeMap<Username, Instant>,
    /// When the software of this server last changed, since 1970-01-01 UTC.
    software: Option<Duration>,
    /// When this change was noticed.
    repaired: Option<Instant>,
}

/// An attempt to start a session.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) user: Username,
    pub(super) profile: Option<SessionProfileId>,
    /// When the session began, or the user was admitted.
    pub(super) begun: Instant,
    /// The same in milliseconds since 1970.
    pub(super) time: u64,
}

impl Starts {
    /// Adds a new session. If its user seemed to get none, the start was only slow.
    pub(super) fn begin(&mut self, id: SessionId, start: Start) {
        self.failed
            .retain(|failure| failure.start.user != start.user || failure.sign == Sign::Ended);
        self.young.insert(id, start);
    }

    /// Notes the end of a session. `is_forced` is whether an operator may have ended it.
    pub(super) fn end(&mut self, id: &SessionId, is_forced: bool, now: Instant) {
        if let Some(start) = self.young.remove(id)
            && !is_forced
        {
            let lasted = now.saturating_duration_since(start.begun);
            let is_application = id.kind(&start.user).is_some_and(SessionKind::is_rootless);
            if !is_application || lasted < SHORTEST_USE {
                self.fail(start, Sign::Ended, lasted.as_secs().try_into().ok());
            }
        }
    }

    /// Notes that a user got no session since this server admitted them.
    pub(super) fn miss(&mut self, start: Start, sign: Sign) {
        // The last of several attempts ends like a cancelled one.
        let is_earlier_attempt = |failure: &Failure| {
            failure.start.user == start.user
                && failure.sign == Sign::AskedAgain
                && start.begun.saturating_duration_since(failure.begun) < ATTEMPTS
        };
        let has_asked_again = self.failed.iter().any(is_earlier_attempt);
        self.fail(
            start,
            if has_asked_again {
                Sign::AskedAgain
            } else {
                sign
            },
            None,
        );
    }

    fn fail(&mut self, start: Start, sign: Sign, lasted: Option<u32>) {
        let earlier = self
            .failed
            .iter()
            .position(|failure| failure.start.user == start.user);
        let earlier = earlier.map(|idx| self.failed.remove(idx).start.elsewhere);
        if self.failed.len() >= MAX_FAILED_STARTS {
            self.failed.remove(0);
        }
        self.failed.push(Failure {
            start: FailedStart {
                has_known_cause: self.stopped.contains_key(&start.user),
                // A user who keeps trying must not count again until a broker has repeated this.
                elsewhere: earlier
                    .filter(|known| *known == Elsewhere::Fails)
                    .unwrap_or_default(),
                user: start.user,
                profile: start.profile,
                time: start.time,
                lasted,
            },
            begun: start.begun,
            sign,
        });
    }

    /// Notes that a login check fails for a user. This explains their last start, and one that is under way.
    pub(in crate::inventory) fn excuse(&mut self, user: &Username, now: Instant) {
        if self.stopped.len() < MAX_STOPPED || self.stopped.contains_key(user) {
            self.stopped.insert(user.clone(), now);
        }
        for failure in self
            .failed
            .iter_mut()
            .filter(|failure| failure.start.user == *user)
        {
            failure.start.has_known_cause = true;
        }
    }

    /// Adds what a broker has seen of the user of a failed start on other servers.
    pub(in crate::inventory) fn explain(&mut self, explained: &FailedStart) {
        let mut starts = self.failed.iter_mut().map(|failure| &mut failure.start);
        if let Some(start) = starts.find(|start| start.is_same(explained)) {
            start.elsewhere = start.elsewhere.and(explained.elsewhere);
        }
    }

    /// Notes which sessions have lasted, and forgets old failures.
    pub(super) fn settle(&mut self, now: Instant) {
        let age = |then: Instant| now.saturating_duration_since(then);
        self.failed
            .retain(|failure| age(failure.begun) < life(failure.sign));
        self.stopped.retain(|_, at| age(*at) < EXCUSED);
        let all = mem::take(&mut self.young).into_iter();
        let (young, lasted) = all.partition(|(_, start)| age(start.begun) < START_SETTLED);
        self.young = young;
        for (_, start) in lasted {
            self.failed
                .retain(|failure| failure.start.user != start.user);
            self.worked = self.worked.max(Some(start.begun));
            if let Some(profile) = start.profile {
                self.add_working(profile, start.time);
            }
        }
    }

    /// Notes that a session of a profile has lasted. `time` is its start, in milliseconds since 1970.
    pub(super) fn add_working(&mut self, profile: SessionProfileId, time: u64) {
        let is_news = match self.working.get(&profile) {
            Some(known) => time.saturating_sub(*known) >= milliseconds(WORKING_PRECISION),
            None => self.working.len() < MAX_WORKING_PROFILES,
        };
        if is_news {
            self.working.insert(profile, time);
        }
    }

    /// Notes when the software of this server last changed. This may have been a repair.
    pub(in crate::inventory) fn set_software(&mut self, changed: Option<Duration>, now: Instant) {
        if self.software != changed && self.software.is_some() {
            self.repaired = Some(now);
        }
        self.software = changed;
    }

    /// Forgets all failures, because an operator says that this server works.
    pub(in crate::inventory) fn forgive(&mut self) {
        self.failed.clear();
    }

    pub(super) fn report(&self) -> StartReport {
        StartReport {
            failed: self
                .failed
                .iter()
                .map(|failure| failure.start.clone())
                .collect(),
            working: self.working.clone(),
            obstacles: self.obstacles.clone(),
        }
    }

    /// Returns whether the last start of this user failed a short time ago, so that another server may be
    /// better for them.
    pub(super) fn has_failed(&self, user: &Username, now: Instant) -> bool {
        let mut failed = self.failed.iter();
        failed.any(|failure| failure.start.user == *user && self.is_fresh(failure.begun, now))
    }

    /// Returns the cause of the starts that have failed since the last one that worked. None if they prove nothing.
    pub(super) fn blame(&self, now: Instant) -> Option<Blame> {
        let has_worked = |profile: &SessionProfileId| self.working.contains_key(profile);
        Blame::find(&Vec::from_iter(self.in_a_row()), has_worked, now)
    }

    /// Returns whether a user may find out if sessions start again. Nobody else must be about to start one.
    pub(super) fn needs_trial(&self, now: Instant) -> bool {
        let last = self.failed.iter().map(|failure| failure.begun).max();
        self.young.is_empty() && last.is_none_or(|last| !self.is_fresh(last, now))
    }

    /// Returns how many users have lately got no session, since the last one that has lasted.
    pub(super) fn n_unused(&self, now: Instant) -> u32 {
        let is_recent = |failure: &&Failure| {
            now.saturating_duration_since(failure.begun) < life(Sign::NeverCame)
        };
        u32::try_from(self.in_a_row().filter(is_recent).count()).unwrap_or(u32::MAX)
    }

    fn in_a_row(&self) -> impl Iterator<Item = &Failure> {
        let failed = self.failed.iter();
        failed.filter(|failure| self.worked.is_none_or(|worked| failure.begun > worked))
    }

    /// Returns whether a start that failed then would probably fail again.
    fn is_fresh(&self, then: Instant, now: Instant) -> bool {
        now.saturating_duration_since(then) < AVOIDED
            && self.repaired.is_none_or(|repaired| repaired <= then)
    }
}

/// Returns how long a failure counts.
fn life(sign: Sign) -> Duration {
    match sign {
        Sign::NeverCame => AVOIDED / 2,
        Sign::AskedAgain | Sign::Ended => AVOIDED * 3,
    }
}

/// Attempts of a user within this time are for the same login.
const ATTEMPTS: Duration = Duration::from_secs(60);
/// Time until a user who got no session is sent to this server again, and until another user tries a server where
/// all starts failed. Each attempt can cost a login. A repair of its software is noticed at once.
const AVOIDED: Duration = Duration::from_secs(600);
/// How long a failed login check explains a start: longer than a reservation and the first seconds of a session.
const EXCUSED: Duration = Duration::from_secs(90);
/// Protects against a faulty broker.
const MAX_STOPPED: usize = 1000;
/// Each change is a message to all brokers, so not each login makes one.
const WORKING_PRECISION: Duration = Duration::from_secs(60);
/// The session of an application ends with its last window. After this time, its user has probably closed that.
const SHORTEST_USE: Duration = Duration::from_secs(5);
