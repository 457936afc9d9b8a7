//! Delays after wrong passwords. The gateway counts them together with the replicas of its farm.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::BrokerUser;
use proto::v1;
use proto::v1::replica_client::ReplicaClient;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tracing::debug;

use crate::farm::Farm;
use crate::refusal::Refusal;
use broker::auth::check_limits::CheckLimits;
use broker::auth::failures::{Failures, Keys, LoginNews};
use broker::auth::sharing::follow_logins;
use broker::config::FailureLimits;

/// Runs password checks within their limits.
#[derive(Debug)]
pub(crate) struct Guard {
    limits: FailureLimits,
    checks: CheckLimits,
    failures: Mutex<Failures>,
    started: Instant,
    /// None if the gateway does not belong to a farm.
    farm: Option<Farm>,
    /// The replicas whose logins this gateway learns of now, by their position in `brokers`.
    followed: Mutex<BTreeMap<usize, Channel>>,
}

/// Counts a wrong password if it is dropped before the end of a check. Otherwise, clients that hang up
/// during PAM's pause after a wrong password could guess without our delays.
struct Unfinished<'a> {
    guard: &'a Guard,
    /// The counters of the user and the address; None when the check has ended.
    keys: Option<Keys>,
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if let Some(keys) = self.keys {
            self.guard.learn(LoginNews::Failed(keys));
        }
    }
}

impl Guard {
    pub(crate) fn new(limits: FailureLimits, farm: Option<Farm>) -> Self {
        let failures = match &farm {
            Some(farm) => Failures::of_farm(&farm.identity.borrow()),
            None => Failures::new([0; 16]),
        };
        Self {
            limits,
            checks: CheckLimits::default(),
            failures: Mutex::new(failures),
            started: Instant::now(),
            farm,
            followed: Mutex::default(),
        }
    }

    /// Runs `check` for a password of `user` once the limits permit it, and counts the result.
    pub(crate) async fn check<T>(
        &self,
        user: &BrokerUser,
        address: IpAddr,
        check: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let _permit = self
            .checks
            .acquire(user, address)
            .await
            .ok_or(Refusal::Unavailable)?;
        let now = self.now();
        self.failures()
            .check(&self.limits, user, address, now)
            .map_err(|error| Refusal::TooSoon(error.wait.div_ceil(1000)))?;
        let keys = self.failures().keys(user, address);
        let mut unfinished = Unfinished {
            guard: self,
            keys: Some(keys),
        };
        let checked = check.await;
        // A wrong password must count even if the client hangs up before the replicas know of it.
        if matches!(checked, Err(Refusal::Password)) {
            self.count(LoginNews::Failed(keys)).await;
        }
        unfinished.keys = None;
        if checked.is_ok() {
            self.count(LoginNews::LetIn(keys.user_at)).await;
        }
        checked
    }

    /// Counts the result of a check at all members of the farm. The replica that gets the report also sends
    /// it back to this gateway, so it is counted here only if no replica gets it.
    async fn count(&self, news: LoginNews) {
        let replicas: Vec<Channel> = self.followed().values().cloned().collect();
        for replica in replicas.into_iter().take(MAX_REPORTS) {
            let mut client = ReplicaClient::new(replica);
            let reported = client.report_logins(v1::LoginNews::from(news));
            if let Ok(Ok(_)) = timeout(REPORT_LIMIT, reported).await {
                return;
            }
        }
        self.learn(news);
    }

    /// Learns the result of each password check at a replica, given by its position in `brokers`. Never
    /// returns.
    pub(crate) async fn follow(&self, idx: usize) {
        loop {
            let ended = self.follow_once(idx).await;
            self.followed().remove(&idx);
            if let Err(error) = ended {
                debug!(%error, "logins at a replica are unknown");
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    async fn follow_once(&self, idx: usize) -> io::Result<()> {
        let farm = self.farm.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let broker = farm.brokers.get(idx).ok_or(io::ErrorKind::NotFound)?;
        let channel = farm.channel(broker).await?;
        let connected = || {
            self.followed().insert(idx, channel.clone());
        };
        follow_logins(&channel, connected, |news| self.learn(news))
            .await
            .map_err(io::Error::other)
    }

    fn learn(&self, news: LoginNews) {
        let now = self.now();
        self.failures().learn(news, now);
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<usize, Channel>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        runtime::milliseconds(self.started.elapsed())
    }
}

/// Maximum number of replicas that are tried for a report.
const MAX_REPORTS: usize = 2;

/// Replicas answer within milliseconds.
const REPORT_LIMIT: Duration = Duration::from_secs(1);

/// Pause before a replica that was lost is followed again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use proto::BrokerUser;
    use tokio::time::timeout;

    use super::Guard;
    use crate::refusal::Refusal;
    use broker::config::FailureLimits;

    #[tokio::test(start_paused = true)]
    async fn abandoned_check_counts_as_wrong_password() {
        let limits = FailureLimits {
            free: 0,
            free_shared: 0,
            longest_delay: Duration::from_secs(60),
            halve_after: Duration::from_secs(3600),
        };
        let guard = Guard::new(limits, None);
        let user = BrokerUser::parse("alice").unwrap();
        let check = || {
            guard.check(
                &user,
                [10, 77, 0, 20].into(),
                pending::<Result<(), Refusal>>(),
            )
        };
        let moment = Duration::from_millis(10);
        timeout(moment, check()).await.unwrap_err();
        let next = timeout(moment, check()).await.unwrap();
        assert!(matches!(next, Err(Refusal::TooSoon(_))), "{next:?}");
    }
}
