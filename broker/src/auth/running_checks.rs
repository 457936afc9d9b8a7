//! The password checks of a replica. Each is a task of its own, and writes an audit record.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::BrokerUser;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use super::attempt::Attempt;
use super::audit::{CheckedBy, Report};
use super::guard::{Guard, NotChecked};
use super::person::Person;
use super::proof::WhyDenied;
use super::shared_state::SharedState;
use crate::config::FailureLimits;
use crate::telemetry::typed_names;

/// The running and queued password checks of this replica.
#[derive(Debug)]
pub(super) struct RunningChecks {
    guard: Guard<SharedState>,
    pub(super) running: TaskTracker,
}

impl RunningChecks {
    pub(super) fn new(shared: Arc<SharedState>) -> Self {
        Self {
            guard: Guard::new(shared),
            running: TaskTracker::new(),
        }
    }

    /// Runs a check of the user's password once the limits permit it, and reports the result. Runs as
    /// its own task, so that a client can't cancel a wrong guess by hanging up, or free its permit
    /// while the check still runs.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        report: Report,
        attempt: Attempt<'_>,
        user: &BrokerUser,
        check: impl Future<Output = Result<T, WhyDenied>> + Send + 'static,
    ) -> Result<T, WhyDenied> {
        let failure_limits = attempt.config.failures;
        let client = attempt.client.peer();
        let person = attempt.credentials.person.clone();
        let Some(place) = self.guard.check_limits.enqueue(client) else {
            return Err(report.denied(CheckedBy::Password, WhyDenied::Unavailable));
        };
        let checks = Arc::clone(self);
        let user = user.clone();
        let running = self.running.spawn(async move {
            // Held until the check has ended.
            let _place = place;
            match checks
                .counted(failure_limits, &user, client, person.as_ref(), check)
                .await
            {
                Ok(checked) => {
                    report.granted(CheckedBy::Password);
                    Ok(checked)
                }
                Err(why) => Err(report.denied(CheckedBy::Password, why)),
            }
        });
        running.await.unwrap_or(Err(WhyDenied::Unavailable))
    }

    /// Runs a check, and counts its result at all members that check passwords.
    pub(super) async fn counted<T>(
        &self,
        failure_limits: FailureLimits,
        user: &BrokerUser,
        client: IpAddr,
        person: Option<&Person>,
        check: impl Future<Output = Result<T, WhyDenied>>,
    ) -> Result<T, WhyDenied> {
        match self
            .guard
            .check_with(&failure_limits, user, client, person, Box::pin(check))
            .await
        {
            Ok(checked) => checked,
            Err(NotChecked::Busy) => Err(WhyDenied::Unavailable),
            Err(NotChecked::TooSoon(delay)) => {
                let user = typed_names::loggable(user.as_str());
                debug!(%user, %client, wait_ms = delay.wait, "too many wrong passwords");
                Err(WhyDenied::TooSoon)
            }
        }
    }

    /// Waits until the running checks have ended, but not longer than `limit`.
    pub(super) async fn wait_for_checks(&self, limit: Duration) {
        self.running.close();
        let ended = tokio::time::timeout(limit, self.running.wait()).await;
        if ended.is_err() {
            warn!(
                n_open = self.running.len(),
                "password checks are still running at shutdown; their results will not be recorded"
            );
        }
    }
}
