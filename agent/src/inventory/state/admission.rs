//! Decides whether a user may start or resume a session on this server.

use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use proto::v1::AdmitRequest;
pub use proto::v1::refused::Reason as Refusal;
use proto::{
    AttemptStage, RESERVATION_LIFE, Readiness, SessionProfileId, SessionRecord, SessionState,
    Username,
};

use super::blame::{Blame, Sign};
use super::{Now, Reservation, State};

/// A broker's admission request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The user who wants to start or resume a session.
    pub user: Username,
    /// Ignore the limit on concurrent logins, failed steps, and failed attempts of the user. Brokers set this in their last
    /// attempt.
    pub forced: bool,
    pub purpose: Purpose,
    /// The profile of the session. xpra sessions have none.
    pub profile: Option<SessionProfileId>,
    /// Whether the profile has a limit.
    pub is_limited: bool,
    /// Whether a step of this login fails, so that another server is better.
    pub would_fail: bool,
    /// The ID with which the broker can withdraw this request.
    pub call: Option<NonZeroU64>,
}

/// What an admission request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The user's sessions, or else a reservation.
    ResumeOrStart,
    /// A reservation, although the user may have a session to resume.
    StartAnother,
    /// A reservation for xpra. The user may be starting an X2Go session at the same time.
    StartXpra,
    /// The user's sessions, or else an existing reservation for the profile: a limit may allow no new one.
    Confirm,
    /// Like [`Self::StartAnother`], but only with an existing reservation for the profile.
    ConfirmAnother,
    /// Like [`Self::StartXpra`], but only with an existing reservation that has no profile.
    ConfirmXpra,
}

impl Purpose {
    fn may_resume(self) -> bool {
        matches!(self, Self::ResumeOrStart | Self::Confirm)
    }

    fn is_xpra(self) -> bool {
        matches!(self, Self::StartXpra | Self::ConfirmXpra)
    }
}

/// The message has no field for xpra: a new session without a valid profile counts as an xpra session.
impl From<&AdmitRequest> for Purpose {
    fn from(request: &AdmitRequest) -> Self {
        let has_profile = SessionProfileId::parse(&request.profile).is_ok();
        match (request.only_existing, request.only_new, has_profile) {
            (false, false, _) => Self::ResumeOrStart,
            (false, true, true) => Self::StartAnother,
            (false, true, false) => Self::StartXpra,
            (true, false, _) => Self::Confirm,
            (true, true, true) => Self::ConfirmAnother,
            (true, true, false) => Self::ConfirmXpra,
        }
    }
}

/// How far the login of a user's browser has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginStage {
    /// It waits for its turn.
    Waiting,
    /// It starts a session with this profile.
    Starting(SessionProfileId),
    /// It resumes a session, or is over.
    Other,
}

/// Result of an admission request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The user can resume these sessions, the preferred one first.
    Resume(Vec<SessionRecord>),
    /// The user gets a reservation, or keeps the one from before.
    Reserve,
    /// The user may not start or resume a session here.
    Refused(Refusal),
}

impl State {
    /// Decides an admission request, and adds a reservation if the user gets one.
    pub(in crate::inventory) fn admit(&mut self, request: &Request, now: Now) -> Verdict {
        match request.purpose {
            Purpose::ResumeOrStart | Purpose::StartAnother | Purpose::StartXpra => {
                self.resume_or_reserve(request, now)
            }
            Purpose::Confirm | Purpose::ConfirmAnother | Purpose::ConfirmXpra => {
                self.confirm(request, now)
            }
        }
    }

    fn resume_or_reserve(&mut self, request: &Request, now: Now) -> Verdict {
        if self.calls.is_withdrawn(request.call) {
            return Verdict::Refused(Refusal::NoSession);
        }
        if request.purpose.may_resume() {
            self.end_failed_attempt(&request.user, now);
        }
        if request.would_fail {
            self.starts.excuse(&request.user, now.instant);
        }
        let verdict = self.decide(request, now);
        if !matches!(verdict, Verdict::Refused(_)) {
            self.note_call(&request.user, request.call, now.instant);
        }
        match &verdict {
            Verdict::Reserve => {
                let new = Reservation {
                    until: now.instant + RESERVATION_LIFE,
                    awaited_since: None,
                    stage: self.first_stage(),
                    profile: None,
                    starting: None,
                    saved_until: None,
                };
                let reservation = self.reservations.entry(request.user.clone()).or_insert(new);
                // For another session, no start is awaited: the user may rather resume a session.
                if request.purpose.may_resume() {
                    // Each answer can lead to a start, so the time of an attempt counts from the last one.
                    reservation.awaited_since = Some(now.instant);
                }
            }
            Verdict::Resume(records) => {
                // A running session can change its client without a change in the database.
                let is_suspended = |record: &SessionRecord| record.state == SessionState::Suspended;
                let is_awaited = self.starts.is_observed && records.iter().any(is_suspended);
                let new = Reservation {
                    until: now.instant + CHOICE_LIFE,
                    awaited_since: is_awaited.then_some(now.instant),
                    stage: self.first_stage(),
                    profile: request.profile.clone(),
                    starting: None,
                    saved_until: None,
                };
                self.offered.insert(request.user.clone(), new);
            }
            Verdict::Refused(_) => {}
        }
        if let Some(profile) = &request.profile
            && !matches!(verdict, Verdict::Refused(_))
        {
            self.has_unsaved |= self.history.ask(&request.user, profile, now.uptime);
            if let Some(offered) = self.offered.get_mut(&request.user) {
                offered.profile = Some(profile.clone());
            }
        }
        // The reservation is now for the profile of this request, and lasts as long as a new one. A request
        // for xpra changes nothing: it has no profile, and the user may also be starting an X2Go session.
        if verdict == Verdict::Reserve
            && !request.purpose.is_xpra()
            && let Some(reservation) = self.reservations.get_mut(&request.user)
        {
            let before = reservation.clone();
            reservation.until = now.instant + RESERVATION_LIFE;
            reservation.profile = reservation.starting.clone().or(request.profile.clone());
            let is_limited = request.is_limited || self.max_sessions.is_some();
            let until = (now.since_epoch + RESERVATION_LIFE).as_secs();
            reservation.saved_until = is_limited.then_some(until);
            let is_saved = is_limited || before.saved_until.is_some();
            self.has_unsaved |= is_saved && *reservation != before;
        }
        verdict
    }

    /// Like [`Self::resume_or_reserve`], but only for a session or a reservation for this profile that the user already has.
    fn confirm(&mut self, request: &Request, now: Now) -> Verdict {
        let reservation = self.reservations.get(&request.user);
        let has_place = reservation.is_some_and(|it| it.profile == request.profile);
        match self.decide(request, now) {
            Verdict::Resume(_) => self.resume_or_reserve(request, now),
            Verdict::Reserve if has_place => {
                if request.purpose.may_resume() {
                    self.end_failed_attempt(&request.user, now);
                }
                if self.reservations.contains_key(&request.user) {
                    self.resume_or_reserve(request, now)
                } else {
                    Verdict::Refused(Refusal::StartFailed)
                }
            }
            refused
            @ Verdict::Refused(Refusal::NotReady | Refusal::Leaving | Refusal::Draining) => refused,
            Verdict::Reserve | Verdict::Refused(_) => Verdict::Refused(Refusal::NoSession),
        }
    }

    /// Keeps the reservation of a user whose browser is in the queue, or has just left it.
    pub(in crate::inventory) fn extend_reservation(
        &mut self,
        user: &Username,
        stage: LoginStage,
        now: Instant,
    ) {
        // Only the broker knows which session a browser wants, and it sees the outcome itself.
        if let Some(offered) = self.offered.get_mut(user) {
            offered.awaited_since = None;
        }
        let Some(reservation) = self.reservations.get_mut(user) else {
            return;
        };
        self.calls.settle(user);
        reservation.starting = None;
        match stage {
            // A user who gives up now has not tried this server.
            LoginStage::Waiting => reservation.awaited_since = None,
            LoginStage::Starting(profile) => {
                reservation.awaited_since = Some(now);
                reservation.profile = Some(profile.clone());
                reservation.starting = Some(profile);
            }
            LoginStage::Other => return,
        }
        reservation.until = now + RESERVATION_LIFE;
    }

    pub(in crate::inventory) fn postpone_reservation(
        &mut self,
        user: &Username,
        waited: Duration,
        now: Instant,
    ) {
        let own = [self.reservations.get_mut(user), self.offered.get_mut(user)];
        for reservation in own.into_iter().flatten() {
            let later = (reservation.until + waited).min(now + RESERVATION_LIFE);
            reservation.until = reservation.until.max(later);
            // A user who gives up and asks again has not tried this server.
            reservation.awaited_since = reservation.awaited_since.and(Some(now));
        }
    }

    /// Adds a reservation of an earlier agent process. `until` is in seconds since 1970.
    pub(super) fn restore_reservation(
        &mut self,
        user: Username,
        profile: &SessionProfileId,
        until: u64,
        now: Now,
    ) {
        let left = Duration::from_secs(until).saturating_sub(now.since_epoch);
        let lasting = |time| Reservation {
            until: now.instant + time,
            awaited_since: None,
            stage: AttemptStage::Unspecified,
            profile: Some(profile.clone()),
            starting: None,
            saved_until: Some(until),
        };
        // One that has expired still tells the profile of a session that has started meanwhile.
        self.offered.insert(user.clone(), lasting(RESERVATION_LIFE));
        if !left.is_zero() {
            self.reservations
                .insert(user, lasting(left.min(RESERVATION_LIFE)));
        }
    }

    /// Removes the reservation of a user who asks again, because the first attempt has failed. A client that
    /// only repeats its request, for example with another broker, does so earlier.
    fn end_failed_attempt(&mut self, user: &Username, now: Now) {
        if let Some(reservation) = self.reservations.get(user)
            && let Some(since) = reservation.awaited_since
            && now.instant.saturating_duration_since(since) >= REPEATED_WITHIN
        {
            let start = reservation.attempt(user, since, now);
            self.reservations.remove(user);
            self.calls.settle(user);
            self.starts.miss(start, Sign::AskedAgain);
        }
    }

    /// During a drain, users can still resume their sessions, until a deadline that suspends or
    /// terminates all sessions has passed. New sessions are refused, also with a reservation from
    /// before the drain.
    fn decide(&self, request: &Request, now: Now) -> Verdict {
        let (can_resume, refusal) = match self.readiness(now) {
            Readiness::Ready => (true, None),
            Readiness::Full => (true, Some(Refusal::Full)),
            Readiness::Draining(drain) => {
                let can_resume = !drain.is_closed(now.since_epoch);
                (can_resume, Some(Refusal::Draining))
            }
            Readiness::NotReady { .. } => (false, Some(Refusal::NotReady)),
            Readiness::Leaving => (false, Some(Refusal::Leaving)),
        };
        if can_resume && request.purpose.may_resume() {
            let records = self.resumable_without_drain(&request.user, now);
            if !records.is_empty() {
                return Verdict::Resume(records);
            }
        }
        let has_reservation = self.reservations.contains_key(&request.user);
        match refusal {
            // The reservation already counts, so it is valid even if the server is full or crowded.
            None | Some(Refusal::Full) if has_reservation => Verdict::Reserve,
            Some(refusal) => Verdict::Refused(refusal),
            None if request.would_fail && !request.forced => Verdict::Refused(Refusal::WouldFail),
            None if self.should_try_elsewhere(request, now.instant) => {
                Verdict::Refused(Refusal::StartFailed)
            }
            None if self.fails_for_others(request, now.instant) => {
                Verdict::Refused(Refusal::WouldFail)
            }
            None if self.is_crowded(request.forced, now) => Verdict::Refused(Refusal::Crowded),
            None => Verdict::Reserve,
        }
    }

    fn should_try_elsewhere(&self, request: &Request, now: Instant) -> bool {
        !request.forced
            && request.purpose.may_resume()
            && self.starts.has_failed(&request.user, now)
    }

    /// The counts of this server can't say that only one profile fails.
    fn fails_for_others(&self, request: &Request, now: Instant) -> bool {
        let concerns_it = |blame: Blame| blame.concerns(request.profile.as_ref());
        !request.forced && !request.purpose.is_xpra() && self.warning(now).is_some_and(concerns_it)
    }

    /// Returns whether there are too many concurrent logins for the capacity of this server. `forced` ignores
    /// the capacity.
    fn is_crowded(&self, forced: bool, now: Now) -> bool {
        if self.reservations.len() >= MAX_RESERVATIONS {
            return true;
        }
        let counts = self.counts(now.instant);
        let n_logins = f64::from(counts.reserved) + f64::from(counts.recently_started);
        let capacity = self.load().map_or(0.0, |load| load.capacity());
        let limit = (LOGINS_PER_CAPACITY * capacity).max(LOGINS_AT_LEAST);
        n_logins >= limit && !forced
    }
}

/// For each reference core of this server, see [`Load::capacity`](proto::Load::capacity).
const LOGINS_PER_CAPACITY: f64 = 2.0;
/// Lets small virtual machines accept logins, too.
const LOGINS_AT_LEAST: f64 = 2.0;
/// Clients repeat a request within three seconds. Users who see an error need longer.
const REPEATED_WITHIN: Duration = Duration::from_secs(5);
/// X2Go Client lets the user choose between resuming a session and a new one.
const CHOICE_LIFE: Duration = Duration::from_secs(600);
/// Protects against a faulty broker. Also applies to forced requests.
const MAX_RESERVATIONS: usize = 10_000;
