//! Finds the accounts for the names that clients have sent, so that operators see a person's attempts under any spelling.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::access::accounts::Accounts;
use crate::telemetry::audit::Audit;

/// Runs until `stop`.
pub(crate) async fn keep_resolving_names(audit: Audit, stop: CancellationToken) {
    while stop.run_until_cancelled(sleep(PAUSE)).await.is_some() {
        stop.run_until_cancelled(resolve_names(&audit)).await;
    }
}

/// The names for which the time is too short stay for the next call.
pub(super) async fn resolve_names(audit: &Audit) {
    // A cache of its own, so that guessed names take nothing from logins.
    static ACCOUNTS: LazyLock<Accounts> = LazyLock::new(Accounts::from_system);
    let mut by_typed_name = HashMap::new();
    let lookups = async {
        for name in audit.unresolved_names(MAX_NAMES) {
            let account = ACCOUNTS.of_user(&name).await.ok().flatten();
            by_typed_name.insert(name.clone(), account.map_or(name, |account| account.name));
        }
    };
    let _or_slow = timeout(LOOKUPS_TIMEOUT, lookups).await;
    audit.resolve_names(&by_typed_name);
}

/// Together, these two limit the queries that a flood of names causes at the directory.
const PAUSE: Duration = Duration::from_secs(10);
const MAX_NAMES: usize = 200;
/// An operator may be waiting.
const LOOKUPS_TIMEOUT: Duration = Duration::from_millis(700);
