//! Users who have tried to log in here, and whose login stops at a step.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::{Code, Problem, Step, StepResult, Username};
use tokio::time::Instant;

/// Each user with the step, and the time of the last attempt.
#[derive(Debug, Default)]
pub(super) struct StoppedUsers(BTreeMap<Username, (StepResult, Instant)>);

impl StoppedUsers {
    /// Notes an attempt, and what the quick steps have found. Returns that, or what slower steps have found before.
    pub(super) fn attempt(
        &mut self,
        user: &Username,
        found: Option<StepResult>,
    ) -> Option<StepResult> {
        let before = self.0.remove(user).map(|(failure, _)| failure);
        let failure = found.or(before.filter(is_slow))?;
        self.update(user, Some(failure.clone()));
        Some(failure)
    }

    /// Notes the results of a later check. A step that could not be carried out keeps its failure.
    pub(super) fn examined(&mut self, user: &Username, results: &[StepResult]) {
        let found = results.iter().find(|result| result.has_failed());
        let before = self.0.get(user).map(|(failure, _)| failure);
        let is_open = |before: &&StepResult| {
            let is_settled = |now: &StepResult| now.step == before.step && !now.is_unknown();
            !results.iter().any(is_settled)
        };
        self.update(user, found.or(before.filter(is_open)).cloned());
    }

    /// Like [`Self::examined`], for a user who may never have tried to log in, or have no business here. Only the faults
    /// of an existing account count.
    pub(super) fn examined_on_request(&mut self, user: &Username, results: &[StepResult]) {
        let first_failure = results.iter().find(|result| result.has_failed());
        let is_own =
            |failure: &StepResult| is_slow(failure) || failure.has_code(&Code::ProcessLimit);
        if self.0.contains_key(user) || first_failure.is_some_and(is_own) {
            self.examined(user, results);
        }
    }

    /// See [`proto::StartReport::obstacles`].
    pub(super) fn obstacles(&self) -> BTreeMap<Username, Code> {
        let with_code = |(user, (failure, _)): (&Username, &(StepResult, Instant))| {
            Some((user.clone(), failure.outcome.code()?.clone()))
        };
        self.0.iter().filter_map(with_code).collect()
    }

    fn update(&mut self, user: &Username, failure: Option<StepResult>) {
        let at = self.0.remove(user).map_or_else(Instant::now, |(_, at)| at);
        // The next attempt would find a quick failure again, so a slow one takes its place.
        if self.0.len() >= MAX_USERS
            && failure.as_ref().is_some_and(is_slow)
            && let Some((other, _)) = self.0.iter().find(|(_, (failure, _))| !is_slow(failure))
        {
            self.0.remove(&other.clone());
        }
        if let Some(failure) = failure.filter(|_| self.0.len() < MAX_USERS) {
            self.0.insert(user.clone(), (failure, at));
        }
    }

    /// Returns the users to check again, and whether that needs the slower steps.
    pub(super) fn recent(&mut self) -> Vec<(Username, bool)> {
        // The others may no longer see the profiles with this server.
        self.0.retain(|_, (failure, at)| {
            at.elapsed() < if is_slow(failure) { PROBED } else { REMEMBERED }
        });
        self.0
            .iter()
            // The quick steps never find that a home is fine.
            .map(|(user, (failure, _))| {
                (user.clone(), is_slow(failure) || failure.is_of(Step::Home))
            })
            .collect()
    }

    /// Returns a warning for each cause, unless this server has it as a whole.
    pub(super) fn problems(&self, of_server: &[Problem]) -> Vec<Problem> {
        let mut users_by_code = BTreeMap::<&Code, Vec<String>>::new();
        for (user, (failure, _)) in &self.0 {
            let Some(code) = failure.outcome.code() else {
                continue;
            };
            let entry = match code {
                Code::AccountMissing => user.to_string(),
                _ => format!("{user} ({})", failure.text),
            };
            users_by_code.entry(code).or_default().push(entry);
        }
        for problem in of_server {
            users_by_code.remove(&problem.code);
            if problem.code == Code::DirectoryDown {
                users_by_code.remove(&Code::AccountMissing);
            }
        }
        let problem = |(code, users): (&Code, Vec<String>)| {
            let cause = match code {
                Code::AccountMissing => ", for lack of an account or a usable shell",
                _ => "",
            };
            let text = format!(
                "users of session profiles with this server can't log in here{cause}: {}",
                users.join(", ")
            );
            Problem::new(code.clone(), text).as_warning()
        };
        users_by_code.into_iter().map(problem).collect()
    }
}

/// Returns whether only the setuid program finds this.
fn is_slow(failure: &StepResult) -> bool {
    matches!(
        failure.outcome.code(),
        Some(
            Code::AccountExpired
                | Code::HomeUnusable
                | Code::UserFileWrong
                | Code::DatabaseRoleMissing
        )
    )
}

/// Enough to see what they have in common.
const MAX_USERS: usize = 20;
/// How long the problem lasts after the last attempt of a user.
const REMEMBERED: Duration = Duration::from_secs(24 * 60 * 60);
/// The same for a problem whose checks start units of systemd.
const PROBED: Duration = Duration::from_secs(30 * 60);

#[cfg(test)]
mod tests {
    use proto::{Code, Step, Username};

    use super::{PROBED, REMEMBERED, StoppedUsers};

    #[tokio::test(start_paused = true)]
    async fn failure_lasts_until_its_step_passes_or_the_checks_end() {
        let ann = Username::parse("ann").unwrap();
        let hangs = [Step::Home.failed(Code::HomeUnusable, "")];
        let mut users = StoppedUsers::default();
        for (results, n_stopped) in [
            (&hangs[..], 1),
            (&[Step::Account.passed(""), Step::Home.unknown("")], 1),
            (&[Step::Account.unknown("")], 1),
            (&[Step::Home.passed("")], 0),
            (&hangs, 1),
        ] {
            users.examined(&ann, results);
            assert_eq!(users.recent().len(), n_stopped, "{results:?}");
        }
        tokio::time::advance(PROBED).await;
        assert_eq!(users.recent(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn missing_account_is_reported_until_the_user_gives_up() {
        let mut users = StoppedUsers::default();
        let ann = Username::parse("ann").unwrap();
        users.attempt(&ann, Some(Step::Account.failed(Code::AccountMissing, "")));
        assert!(users.problems(&[])[0].text.ends_with("usable shell: ann"));
        tokio::time::advance(REMEMBERED).await;
        assert_eq!(users.recent(), []);
        assert_eq!(users.problems(&[]), []);
    }

    #[test]
    fn brokers_learn_of_each_fault_that_a_login_or_a_check_has_met() {
        let ann = Username::parse("ann").unwrap();
        for (failure, after_check) in [
            (Step::Home.failed(Code::UserFileWrong, ""), 1),
            (Step::Account.failed(Code::AccountExpired, ""), 1),
            (Step::Account.failed(Code::AccountMissing, ""), 0),
            (Step::Sshd.failed(Code::SshdRefuses, ""), 0),
        ] {
            let mut users = StoppedUsers::default();
            users.examined_on_request(&ann, std::slice::from_ref(&failure));
            assert_eq!(users.obstacles().len(), after_check, "{failure:?}");
            users.attempt(&ann, Some(failure.clone()));
            assert_eq!(users.obstacles().get(&ann), failure.outcome.code());
            let repaired = [Step::Account, Step::Sshd, Step::Home].map(|step| step.passed(""));
            users.examined_on_request(&ann, &repaired);
            assert_eq!(users.obstacles(), [].into());
        }
    }

    #[test]
    fn next_attempt_meets_what_slow_steps_have_found() {
        let mut users = StoppedUsers::default();
        let ann = Username::parse("ann").unwrap();
        for (code, is_kept) in [(Code::AccountMissing, false), (Code::AccountExpired, true)] {
            users.update(&ann, Some(Step::Account.failed(code.clone(), "")));
            assert_eq!(users.attempt(&ann, None).is_some(), is_kept, "{code}");
        }
    }
}
