//! Counts the wrong answers that people give to the sshd of servers. sshd and fail2ban there exempt the brokers, so
//! nothing else slows down those who guess codes.

use std::net::IpAddr;
use std::sync::Arc;

use proto::{NodeId, Username};
use tracing::info;

use super::failures::{Keys, LoginNews};
use super::guard::FailureCounts as _;
use super::proof::WhyDenied;
use super::shared_state::SharedState;
use crate::config::FailureLimits;

/// One login at a server. Dropping it counts a failure.
#[derive(Debug)]
pub(crate) struct ServerGuesses {
    shared: Arc<SharedState>,
    /// None once there is nothing to count.
    keys: Option<Keys>,
}

impl ServerGuesses {
    pub(super) fn begin(
        shared: &Arc<SharedState>,
        limits: &FailureLimits,
        account: &Username,
        server: &NodeId,
        client: IpAddr,
    ) -> Result<Self, WhyDenied> {
        let mut failures = shared.failures();
        // A login elsewhere must not forgive these failures, so they have a name that no user can have.
        let keys = failures.keys_of_name(&format!("{server} {account}"), client);
        if failures.check_keys(limits, keys, shared.now()).is_err() {
            info!(user = %account, %client, "access denied: too many wrong answers to sshd");
            return Err(WhyDenied::TooSoon);
        }
        Ok(Self {
            shared: Arc::clone(shared),
            keys: Some(keys),
        })
    }

    pub(crate) fn succeed(mut self) {
        if let Some(keys) = self.keys.take() {
            self.shared.report_login(LoginNews::LetIn(keys.user_at));
        }
    }

    /// For a login that has not reached sshd.
    pub(crate) fn forget(mut self) {
        self.keys = None;
    }
}

impl Drop for ServerGuesses {
    fn drop(&mut self) {
        if let Some(keys) = self.keys {
            self.shared.report_login(LoginNews::Failed(keys));
        }
    }
}
