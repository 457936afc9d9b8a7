//! The time between the limit of a session and its end.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::SessionId;

/// The sessions that are beyond a limit.
#[derive(Debug, Default)]
pub(super) struct Countdowns(BTreeMap<SessionId, Countdown>);

#[derive(Clone, Copy, Debug)]
struct Countdown {
    /// For how long the session must have been suspended before it ends.
    final_age: Duration,
    /// The earliest end, as its user is told: in seconds since 1970.
    date: u64,
    is_over: bool,
}

/// A suspended session at one check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting<'a> {
    pub(super) session: &'a SessionId,
    pub(super) age: Duration,
    /// None if its limit is not known now.
    pub(super) is_beyond: Option<bool>,
}

impl Countdowns {
    /// Applies all suspended sessions. One whose limit is not known keeps its countdown, but does not end.
    pub(super) fn update<'a>(
        &mut self,
        sightings: impl Iterator<Item = Sighting<'a>>,
        notice: Duration,
        since_epoch: Duration,
    ) {
        let before = std::mem::take(&mut self.0);
        for Sighting {
            session,
            age,
            is_beyond,
        } in sightings
        {
            let mut countdown = match (is_beyond, before.get(session)) {
                (Some(false), _) | (None, None) => continue,
                (_, Some(known)) => *known,
                (Some(true), None) => {
                    tracing::info!(%session, ?notice, "a session was suspended for too long, and ends after the notice");
                    Countdown {
                        final_age: age.saturating_add(notice),
                        date: since_epoch.saturating_add(notice).as_secs(),
                        is_over: false,
                    }
                }
            };
            countdown.is_over = is_beyond.is_some() && age >= countdown.final_age;
            self.0.insert(session.clone(), countdown);
        }
    }

    /// Extends all countdowns by a time in which users could not resume.
    pub(super) fn pause(&mut self, time: Duration) {
        for countdown in self.0.values_mut() {
            countdown.final_age = countdown.final_age.saturating_add(time);
            countdown.date = countdown.date.saturating_add(time.as_secs());
        }
    }

    pub(super) fn date(&self, session: &SessionId) -> Option<u64> {
        self.0.get(session).map(|countdown| countdown.date)
    }

    /// Returns whether the session may end, as of the last update.
    pub(super) fn is_over(&self, session: &SessionId) -> bool {
        self.0
            .get(session)
            .is_some_and(|countdown| countdown.is_over)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::{Just, Strategy, any, prop_assert, prop_oneof, proptest};
    use proto::SessionId;

    use super::{Countdowns, Sighting};

    const LIMIT: Duration = Duration::from_secs(100);
    const NOTICE: Duration = Duration::from_secs(60);

    #[derive(Clone, Debug)]
    enum Step {
        /// Time passes, and the agent checks, with the clock at any date.
        Check {
            after: u64,
            date: u32,
            knows_groups: bool,
        },
        /// Time passes while users can't resume.
        Closed(u64),
        ResumeAndSuspend,
        Restart,
    }

    fn any_step() -> impl Strategy<Value = Step> {
        let check = (0..80_u64, any::<u32>(), any::<bool>());
        prop_oneof![
            10 => check.prop_map(|(after, date, knows_groups)| Step::Check { after, date, knows_groups }),
            1 => (0..200_u64).prop_map(Step::Closed),
            1 => Just(Step::ResumeAndSuspend),
            1 => Just(Step::Restart),
        ]
    }

    proptest! {
        /// The property test of the inventory shows that ages are never too high, and that profiles are never lost.
        #[test]
        fn no_session_ends_before_limit_and_notice_or_if_it_is_exempt(
            steps in proptest::collection::vec(any_step(), 1..60),
            is_exempt in any::<bool>(),
        ) {
            let session = SessionId::parse("alice-50").unwrap();
            let mut countdowns = Countdowns::default();
            let mut age = Duration::ZERO;
            // The time in which the user had a warning, and could resume.
            let mut warned_for = Duration::ZERO;
            for step in steps {
                match step {
                    Step::Check { after, date, knows_groups } => {
                        age += Duration::from_secs(after);
                        match countdowns.date(&session) {
                            Some(_) => warned_for += Duration::from_secs(after),
                            None => warned_for = Duration::ZERO,
                        }
                        let is_beyond = knows_groups.then_some(!is_exempt && age >= LIMIT);
                        let sighting = Sighting { session: &session, age, is_beyond };
                        countdowns.update([sighting].into_iter(), NOTICE, Duration::from_secs(date.into()));
                        if countdowns.is_over(&session) {
                            prop_assert!(!is_exempt && knows_groups);
                            prop_assert!(age >= LIMIT + NOTICE && warned_for >= NOTICE);
                        }
                    }
                    Step::Closed(seconds) => {
                        age += Duration::from_secs(seconds);
                        countdowns.pause(Duration::from_secs(seconds));
                    }
                    Step::ResumeAndSuspend => age = Duration::ZERO,
                    Step::Restart => countdowns = Countdowns::default(),
                }
            }
        }
    }
}
