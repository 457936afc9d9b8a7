//! The way to a broker over SSH, as a step of a login. Its refusals never reach the daemon, so only a check can show them.

use std::mem::take;
use std::time::Duration;

use proto::operator::CheckLoginResponse;
use proto::{Outcome, Step, StepResult};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::SshConfig;

/// Whether the client of a check uses SSH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SshUse {
    Never,
    /// Some users of this farm do, so a refusal is a warning.
    Possible,
    Certain,
}

impl SshUse {
    /// Moves a broker's result for SSH among its steps.
    pub(super) fn apply(self, check: &mut CheckLoginResponse) {
        let step = match (self, check.ssh.take().map(StepResult::from)) {
            (Self::Never, _) | (Self::Possible, None) => return,
            (Self::Possible, Some(step)) => as_warning(step),
            (Self::Certain, step) => step.unwrap_or_else(|| {
                Step::Client.unknown("this broker has not checked the way over SSH")
            }),
        };
        let steps = take(&mut check.steps).into_iter().map(StepResult::from);
        // sshd checks the password itself.
        let steps = steps.map(|step| {
            if self == Self::Certain && step.is_of(Step::Password) {
                as_warning(step)
            } else {
                step
            }
        });
        let steps = Vec::from_iter(steps.chain([step]));
        check.would_work = !steps.iter().any(StepResult::has_failed)
            && check.profiles.iter().any(|profile| profile.would_work);
        check.steps = steps.into_iter().map(Into::into).collect();
    }
}

fn as_warning(step: StepResult) -> StepResult {
    match step.outcome {
        Outcome::Failed(code) => StepResult {
            outcome: Outcome::Warning(code),
            ..step
        },
        _ => step,
    }
}

/// Runs a question to the name service. None if that is slow.
pub(crate) async fn ask<T: Send + 'static>(
    config: &SshConfig,
    question: impl FnOnce(&SshConfig) -> T + Send + 'static,
) -> Option<T> {
    static ASKING: Semaphore = Semaphore::const_new(MAX_ASKING);
    let config = config.clone();
    let answer = async {
        let permit = ASKING.acquire().await.ok()?;
        spawn_blocking(move || (question(&config), drop(permit)).0)
            .await
            .ok()
    };
    timeout(LOOKUP_TIMEOUT, answer).await.ok()?
}

/// Threads that can hang in the name service.
const MAX_ASKING: usize = 2;
/// Other brokers wait for this broker's health.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use proto::Code;
    use proto::operator::ProfileCheck;

    use super::SshUse::{Certain, Never, Possible};
    use super::{CheckLoginResponse, Step, StepResult};

    #[test]
    fn refusal_stops_only_a_client_that_is_known_to_use_ssh() {
        let refused = || Some(Step::Client.failed(Code::SshGroupLacksUser, "").into());
        for (usage, ssh, expected, would_work) in [
            (Never, refused(), "", true),
            (Possible, refused(), "warning", true),
            (Certain, refused(), "failed", false),
            (Possible, None, "", true),
            (Certain, None, "unknown", true),
        ] {
            let mut check = CheckLoginResponse {
                ssh,
                would_work: true,
                profiles: vec![ProfileCheck {
                    would_work: true,
                    ..ProfileCheck::default()
                }],
                ..CheckLoginResponse::default()
            };
            usage.apply(&mut check);
            let outcomes = check
                .steps
                .into_iter()
                .map(|step| StepResult::from(step).outcome.name());
            assert_eq!(
                (String::from_iter(outcomes).as_str(), check.would_work),
                (expected, would_work)
            );
        }
    }
}
