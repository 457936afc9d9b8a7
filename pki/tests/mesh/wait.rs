//! Waiting for conditions and futures with a timeout.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Calls `ready` until it returns a value. Panics with its last error after [`TIMEOUT`].
pub(crate) async fn wait_for<T>(mut ready: impl FnMut() -> Result<T, String>) -> T {
    let end = Instant::now() + TIMEOUT;
    loop {
        match ready() {
            Ok(value) => return value,
            Err(missing) if Instant::now() >= end => panic!("after {TIMEOUT:?}: {missing}"),
            Err(_) => sleep(Duration::from_millis(2)).await,
        }
    }
}

/// Waits for `work`. Panics with `what` after [`TIMEOUT`].
pub(crate) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, work).await {
        Ok(value) => value,
        Err(_) => panic!("after {TIMEOUT:?}: {what}"),
    }
}

/// Much longer than any step of the tests takes on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
