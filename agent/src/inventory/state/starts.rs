//! What became of the users whom this server admitted: whether they got a session, and whether it lasted.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::{SessionId, Username};

/// The latest starts of sessions.
#[derive(Debug, Default)]
pub(in crate::inventory) struct Starts {
    /// Sessions that have not lasted for [`SETTLED`] yet: their users, and since when they exist.
    young: BTreeMap<SessionId, (Username, Instant)>,
    /// The last failed start of each user, the latest one last.
    failed: Vec<FailedStart>,
    /// When the latest session began that has lasted.
    worked: Option<Instant>,
    /// When the software of this server last changed, since 1970-01-01 UTC.
    software: Option<Duration>,
    /// When this change was noticed.
    repaired: Option<Instant>,
}

/// A user whom this server admitted, but who got no session that lasted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedStart {
    pub user: Username,
    /// How long the session lasted. None if there was none.
    pub lasted: Option<Duration>,
    /// When the session began, or the user was admitted.
    pub(super) begun: Instant,
    sign: Sign,
}

/// What shows that a start has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sign {
    /// The reservation has expired. Most such users have cancelled.
    NeverCame,
    /// The user still wanted a session while the reservation lasted.
    AskedAgain,
    /// The session has ended within seconds.
    Ended,
}

impl Starts {
    /// Adds a new session. If its user seemed to get none, the start was only slow.
    pub(super) fn begin(&mut self, id: SessionId, user: Username, now: Instant) {
        self.failed
            .retain(|start| start.user != user || start.sign == Sign::Ended);
        self.young.insert(id, (user, now));
    }

    /// Notes the end of a session. `is_forced` is whether an operator may have ended it.
    pub(super) fn end(&mut self, id: &SessionId, is_forced: bool, now: Instant) {
        if let Some((user, begun)) = self.young.remove(id)
            && !is_forced
        {
            let lasted = Some(now.saturating_duration_since(begun));
            self.fail(FailedStart {
                user,
                lasted,
                begun,
                sign: Sign::Ended,
            });
        }
    }

    /// Notes that a user got no session since this server admitted them.
    pub(super) fn miss(&mut self, user: Username, begun: Instant, sign: Sign) {
        // The last of several attempts ends like a cancelled one.
        let is_earlier_attempt = |start: &FailedStart| {
            start.user == user
                && start.sign == Sign::AskedAgain
                && begun.saturating_duration_since(start.begun) < ATTEMPTS
        };
        let has_asked_again = self.failed.iter().any(is_earlier_attempt);
        self.fail(FailedStart {
            user,
            lasted: None,
            begun,
            sign: if has_asked_again {
                Sign::AskedAgain
            } else {
                sign
            },
        });
    }

    fn fail(&mut self, failed: FailedStart) {
        self.failed.retain(|other| other.user != failed.user);
        if self.failed.len() >= MAX_FAILED {
            self.failed.remove(0);
        }
        self.failed.push(failed);
    }

    /// Notes which sessions have lasted, and forgets old failures.
    pub(super) fn settle(&mut self, now: Instant) {
        self.failed
            .retain(|start| now.saturating_duration_since(start.begun) < start.sign.life());
        let is_young = |begun| now.saturating_duration_since(begun) < SETTLED;
        for (user, begun) in self.young.values() {
            if !is_young(*begun) {
                self.failed.retain(|other| other.user != *user);
                self.worked = self.worked.max(Some(*begun));
            }
        }
        self.young.retain(|_, (_, begun)| is_young(*begun));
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

    pub(super) fn failed(&self) -> &[FailedStart] {
        &self.failed
    }

    /// Returns whether the last start of this user failed a short time ago, so that another server may be
    /// better for them.
    pub(super) fn has_failed(&self, user: &Username, now: Instant) -> bool {
        self.failed.iter().any(|start| {
            start.user == *user
                && now.saturating_duration_since(start.begun) < AVOIDED
                && !self.is_repaired_since(start.begun)
        })
    }

    /// Returns whether the last starts of several users failed, which is probably the fault of this server.
    pub(super) fn is_server_at_fault(&self) -> bool {
        self.n_in_a_row() > 0
    }

    /// Returns the result of [`failed_users`].
    fn n_in_a_row(&self) -> u32 {
        failed_users(&self.failed, self.worked)
    }

    /// Like [`Self::n_in_a_row`], but 0 while another user may try. `is_tried` is whether one does.
    pub(super) fn n_failed(&self, is_tried: bool, now: Instant) -> u32 {
        let last = self.failed.iter().map(|start| start.begun).max();
        let may_try = last.is_none_or(|last| {
            now.saturating_duration_since(last) >= AVOIDED || self.is_repaired_since(last)
        });
        if may_try && !is_tried && self.young.is_empty() {
            0
        } else {
            self.n_in_a_row()
        }
    }

    /// Returns how many users have lately got no session, since the last one that has lasted.
    pub(super) fn n_unused(&self, now: Instant) -> u32 {
        let is_recent = |start: &&FailedStart| {
            now.saturating_duration_since(start.begun) < Sign::NeverCame.life()
        };
        let unused = in_a_row(&self.failed, self.worked).filter(is_recent);
        u32::try_from(unused.count()).unwrap_or(u32::MAX)
    }

    fn is_repaired_since(&self, then: Instant) -> bool {
        self.repaired.is_some_and(|repaired| repaired > then)
    }
}

impl Sign {
    /// Returns its share of [`PROOF`]. One user never proves a fault, also with many attempts: some close the dialog of
    /// their client, or log out at once.
    fn weight(self) -> u32 {
        match self {
            Self::NeverCame => PROOF / 12,
            Self::AskedAgain => PROOF / 3,
            Self::Ended => PROOF / 2,
        }
    }

    /// Returns how long it counts.
    fn life(self) -> Duration {
        match self {
            Self::NeverCame => AVOIDED / 2,
            Self::AskedAgain | Self::Ended => AVOIDED * 3,
        }
    }
}

/// Returns how many users in a row got no session that lasted, if this is probably the fault of the server;
/// otherwise 0.
fn failed_users(failed: &[FailedStart], worked: Option<Instant>) -> u32 {
    let weights: Vec<u32> = in_a_row(failed, worked)
        .map(|start| start.sign.weight())
        .collect();
    if weights.iter().sum::<u32>() >= PROOF {
        u32::try_from(weights.len()).unwrap_or(u32::MAX)
    } else {
        0
    }
}

/// `worked` is when the latest session began that has lasted.
fn in_a_row(failed: &[FailedStart], worked: Option<Instant>) -> impl Iterator<Item = &FailedStart> {
    failed
        .iter()
        .filter(move |start| worked.is_none_or(|worked| start.begun > worked))
}

/// The weight of failed starts that shows a fault of the server.
const PROOF: u32 = 12;
/// Attempts of a user within this time are for the same login.
const ATTEMPTS: Duration = Duration::from_secs(60);
/// A desktop that is missing or crashes ends its session before this time.
const SETTLED: Duration = Duration::from_secs(15);
/// Time until a user who got no session is sent to this server again, and until another user tries a server where
/// all starts failed. Each attempt can cost a login. A repair of its software is noticed at once.
const AVOIDED: Duration = Duration::from_secs(600);
/// Users whose failed starts are remembered. Each change of the inventory copies them.
const MAX_FAILED: usize = 32;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{SessionId, Username};

    use super::{FailedStart, Sign, Starts, failed_users};

    #[test]
    fn server_is_at_fault_if_all_starts_of_several_users_fail() {
        let start = tokio::time::Instant::now().into_std();
        let at = |seconds| start + Duration::from_secs(seconds);
        // Each word is a user, when the attempt began, and how it ended: `c` cancelled, `-` with another
        // request, `e` after seconds.
        for (failures, worked, expected) in [
            ("", None, 0),
            // The users may have closed the dialog of their client.
            ("alice:1-", None, 0),
            ("alice:1- bob:2-", None, 0),
            ("alice:1- bob:2- carol:3-", None, 3),
            ("alice:1c bob:2c carol:3c", None, 0),
            (
                "a:1c b:1c c:1c d:1c e:1c f:1c g:1c h:1c i:1c j:1c k:1c l:1c",
                None,
                12,
            ),
            // A user may log out at once.
            ("alice:1e", None, 0),
            ("alice:1e bob:2-", None, 0),
            ("alice:1e bob:2e", None, 2),
            ("alice:1e bob:2- carol:3-", None, 3),
            // A session that lasted shows that the server worked at its start.
            ("alice:1e bob:3e", Some(2), 0),
            ("alice:1e bob:3e", Some(4), 0),
            ("alice:3e bob:4e", Some(2), 2),
            ("alice:1- bob:3- carol:4- dave:5-", Some(2), 3),
        ] {
            let failed: Vec<FailedStart> = failures
                .split_whitespace()
                .map(|word| {
                    let (name, rest) = word.split_once(':').unwrap();
                    let (seconds, end) = rest.split_at(1);
                    FailedStart {
                        user: Username::parse(name).unwrap(),
                        lasted: (end == "e").then_some(Duration::from_secs(4)),
                        begun: at(seconds.parse().unwrap()),
                        sign: match end {
                            "c" => Sign::NeverCame,
                            "e" => Sign::Ended,
                            _ => Sign::AskedAgain,
                        },
                    }
                })
                .collect();
            let n_failed = failed_users(&failed, worked.map(at));
            assert_eq!(n_failed, expected, "{failures:?}, worked at {worked:?}");
        }
    }

    #[test]
    fn mark_ends_with_a_late_session_or_with_its_age() {
        let now = tokio::time::Instant::now().into_std();
        let users = ["alice", "bob", "carol"].map(|name| Username::parse(name).unwrap());
        let mut starts = Starts::default();
        for user in &users {
            starts.miss(user.clone(), now, Sign::AskedAgain);
        }
        assert!(starts.is_server_at_fault());
        let late = SessionId::parse("alice-50").unwrap();
        starts.begin(late, users[0].clone(), now);
        assert!(!starts.is_server_at_fault() && !starts.has_failed(&users[0], now));
        assert_eq!(starts.failed().len(), 2);
        starts.settle(now + Duration::from_secs(30 * 60));
        assert_eq!(starts.failed(), []);
    }
}
