//! Finds causes of refused logins that are not the fault of the users.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use logins::NameService;
use nix::unistd::User;
use proto::{Code, PamAnswer, PamRefusal, PamVerdict, Problem, split_domain};
use runtime::locked;
use tokio::time::Instant;

/// What the last checks of passwords have shown.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    name_service: NameService,
    /// Users with a right password whom the account step has refused since it last accepted anybody.
    by_account_step: Mutex<BTreeMap<String, Instant>>,
}

impl Refusals {
    /// Uses the state directory of the systemd unit, if there is one.
    pub(crate) fn new() -> Self {
        let directory = std::env::var_os("STATE_DIRECTORY");
        Self {
            name_service: directory.map_or_else(NameService::default, |path| {
                NameService::with_state(path.as_ref())
            }),
            ..Self::default()
        }
    }

    /// Notes the answer to a password, and adds the cause of a refusal that PAM does not tell.
    pub(crate) async fn examine(&self, user: &str, answer: &mut PamAnswer) {
        match (answer.verdict, answer.refusal) {
            (PamVerdict::Granted, _) => {
                locked(&self.by_account_step).clear();
                self.name_service.note(user);
            }
            (PamVerdict::Refused, PamRefusal::AccountStep) => {
                let mut users = locked(&self.by_account_step);
                if users.len() >= MAX_USERS {
                    users.pop_first();
                }
                // One user may try `ann`, `Ann@corp.example` and `CORP\ann`.
                let name = split_domain(user).map_or(user, |(_, name)| name);
                users.insert(runtime::log_name(&name.to_lowercase()), Instant::now());
            }
            (PamVerdict::Refused, PamRefusal::Unspecified | PamRefusal::NotEnrolled)
                if self.name_service.outage().await.is_some() =>
            {
                answer.refusal = PamRefusal::DirectoryDown;
            }
            _ => {}
        }
    }

    /// Returns whether the name service works, and has this account. Otherwise, a refusal of PAM says nothing about it.
    pub(crate) async fn directory_knows(&self, user: &str) -> bool {
        account_of(user).await.is_some() && self.name_service.outage().await.is_none()
    }

    pub(crate) async fn problems(&self) -> Vec<Problem> {
        let outage = self
            .name_service
            .outage()
            .await
            .map(|outage| Problem::new(Code::DirectoryDown, outage.to_string()));
        outage
            .into_iter()
            .chain(self.account_step_problem())
            .collect()
    }

    /// One user may have an account that was closed on purpose.
    fn account_step_problem(&self) -> Option<Problem> {
        let mut users = locked(&self.by_account_step);
        users.retain(|_, at| at.elapsed() < REMEMBERED);
        if users.len() < 2 {
            return None;
        }
        let names = Vec::from_iter(users.keys().map(String::as_str)).join(", ");
        let text = format!(
            "PAM's account step has refused all recent users with a right password: {names}"
        );
        Some(Problem::new(Code::AccountStepRefuses, text))
    }
}

/// Returns the name of the account that PAM has just checked. It can differ from what the user has typed.
pub(crate) async fn account_of(user: &str) -> Option<String> {
    let user = user.to_owned();
    let lookup = tokio::task::spawn_blocking(move || User::from_name(&user));
    let account = tokio::time::timeout(LOOKUP_TIMEOUT, lookup)
        .await
        .ok()?
        .ok()?
        .ok()??;
    Some(account.name)
}

/// PAM has just looked up the same account.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough for one line.
const MAX_USERS: usize = 5;
/// Until the operators are back.
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

#[cfg(test)]
mod tests {
    use proto::{PamRefusal, PamVerdict};

    use super::Refusals;

    #[tokio::test]
    async fn account_step_is_a_problem_while_it_refuses_several_users_and_accepts_none() {
        let refusals = Refusals::default();
        let refused = PamRefusal::AccountStep;
        for (user, mut answer, is_problem) in [
            ("ann", refused.into(), false),
            ("Ann@corp.example", refused.into(), false),
            ("CORP\\ann", refused.into(), false),
            ("ben", PamVerdict::Refused.into(), false),
            ("ben", refused.into(), true),
            ("cid", PamVerdict::Granted.into(), false),
        ] {
            refusals.examine(user, &mut answer).await;
            assert_eq!(
                refusals.account_step_problem().is_some(),
                is_problem,
                "{user}"
            );
        }
    }
}
