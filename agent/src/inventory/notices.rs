//! The notices of this server, and the rules by which they appear and disappear.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::notice::{Cause, Kind, MAX_NOTICES, Notice, Notices};
use proto::{SessionId, SessionState};
use runtime::{DAY, milliseconds};

/// The issued notices, and those that depend on a running operation.
#[derive(Debug, Default)]
pub(super) struct NoticeBook {
    pub(super) issued: Notices,
    last_id: u64,
    /// The outcomes of operations, and until when each may still come true.
    expected: BTreeMap<(SessionId, Kind), (Notice, Instant)>,
}

impl NoticeBook {
    /// Takes the notices of an earlier agent process. New ones get IDs above `last_id`.
    pub(super) fn restore(&mut self, notices: impl Iterator<Item = Notice>, last_id: u64) {
        // The time until the end of a forgotten session begins again, so its warning has a wrong date.
        let valid = notices.filter(|notice| {
            notice.is_outcome() || !(notice.is_of_limit() || notice.cause == Cause::Idle)
        });
        self.issued = Arc::new(valid.map(|notice| (notice.id, notice)).collect());
        self.last_id = self.issued.keys().copied().fold(last_id, u64::max);
    }

    /// Issues a notice, and returns its ID.
    pub(super) fn issue(&mut self, notice: Notice, since_epoch: Duration) -> u64 {
        let id = milliseconds(since_epoch).max(self.last_id.saturating_add(1));
        self.last_id = id;
        let issued = Arc::make_mut(&mut self.issued);
        if issued.len() >= MAX_NOTICES {
            let oldest = issued.values().min_by_key(|it| importance(it.kind));
            if let Some(oldest) = oldest.map(|it| it.id) {
                issued.remove(&oldest);
            }
        }
        issued.insert(id, Notice { id, ..notice });
        id
    }

    /// Replaces the warnings with these causes. One that says the same as before is not issued again, unless its ID is
    /// below `renew_below`. Those who were warned of maintenance learn if it is cancelled.
    pub(super) fn set_warnings(
        &mut self,
        causes: &[Cause],
        wanted: Vec<Notice>,
        renew_below: u64,
        since_epoch: Duration,
    ) {
        let key = |it: &Notice| (it.session.clone(), it.cause);
        let mut wanted: BTreeMap<_, _> = wanted.into_iter().map(|it| (key(&it), it)).collect();
        let warned = BTreeSet::from_iter(wanted.values().filter(|new| new.is_warning()).map(key));
        let withdrawn = self.issued.values().filter(|old| {
            let is_ahead = old.is_warning() && old.time > since_epoch.as_secs();
            is_ahead
                && old.cause == Cause::Drain
                && causes.contains(&old.cause)
                && !warned.contains(&key(old))
        });
        let cancellations = Vec::from_iter(withdrawn.map(|old| Notice {
            kind: Kind::Cancelled,
            message: String::new(),
            is_shown: false,
            ..old.clone()
        }));
        self.retain(|old| {
            if old.is_outcome() || !causes.contains(&old.cause) {
                return true;
            }
            if old.kind == Kind::Cancelled {
                return !warned.contains(&key(old));
            }
            // The shutdown has begun, and `settle` needs the warning to explain the end.
            if overdue_for(old, since_epoch).is_some() && !wanted.contains_key(&key(old)) {
                return true;
            }
            let is_same = wanted.get(&key(old)).is_some_and(|new| {
                let is_same_time = new.kind == Kind::Message || new.time == old.time;
                is_same_time && (new.kind, &new.message) == (old.kind, &old.message)
            });
            is_same && old.id >= renew_below && wanted.remove(&key(old)).is_some()
        });
        for notice in cancellations.into_iter().chain(wanted.into_values()) {
            self.issue(notice, since_epoch);
        }
    }

    /// Notes that a desktop has shown these notices.
    pub(super) fn set_shown(&mut self, ids: &[u64]) {
        for id in ids {
            if let Some(notice) = Arc::make_mut(&mut self.issued).get_mut(id) {
                notice.is_shown = true;
            }
        }
    }

    /// Issues an outcome as soon as it is true, if that is before `until`. Returns whether no other operation waits for it.
    pub(super) fn expect(&mut self, outcome: Notice, until: Instant) -> bool {
        let key = (outcome.session.clone(), outcome.kind);
        self.expected.insert(key, (outcome, until)).is_none()
    }

    /// Reverts [`Self::expect`].
    pub(super) fn cancel(&mut self, session: &SessionId, kind: Kind) {
        self.expected.remove(&(session.clone(), kind));
    }

    /// Issues the outcomes that have come true, and removes notices that are outdated.
    pub(super) fn settle(
        &mut self,
        state_of: impl Fn(&SessionId) -> Option<SessionState>,
        now: Instant,
        since_epoch: Duration,
    ) {
        let time = since_epoch.as_secs();
        // A shutdown ends sessions without an operation of ours, and usually after this process.
        let warnings = self.issued.values();
        let overdue = warnings.filter(|it| overdue_for(it, since_epoch).is_some());
        for warning in Vec::from_iter(
            overdue
                .filter(|it| state_of(&it.session).is_none())
                .cloned(),
        ) {
            let key = (warning.session.clone(), Kind::Ended);
            let outcome = Notice {
                kind: Kind::Ended,
                is_shown: false,
                ..warning
            };
            self.expected.entry(key).or_insert((outcome, now));
        }
        for (key, (outcome, until)) in std::mem::take(&mut self.expected) {
            let is_true = match state_of(&outcome.session) {
                None => outcome.kind == Kind::Ended,
                Some(SessionState::Suspended) => outcome.kind == Kind::Suspended,
                // The old client asks a broker as soon as it has lost the session, before x2goserver records that. If
                // the suspension fails, the new client takes the session all the same.
                Some(SessionState::Running) => outcome.cause == Cause::TakeOver,
            };
            if is_true {
                self.retain(|old| !old.is_outcome() || old.session != outcome.session);
                self.issue(Notice { time, ..outcome }, since_epoch);
            } else if now < until {
                self.expected.insert(key, (outcome, until));
            }
        }
        self.retain(|notice| {
            let age = Duration::from_secs(time.saturating_sub(notice.time));
            let state = state_of(&notice.session);
            match notice.kind {
                Kind::Ended => age < ENDED_LIFE,
                Kind::Suspended => age < DAY,
                Kind::Cancelled => {
                    since_epoch < Duration::from_millis(notice.id) + DAY && state.is_some()
                }
                Kind::Message if notice.cause == Cause::Operator => age < DAY && state.is_some(),
                _ if overdue_for(notice, since_epoch) >= Some(SHUTDOWN_TIME) => false,
                _ if notice.is_of_limit() => state == Some(SessionState::Suspended),
                _ if notice.cause == Cause::Idle => state == Some(SessionState::Running),
                _ => state.is_some(),
            }
        });
    }

    /// Leaves the map as it is if all notices stay, so that its readers see no change.
    fn retain(&mut self, mut stays: impl FnMut(&Notice) -> bool) {
        let leaving = self.issued.values().filter(|notice| !stays(notice));
        for id in leaving.map(|notice| notice.id).collect::<Vec<_>>() {
            Arc::make_mut(&mut self.issued).remove(&id);
        }
    }
}

/// Returns how long ago maintenance should have ended the session of a warning.
fn overdue_for(notice: &Notice, since_epoch: Duration) -> Option<Duration> {
    let overdue = since_epoch.checked_sub(Duration::from_secs(notice.time));
    overdue.filter(|_| (notice.kind, notice.cause) == (Kind::WillEnd, Cause::Drain))
}

/// Ranks notices for a full book. Warnings are few, and the reason of an end is kept longest.
fn importance(kind: Kind) -> u8 {
    match kind {
        Kind::Unspecified | Kind::Message | Kind::Cancelled => 0,
        Kind::Suspended => 1,
        Kind::Ended => 2,
        Kind::WillSuspend | Kind::WillEnd => 3,
    }
}

/// A user who has forgotten a session may return weeks after its end.
const ENDED_LIFE: Duration = DAY.saturating_mul(30);
/// If the agent still runs this long after the time of a shutdown, an inhibitor has prevented it.
const SHUTDOWN_TIME: Duration = Duration::from_secs(2 * 60);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::SessionState::{Running, Suspended};
    use proto::notice::{Cause, Kind, MAX_NOTICES, Notice};
    use proto::{Session, SessionId, Username};
    use runtime::DAY;
    use tokio::time::Instant;

    use super::NoticeBook;

    const NOW: Duration = Duration::from_secs(1_000_000);

    fn notice(kind: Kind, cause: Cause) -> Notice {
        let session = Session {
            id: SessionId::parse("alice-50").unwrap(),
            user: Username::parse("alice").unwrap(),
            state: Running,
            last_used: 0,
            limits: proto::policy::Limits::default(),
            profile: None,
            client: proto::Client::default(),
        };
        Notice::new(&session, kind, cause, NOW.as_secs())
    }

    fn kinds(book: &NoticeBook) -> Vec<Kind> {
        book.issued.values().map(|notice| notice.kind).collect()
    }

    #[test]
    fn outcome_is_issued_only_when_it_comes_true_in_time() {
        let now = Instant::now().into_std();
        let later = now + Duration::from_secs(1);
        for (looked_at, expected) in [(now, vec![Kind::Ended]), (later, vec![])] {
            let mut book = NoticeBook::default();
            book.expect(notice(Kind::Ended, Cause::Drain), later);
            book.settle(|_| Some(Suspended), looked_at, NOW);
            assert_eq!(kinds(&book), []);
            book.settle(|_| None, looked_at, NOW);
            book.settle(|_| None, looked_at, NOW + 29 * DAY);
            assert_eq!(kinds(&book), expected);
            book.settle(|_| None, looked_at, NOW + 30 * DAY);
            assert_eq!(kinds(&book), []);
        }
    }

    #[test]
    fn take_over_is_announced_before_the_old_client_loses_the_session() {
        let now = Instant::now().into_std();
        for (cause, expected) in [
            (Cause::TakeOver, vec![Kind::Suspended]),
            (Cause::User, vec![]),
        ] {
            let mut book = NoticeBook::default();
            book.expect(notice(Kind::Suspended, cause), now + DAY);
            book.settle(|_| Some(Running), now, NOW);
            assert_eq!(kinds(&book), expected);
        }
    }

    #[test]
    fn warning_of_a_shutdown_explains_only_an_end_at_its_time() {
        let now = Instant::now().into_std();
        let at = |seconds| Duration::from_secs(NOW.as_secs().saturating_add_signed(seconds));
        for (withdrawn_at, gone_at, expected) in [
            (Some(1), 9000, vec![Kind::Ended]),
            (None, 9000, vec![Kind::Ended]),
            (None, -1, vec![]),
            (Some(-1), 5, vec![]),
            (Some(300), 305, vec![]),
        ] {
            let mut book = NoticeBook::default();
            book.issue(notice(Kind::WillEnd, Cause::Drain), at(-600));
            if let Some(seconds) = withdrawn_at {
                book.set_warnings(&[Cause::Drain], Vec::new(), 0, at(seconds));
                book.settle(|_| Some(Running), now, at(seconds));
            }
            book.settle(|_| None, now, at(gone_at));
            assert_eq!(kinds(&book), expected, "{withdrawn_at:?} {gone_at}");
        }
    }

    #[test]
    fn resuming_withdraws_only_the_warning_of_a_limit() {
        let mut book = NoticeBook::default();
        book.issue(notice(Kind::WillEnd, Cause::Limit), NOW);
        book.issue(notice(Kind::WillSuspend, Cause::Drain), NOW);
        book.settle(|_| Some(Running), Instant::now().into_std(), NOW);
        assert_eq!(kinds(&book), [Kind::WillSuspend]);
    }

    #[test]
    fn many_messages_displace_no_warning_and_no_reason() {
        let mut book = NoticeBook::default();
        book.issue(notice(Kind::Ended, Cause::Drain), NOW);
        book.issue(notice(Kind::WillEnd, Cause::Limit), NOW);
        for _ in 0..=MAX_NOTICES {
            book.issue(notice(Kind::Message, Cause::Operator), NOW);
        }
        assert_eq!(book.issued.len(), MAX_NOTICES);
        assert_eq!(kinds(&book)[..2], [Kind::Ended, Kind::WillEnd]);
    }
}
