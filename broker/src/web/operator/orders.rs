//! Carries out the order of each form once, however often a browser sends it, and keeps the outcome.

use std::collections::VecDeque;
use std::sync::Mutex;

use http::StatusCode;
use runtime::locked;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

/// What has become of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The page of the server shows the result.
    Changed,
    Done {
        user: String,
        text: &'static str,
    },
    /// It has had no effect, and will have none.
    Refused(StatusCode, String),
    /// The user's role does not allow it.
    Forbidden,
    /// It may still take effect. With the reason.
    Unconfirmed(String),
}

#[derive(Debug, Default)]
pub(super) struct Orders {
    /// By the digests of their requests.
    latest: Mutex<VecDeque<(Digest, watch::Receiver<Option<Outcome>>)>>,
    running: TaskTracker,
}

type Digest = [u8; 32];

impl Orders {
    /// Runs `order` to its end, even if the browser leaves, unless the same `request` has come before.
    pub(super) async fn once(
        &self,
        request: &[u8],
        order: impl Future<Output = Outcome> + Send + 'static,
    ) -> Outcome {
        let mut outcome = self.find_or_start(runtime::sha256(request), order);
        let ended = outcome.wait_for(Option::is_some).await;
        let ended = ended.ok().and_then(|outcome| outcome.clone());
        ended.unwrap_or_else(|| Outcome::Unconfirmed("this broker is stopping".to_owned()))
    }

    fn find_or_start(
        &self,
        digest: Digest,
        order: impl Future<Output = Outcome> + Send + 'static,
    ) -> watch::Receiver<Option<Outcome>> {
        let mut orders = locked(&self.latest);
        if let Some((_, outcome)) = orders.iter().find(|(known, _)| *known == digest) {
            return outcome.clone();
        }
        let (sender, outcome) = watch::channel(None);
        self.running
            .spawn(async move { sender.send_replace(Some(order.await)) });
        if orders.len() >= MAX_ORDERS {
            orders.pop_front();
        }
        orders.push_back((digest, outcome.clone()));
        outcome
    }
}

/// Returns what sets a form apart from all others with the same fields.
pub(super) fn new_form_id() -> u64 {
    fastrand::u64(..)
}

/// Far more than operators give while a page is open.
const MAX_ORDERS: usize = 1000;
