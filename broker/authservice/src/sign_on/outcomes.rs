//! Tells from the outcomes of callbacks whether every sign-on fails.

use logins::sign_on::{SignOnSettings, helper};
use proto::Problem;
use proto::v1::{SignOnAnswer, SignOnResult};
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Outcomes {
    /// The last settings with which somebody has signed on, or may have before this process started.
    proven: Option<SignOnSettings>,
    /// Since the last success.
    failure: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    settings: SignOnSettings,
    reason: String,
    time: Instant,
}

impl Outcomes {
    pub(super) fn new(at_start: Option<SignOnSettings>) -> Self {
        Self {
            proven: at_start,
            failure: None,
        }
    }

    pub(super) fn add(&mut self, settings: &SignOnSettings, answer: &SignOnAnswer) {
        use SignOnResult::{Accepted, AccountRefused, NoAccount, NoName, TooWeak};
        let reason = match answer.result() {
            Accepted => {
                *self = Self::new(Some(settings.clone()));
                return;
            }
            _ if answer.may_affect_all => answer.reason.clone(),
            // Any user of the provider can cause these, so they count only against new settings.
            NoName | NoAccount | AccountRefused | TooWeak
                if self.proven.as_ref() != Some(settings) =>
            {
                format!(
                    "every user was refused since its settings were changed: {}",
                    answer.reason
                )
            }
            _ => return,
        };
        self.failure = Some(Failure {
            settings: settings.clone(),
            reason,
            time: Instant::now(),
        });
    }

    pub(super) fn problem(&self, settings: &SignOnSettings) -> Option<Problem> {
        let is_current = |failure: &&Failure| {
            failure.settings == *settings && failure.time.elapsed() < runtime::DAY
        };
        helper::problem_in(&SignOnAnswer::unavailable(
            &self.failure.as_ref().filter(is_current)?.reason,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::SignOnResult::{Accepted, Invalid, NoAccount, NoName, Unavailable};
    use super::{Outcomes, SignOnAnswer, SignOnSettings};

    #[test]
    fn refused_users_count_only_against_settings_that_have_never_worked() {
        let old = SignOnSettings::default();
        let new = SignOnSettings {
            lowercase: true,
            ..old.clone()
        };
        let mut outcomes = Outcomes::new(Some(old.clone()));
        for (settings, result, may_affect_all, is_reported) in [
            (&old, NoName, false, false),
            (&old, Unavailable, true, true),
            (&old, Invalid, false, true),
            (&new, Invalid, false, false),
            (&new, Unavailable, false, false),
            (&new, NoAccount, false, true),
            (&new, Accepted, false, false),
            (&new, NoAccount, false, false),
        ] {
            outcomes.add(
                settings,
                &SignOnAnswer {
                    may_affect_all,
                    ..SignOnAnswer::refusal(result, "")
                },
            );
            assert_eq!(
                outcomes.problem(settings).is_some(),
                is_reported,
                "{result:?}: {outcomes:?}"
            );
        }
    }
}
