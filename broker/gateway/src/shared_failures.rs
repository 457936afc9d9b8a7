//! The gateway's counts of wrong passwords, which it shares with the replicas of its farm.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker::auth::failures::{Failures, LoginNews};
use broker::auth::guard::FailureCounts;
use broker::auth::sharing::follow_logins;
use proto::v1;
use proto::v1::replica_client::ReplicaClient;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tracing::debug;

use crate::farm::Farm;
use crate::refusal::Refusal;

#[derive(Debug)]
pub(crate) struct SharedFailures {
    failures: Mutex<Failures>,
    started: Instant,
    /// None if the gateway does not belong to a farm.
    farm: Option<Farm>,
    /// The replicas whose logins this gateway learns of now, by their position in `brokers`.
    followed: Mutex<BTreeMap<usize, Channel>>,
}

impl SharedFailures {
    pub(crate) fn new(farm: Option<Farm>) -> Self {
        let failures = match &farm {
            Some(farm) => Failures::of_farm(&farm.identity.borrow()),
            None => Failures::new([0; 16]),
        };
        Self {
            failures: Mutex::new(failures),
            started: Instant::now(),
            farm,
            followed: Mutex::default(),
        }
    }

    /// Learns the result of each password check at a replica, given by its position in `brokers`. Never
    /// returns.
    pub(crate) async fn follow(&self, idx: usize) {
        loop {
            let ended = self.follow_once(idx).await;
            self.followed().remove(&idx);
            if let Err(error) = ended {
                debug!(%error, "logins at a broker are unknown");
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

    /// Returns the connected replicas to try for a report.
    pub(crate) fn replicas(&self) -> Vec<Channel> {
        self.followed()
            .values()
            .take(MAX_REPORTS)
            .cloned()
            .collect()
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<usize, Channel>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FailureCounts for SharedFailures {
    type Denial = Refusal;

    fn is_wrong_password(refusal: &Refusal) -> bool {
        matches!(refusal, Refusal::Password)
    }

    fn now(&self) -> u64 {
        runtime::milliseconds(self.started.elapsed())
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The replica that gets the report also sends it back to this gateway, so the result is counted here only
    /// if no replica gets it. Brokers take only failures.
    async fn report(&self, news: LoginNews) {
        if let LoginNews::LetIn(_) = news {
            return self.learn(news);
        }
        for replica in self.replicas() {
            let mut client = ReplicaClient::new(replica);
            let reported = client.report_logins(v1::LoginNews::from(news));
            if let Ok(Ok(_)) = timeout(REPORT_TIMEOUT, reported).await {
                return;
            }
        }
        self.learn(news);
    }
}

/// Maximum number of replicas that are tried for a report.
const MAX_REPORTS: usize = 2;

/// Replicas answer within milliseconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before a replica that was lost is followed again.
const RETRY_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;
    use std::time::Duration;

    use proto::BrokerUser;
    use tokio::time::timeout;

    use super::SharedFailures;
    use crate::refusal::Refusal;
    use broker::auth::guard::{Guard, NotChecked};
    use broker::config::FailureLimits;

    #[tokio::test(start_paused = true)]
    async fn abandoned_check_counts_as_wrong_password() {
        let limits = FailureLimits {
            free: 0,
            free_shared: 0,
            longest_delay: Duration::from_secs(60),
            halve_after: Duration::from_secs(3600),
        };
        let guard = Guard::new(Arc::new(SharedFailures::new(None)));
        let user = BrokerUser::parse("alice").unwrap();
        let check = || {
            guard.check(
                &limits,
                &user,
                [10, 77, 0, 20].into(),
                pending::<Result<(), Refusal>>(),
            )
        };
        let moment = Duration::from_millis(10);
        timeout(moment, check()).await.unwrap_err();
        let next = timeout(moment, check()).await.unwrap();
        assert!(matches!(next, Err(NotChecked::TooSoon(_))), "{next:?}");
    }
}
