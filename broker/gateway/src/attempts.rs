//! Passes logins and refusals on to a broker, where operators see them with the user's other attempts.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::BrokerUser;
use proto::v1::ReportAttemptRequest;
use proto::v1::farm_client::FarmClient;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::refusal::Refusal;
use crate::shared_failures::SharedFailures;

/// No client waits for a report. If one is lost, the gateway's audit log still has the attempt.
pub(crate) struct AttemptReports(mpsc::Sender<ReportAttemptRequest>);

impl AttemptReports {
    /// Also returns the queue for [`deliver`].
    pub(crate) fn new() -> (Self, mpsc::Receiver<ReportAttemptRequest>) {
        let (sender, queue) = mpsc::channel(MAX_QUEUED);
        (Self(sender), queue)
    }

    pub(crate) fn add(&self, name: &str, client: IpAddr, refusal: Option<&Refusal>) {
        // A name that is not valid may be a password in the wrong field.
        if let Ok(user) = BrokerUser::parse(name) {
            let _or_full = self.0.try_send(ReportAttemptRequest {
                user: user.to_string(),
                client: client.to_string(),
                refusal: refusal.map(Refusal::to_string),
            });
        }
    }
}

pub(crate) async fn deliver(
    mut queue: mpsc::Receiver<ReportAttemptRequest>,
    failures: Arc<SharedFailures>,
) {
    while let Some(attempt) = queue.recv().await {
        for replica in failures.replicas() {
            let mut client = FarmClient::new(replica);
            if let Ok(Ok(_)) = timeout(REPORT_TIMEOUT, client.report_attempt(attempt.clone())).await
            {
                break;
            }
        }
    }
}

/// As many as one address can cause at a time.
const MAX_QUEUED: usize = 1024;
/// Brokers answer within milliseconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
