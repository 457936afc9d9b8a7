//! Whether users can log in to this server, as sshd decides it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nix::unistd::User;
use proto::{Problem, Username};
use tokio::time::{Instant, timeout};

use crate::host;

/// Asks the name service for accounts. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Accounts {
    is_needed: bool,
    /// Users who were refused here, each with the last time, until they have an account.
    refused: Arc<Mutex<BTreeMap<Username, Instant>>>,
}

impl Accounts {
    /// `is_needed` is false for demos without accounts, where all users can log in.
    pub(crate) fn new(is_needed: bool) -> Self {
        Self {
            is_needed,
            refused: Arc::default(),
        }
    }

    /// Returns false only if sshd would certainly refuse the user. If the name service does not answer in
    /// time, the user may log in.
    pub(crate) async fn can_log_in(&self, user: &Username) -> bool {
        if !self.is_needed {
            return true;
        }
        let name = user.clone();
        let found = host::ask(move || has_usable_account(&name));
        let can_log_in = timeout(LOOKUP_LIMIT, found).await != Ok(Some(false));
        if !can_log_in {
            let mut refused = self.refused();
            if refused.len() < MAX_REFUSED || refused.contains_key(user) {
                refused.insert(user.clone(), Instant::now());
            }
        }
        can_log_in
    }

    /// Returns a problem if refused users still have no account. Blocks.
    pub(crate) fn problem(&self) -> Option<Problem> {
        // A copy, since the name service may hang.
        let users = {
            let mut refused = self.refused();
            // Users without a recent attempt may no longer see the profiles with this server.
            refused.retain(|_, last| last.elapsed() < REMEMBERED);
            refused.clone()
        };
        let (solved, missing): (Vec<_>, Vec<_>) = users.into_keys().partition(has_usable_account);
        self.refused().retain(|user, _| !solved.contains(user));
        if missing.is_empty() {
            return None;
        }
        let missing: Vec<&str> = missing.iter().map(Username::as_str).collect();
        let text = format!(
            "users of session profiles with this server can't log in here, for lack of an account or a \
             usable shell: {}",
            missing.join(", ")
        );
        Some(Problem::warning("account-missing", text).with_usual_remedy())
    }

    fn refused(&self) -> MutexGuard<'_, BTreeMap<Username, Instant>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn has_usable_account(user: &Username) -> bool {
    match User::from_name(user.as_str()) {
        Ok(Some(account)) => runtime::runs_commands(&account.shell),
        Ok(None) => false,
        Err(_unavailable) => true,
    }
}

/// Enough to see which accounts are missing.
const MAX_REFUSED: usize = 20;
/// How long the problem lasts after the last attempt of a user.
const REMEMBERED: Duration = Duration::from_secs(24 * 60 * 60);

/// Brokers wait 250 ms for the answer.
const LOOKUP_LIMIT: Duration = Duration::from_millis(150);

#[cfg(test)]
mod tests {
    use proto::Username;
    use tokio::time::Instant;

    use super::{Accounts, REMEMBERED};

    #[tokio::test]
    async fn users_without_an_account_can_not_log_in() {
        let missing = Username::parse("no-such-user").unwrap();
        assert!(!Accounts::new(true).can_log_in(&missing).await);
        assert!(Accounts::new(false).can_log_in(&missing).await);
        // Every system has this one.
        let root = Username::parse("root").unwrap();
        assert!(Accounts::new(true).can_log_in(&root).await);
    }

    #[tokio::test]
    async fn missing_account_is_reported_until_the_user_gives_up() {
        let accounts = Accounts::new(true);
        let missing = Username::parse("no-such-user").unwrap();
        accounts.refused().insert(missing, Instant::now());
        assert!(accounts.problem().is_some());
        tokio::time::pause();
        tokio::time::advance(REMEMBERED).await;
        assert_eq!(accounts.problem(), None);
    }
}
