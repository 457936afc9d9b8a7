//! Checks the accounts of users again who have logged in earlier, so that closing an account takes effect soon.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use proto::{AccountCheck, BrokerUser, PamRefusal, PamVerdict};
use runtime::{Clock, locked, milliseconds};
use tokio::time::timeout;
use tracing::{debug, info};

use super::pam::Pam;
use super::proof::WhyDenied;
use crate::access::ended_logins::LoginEnds;
use crate::keyed_limiter::KeyedLimiter;
use crate::net::ClientAddress;

/// Asks the authservice, and remembers its answers for a short time.
pub(super) struct AccountChecks {
    pam: Pam,
    clock: Clock,
    ended: LoginEnds,
    /// With the time of the check.
    recent: Mutex<HashMap<Question, (Standing, Duration)>>,
    running: KeyedLimiter<BrokerUser>,
}

/// What a check says about an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Open,
    /// PAM refuses the user, perhaps only because the directory is down. Requests are denied, but nothing is ended.
    Doubtful,
    /// PAM refuses the user at this address, or at this time.
    Refused,
    /// It is locked or has expired. All its logins are ended.
    Closed,
}

/// PAM's account step can depend on the address of the client.
type Question = (BrokerUser, ClientAddress, AccountCheck);

impl AccountChecks {
    pub(super) fn new(pam: Pam, clock: Clock, ended: LoginEnds) -> Self {
        Self {
            pam,
            clock,
            ended,
            recent: Mutex::default(),
            running: KeyedLimiter::per_key(1),
        }
    }

    /// Notes that PAM has just accepted the password and the account.
    pub(super) fn accept(&self, user: &BrokerUser, client: ClientAddress) {
        self.remember((user.clone(), client, AccountCheck::Broker), Standing::Open);
    }

    /// Fails unless the account is open.
    pub(super) async fn check(
        &self,
        user: &BrokerUser,
        client: ClientAddress,
        how: AccountCheck,
    ) -> Result<(), WhyDenied> {
        match self.standing(user, client, how).await {
            Some(Standing::Open) => Ok(()),
            Some(Standing::Doubtful | Standing::Refused | Standing::Closed) => {
                Err(WhyDenied::Closed)
            }
            None => Err(WhyDenied::Unavailable),
        }
    }

    /// Returns within [`DEADLINE`]. None if the authservice has not decided lately.
    pub(super) async fn standing(
        &self,
        user: &BrokerUser,
        client: ClientAddress,
        how: AccountCheck,
    ) -> Option<Standing> {
        let question = (user.clone(), client, how);
        let current = async {
            // Further requests of the user get the same answer.
            let _permit = self.running.acquire(user.clone()).await;
            match self.known(&question, FRESH_FOR) {
                Some(standing) => Some(standing),
                None => self.ask(&question).await,
            }
        };
        let current = timeout(DEADLINE, current).await.ok().flatten();
        current.or_else(|| self.known(&question, USABLE_FOR))
    }

    async fn ask(&self, question: &Question) -> Option<Standing> {
        let (user, client, how) = question;
        let asked_at = milliseconds(self.clock.since_epoch());
        let answer = self
            .pam
            .check_account(user, Some(client.or_unspecified()), *how)
            .await;
        let standing = match answer.map(|answer| (answer.verdict, answer.refusal)) {
            // An expired password does not close an account.
            Ok((PamVerdict::Granted | PamVerdict::PasswordExpired, _)) => Standing::Open,
            Ok((PamVerdict::Refused, PamRefusal::AccountClosed)) => Standing::Closed,
            Ok((PamVerdict::Refused, PamRefusal::AccountStep)) => Standing::Refused,
            Ok((PamVerdict::Refused, _)) => Standing::Doubtful,
            other => {
                debug!(%user, answer = ?other, "an account could not be checked again");
                return None;
            }
        };
        self.remember(question.clone(), standing);
        if standing == Standing::Closed {
            info!(%user, "the account is closed, so its logins are ended");
            self.ended.end(user, asked_at).await;
        }
        Some(standing)
    }

    fn known(&self, question: &Question, max_age: Duration) -> Option<Standing> {
        let (standing, at) = *locked(&self.recent).get(question)?;
        let age = self.clock.since_epoch().checked_sub(at)?;
        (age < max_age).then_some(standing)
    }

    fn remember(&self, question: Question, standing: Standing) {
        let mut recent = locked(&self.recent);
        if recent.len() >= MAX_REMEMBERED {
            recent.clear();
        }
        recent.insert(question, (standing, self.clock.since_epoch()));
    }
}

/// Each check starts a process. The requests of one login mostly need none.
const FRESH_FOR: Duration = Duration::from_secs(20);

/// While the authservice does not answer, for example during its restart.
const USABLE_FOR: Duration = Duration::from_secs(50);

/// Includes the wait for the user's other requests. The account step takes milliseconds, unless a directory is down.
const DEADLINE: Duration = Duration::from_secs(10);

const MAX_REMEMBERED: usize = 10_000;
