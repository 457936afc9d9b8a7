//! What became of the users whom this server admitted: whether they got a session with a picture, and whether it lasted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::{
    AttemptStage, Code, Elsewhere, FailedStart, MAX_FAILED_STARTS, MAX_WORKING_PROFILES,
    START_SETTLED, SessionId, SessionKind, SessionProfileId, StartReport, Username,
};
use runtime::milliseconds;

use super::blame::{Blame, Failure, Sign};

/// The latest starts of sessions.
#[derive(Debug, Default)]
pub(in crate::inventory) struct Starts {
    /// Whether the kernel tells how far attempts get. Otherwise, each session is assumed to have a picture.
    pub(super) is_observed: bool,
    /// Sessions that wait for a picture, and new ones that have not had it for [`START_SETTLED`] yet.
    young: BTreeMap<SessionId, (Start, Picture)>,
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

/// An attempt to start or resume a session.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) user: Username,
    pub(super) profile: Option<SessionProfileId>,
    /// When the session began, or the user was admitted.
    pub(super) begun: Instant,
    /// The same in milliseconds since 1970.
    pub(super) time: u64,
    pub(super) stage: AttemptStage,
    pub(super) is_resume: bool,
}

/// What is known of the connection between x2goagent and its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Picture {
    Awaited,
    /// It was there at the last look. A client that fails its handshake is gone at the next one.
    Glimpsed,
    ConnectedAt(Instant),
}

impl Starts {
    /// Adds a session that is new or resumed. If its user seemed to get none, the attempt was only slow.
    pub(super) fn begin(&mut self, id: SessionId, mut start: Start) {
        self.failed
            .retain(|failure| failure.start.user != start.user || failure.sign == Sign::Ended);
        let picture = if self.is_observed {
            start.stage = AttemptStage::Started;
            Picture::Awaited
        } else {
            Picture::ConnectedAt(start.begun)
        };
        self.young.insert(id, (start, picture));
    }

    /// Notes which sessions have a connection now.
    pub(super) fn see_pictures(&mut self, has_client: impl Fn(&SessionId) -> bool, now: Instant) {
        for (id, (start, picture)) in &mut self.young {
            *picture = match *picture {
                connected @ Picture::ConnectedAt(_) => connected,
                _ if !has_client(id) => Picture::Awaited,
                Picture::Awaited => Picture::Glimpsed,
                Picture::Glimpsed => {
                    start.stage = AttemptStage::Connected;
                    Picture::ConnectedAt(now)
                }
            };
        }
        self.young
            .retain(|_, (start, _)| !start.is_resume || start.stage != AttemptStage::Connected);
    }

    /// Notes that a session was suspended. x2goagent does that when it stops waiting for a client.
    pub(super) fn suspend(&mut self, id: &SessionId) {
        match self.young.remove(id) {
            Some((start, Picture::Awaited)) => self.fail(start, Sign::NoPicture, None),
            Some(connected @ (_, Picture::ConnectedAt(_))) => {
                self.young.insert(id.clone(), connected);
            }
            Some((_, Picture::Glimpsed)) | None => {}
        }
    }

    /// Notes the end of a session. `is_forced` is whether an operator may have ended it.
    pub(super) fn end(&mut self, id: &SessionId, is_forced: bool, now: Instant) {
        let Some((start, picture)) = self.young.remove(id).filter(|_| !is_forced) else {
            return;
        };
        let lasted = now.saturating_duration_since(start.begun);
        let is_application = id.kind(&start.user).is_some_and(SessionKind::is_rootless);
        match picture {
            Picture::ConnectedAt(at) if is_application && now >= at + SHORTEST_USE => {}
            Picture::Awaited | Picture::Glimpsed if start.is_resume || lasted >= START_SETTLED => {
                self.fail(start, Sign::NoPicture, None);
            }
            _ => self.fail(start, Sign::Ended, lasted.as_secs().try_into().ok()),
        }
    }

    pub(super) fn awaits_picture(&self, id: &SessionId) -> bool {
        let young = self.young.get(id);
        young.is_some_and(|(start, _)| start.stage == AttemptStage::Started)
    }

    /// Returns the users whose sessions wait for a picture.
    pub(super) fn without_picture(&self) -> impl Iterator<Item = (&Username, AttemptStage)> {
        let starts = self.young.values().map(|(start, _)| start);
        starts
            .filter(|start| start.stage == AttemptStage::Started)
            .map(|start| (&start.user, start.stage))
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
                stage: start.stage,
                is_resume: start.is_resume,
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
        let is_due = |_: &SessionId, (start, picture): &mut (Start, Picture)| match *picture {
            Picture::ConnectedAt(at) => age(at) >= START_SETTLED,
            Picture::Awaited | Picture::Glimpsed => age(start.begun) >= PICTURE_TIMEOUT,
        };
        for (_, (start, picture)) in Vec::from_iter(self.young.extract_if(.., is_due)) {
            if !matches!(picture, Picture::ConnectedAt(_)) {
                self.fail(start, Sign::NoPicture, None);
                continue;
            }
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

    pub(super) fn report(&self, under_way: BTreeMap<Username, AttemptStage>) -> StartReport {
        StartReport {
            under_way,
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
        self.of_new_sessions()
            .any(|failure| failure.start.user == *user && self.is_fresh(failure.begun, now))
    }

    /// Returns the cause of the starts that have failed since the last one that worked. None if they prove nothing.
    pub(super) fn blame(&self, now: Instant) -> Option<Blame> {
        let has_worked = |profile: &SessionProfileId| self.working.contains_key(profile);
        Blame::find(&Vec::from_iter(self.in_a_row()), has_worked, now)
    }

    /// Returns whether a user may find out if sessions start again. Nobody else must be about to start one.
    pub(super) fn needs_trial(&self, now: Instant) -> bool {
        let last = self.of_new_sessions().map(|failure| failure.begun).max();
        self.young.values().all(|(start, _)| start.is_resume)
            && last.is_none_or(|last| !self.is_fresh(last, now))
    }

    /// Returns how many users have lately got no session, since the last one that has lasted.
    pub(super) fn n_unused(&self, now: Instant) -> u32 {
        let is_recent = |failure: &&Failure| {
            failure.sign != Sign::NoPicture
                && now.saturating_duration_since(failure.begun) < life(Sign::NeverCame)
        };
        u32::try_from(self.in_a_row().filter(is_recent).count()).unwrap_or(u32::MAX)
    }

    fn in_a_row(&self) -> impl Iterator<Item = &Failure> {
        let failed = self.of_new_sessions();
        failed.filter(|failure| self.worked.is_none_or(|worked| failure.begun > worked))
    }

    fn of_new_sessions(&self) -> impl Iterator<Item = &Failure> {
        self.failed
            .iter()
            .filter(|failure| !failure.start.is_resume)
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
        Sign::AskedAgain | Sign::NoPicture | Sign::Ended => AVOIDED * 3,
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
/// Longer than the minute for which x2goagent waits for its client.
const PICTURE_TIMEOUT: Duration = Duration::from_secs(90);
