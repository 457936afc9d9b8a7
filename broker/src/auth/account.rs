//! Checks the accounts of users again who have logged in earlier, so that closing an account takes effect soon.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::{AccountCheck, BrokerUser, PamVerdict};
use runtime::Clock;
use tracing::debug;

use super::pam::Pam;
use super::proof::WhyDenied;
use crate::keyed_limiter::KeyedLimiter;

/// Asks the authservice, and remembers its answers for a short time.
pub(super) struct AccountChecks {
    pam: Pam,
    clock: Clock,
    /// Whether the account was open, and when it was checked.
    recent: Mutex<HashMap<Question, (bool, Duration)>>,
    running: KeyedLimiter<BrokerUser>,
}

/// PAM's account step can depend on the address of the client.
type Question = (BrokerUser, IpAddr, AccountCheck);

impl AccountChecks {
    pub(super) fn new(pam: Pam, clock: Clock) -> Self {
        Self {
            pam: pam.within(DEADLINE),
            clock,
            recent: Mutex::default(),
            running: KeyedLimiter::per_key(1),
        }
    }

    /// Notes that PAM has just accepted the password and the account.
    pub(super) fn accept(&self, user: &BrokerUser, client: IpAddr) {
        self.remember((user.clone(), client, AccountCheck::Broker), true);
    }

    /// Fails unless the account is open.
    pub(super) async fn check(
        &self,
        user: &BrokerUser,
        client: IpAddr,
        how: AccountCheck,
    ) -> Result<(), WhyDenied> {
        let question = (user.clone(), client, how);
        // Further requests of the user get the same answer.
        let _permit = self.running.acquire(user.clone()).await;
        let is_open = match self.known(&question, FRESH_FOR) {
            Some(is_open) => Some(is_open),
            None => self.ask(&question).await,
        };
        match is_open.or_else(|| self.known(&question, USABLE_FOR)) {
            Some(true) => Ok(()),
            Some(false) => Err(WhyDenied::Closed),
            None => Err(WhyDenied::Unavailable),
        }
    }

    async fn ask(&self, question: &Question) -> Option<bool> {
        let (user, client, how) = question;
        let is_open = match self.pam.check_account(user, Some(*client), *how).await {
            // An expired password does not close an account.
            Ok(PamVerdict::Granted | PamVerdict::PasswordExpired) => true,
            Ok(PamVerdict::Refused) => false,
            other => {
                debug!(%user, answer = ?other, "an account could not be checked again");
                return None;
            }
        };
        self.remember(question.clone(), is_open);
        Some(is_open)
    }

    fn known(&self, question: &Question, max_age: Duration) -> Option<bool> {
        let (is_open, at) = *self.recent().get(question)?;
        let age = self.clock.since_epoch().checked_sub(at)?;
        (age < max_age).then_some(is_open)
    }

    fn remember(&self, question: Question, is_open: bool) {
        let mut recent = self.recent();
        if recent.len() >= MAX_REMEMBERED {
            recent.clear();
        }
        recent.insert(question, (is_open, self.clock.since_epoch()));
    }

    fn recent(&self) -> MutexGuard<'_, HashMap<Question, (bool, Duration)>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Each check starts a process. The requests of one login mostly need none.
const FRESH_FOR: Duration = Duration::from_secs(20);

/// While the authservice does not answer, for example during its restart.
const USABLE_FOR: Duration = Duration::from_secs(50);

/// The account step takes milliseconds, unless a directory is down.
const DEADLINE: Duration = Duration::from_secs(10);

const MAX_REMEMBERED: usize = 10_000;
