//! The password guard of replicas and xpra gateways. It permits a limited number of checks at once, and
//! none during the delay after too many wrong passwords.

use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};

use proto::BrokerUser;

use super::check_limits::{CheckLimits, Permits};
use super::failures::{Failures, Keys, LoginNews, TooSoon};
use super::person::Person;
use crate::config::FailureLimits;

/// Runs password checks within their limits, and counts their results.
#[derive(Debug)]
pub struct Guard<C> {
    pub(super) check_limits: CheckLimits,
    counts: Arc<C>,
}

/// A member's counts of wrong passwords, which it shares with the other members.
pub trait FailureCounts {
    /// The error of a password check.
    type Denial;

    /// Returns whether this error counts as a wrong password.
    fn is_wrong_password(denial: &Self::Denial) -> bool;

    /// Returns whether somebody has left at a question.
    fn is_abandoned(_denial: &Self::Denial) -> bool {
        false
    }

    /// Returns the time in milliseconds.
    fn now(&self) -> u64;

    fn failures(&self) -> MutexGuard<'_, Failures>;

    /// Counts the result of a check at all members that check passwords.
    fn report(&self, news: LoginNews) -> impl Future<Output = ()> + Send;

    /// Counts the result of a check only at this member.
    fn learn(&self, news: LoginNews) {
        let now = self.now();
        self.failures().learn(news, now);
    }
}

/// Why a password was not checked.
#[derive(Clone, Copy, Debug)]
pub enum NotChecked {
    /// Other checks of the user, the address or the site took too long.
    Busy,
    TooSoon(TooSoon),
}

/// Counts a wrong password if it is dropped before the end of a check. Otherwise, clients that hang up
/// during PAM's pause after a wrong password could guess without our delays.
struct Unfinished<'a, C: FailureCounts> {
    counts: &'a C,
    /// The counters of the user and the address; None when the check has ended.
    keys: Option<Keys>,
}

impl<C: FailureCounts> Drop for Unfinished<'_, C> {
    fn drop(&mut self) {
        if let Some(keys) = self.keys {
            self.counts.learn(LoginNews::Failed(keys));
        }
    }
}

impl<C: FailureCounts> Guard<C> {
    pub fn new(counts: Arc<C>) -> Self {
        Self {
            check_limits: CheckLimits::default(),
            counts,
        }
    }

    /// Runs `check` for a password of `user` once the limits permit it. Counts its result, and returns it.
    pub fn check<T>(
        &self,
        limits: &FailureLimits,
        user: &BrokerUser,
        client: IpAddr,
        check: impl Future<Output = Result<T, C::Denial>>,
    ) -> impl Future<Output = Result<Result<T, C::Denial>, NotChecked>> {
        self.check_with(limits, user, client, None, Box::pin(check))
    }

    /// Like [`Self::check`]. While the check waits for a `person`, it leaves its place to other checks.
    pub(super) async fn check_with<T>(
        &self,
        limits: &FailureLimits,
        user: &BrokerUser,
        client: IpAddr,
        person: Option<&Person>,
        mut check: impl Future<Output = Result<T, C::Denial>> + Unpin,
    ) -> Result<Result<T, C::Denial>, NotChecked> {
        let counts = &*self.counts;
        let Permits { running, _held } = self
            .check_limits
            .acquire(user, client, person.is_some())
            .await
            .ok_or(NotChecked::Busy)?;
        let now = counts.now();
        counts
            .failures()
            .check(limits, user, client, now)
            .map_err(NotChecked::TooSoon)?;
        let keys = counts.failures().keys(user, client);
        let mut unfinished = Unfinished {
            counts,
            keys: Some(keys),
        };
        let checked = match person {
            Some(person) => tokio::select! {
                checked = &mut check => checked,
                () = person.is_involved() => {
                    drop(running);
                    check.await
                }
            },
            None => check.await,
        };
        // A wrong password must count even if the client hangs up before the other members know of it.
        if checked.as_ref().is_err_and(C::is_abandoned) && fastrand::u8(..ABANDONED_PER_GUESS) > 0 {
            counts
                .report(LoginNews::Failed(keys.without_address()))
                .await;
        } else if checked.as_ref().is_err_and(C::is_wrong_password) {
            counts.report(LoginNews::Failed(keys)).await;
        }
        unfinished.keys = None;
        if checked.is_ok() {
            counts.report(LoginNews::LetIn(keys.user_at)).await;
        }
        Ok(checked)
    }
}

/// For an address, this many abandoned logins count as one wrong password. A class that closes its tabs must not lock its
/// neighbours out, but with some PAM services, a question can tell that a password was wrong.
const ABANDONED_PER_GUESS: u8 = 4;
