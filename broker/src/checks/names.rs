//! Whether clients can resolve the names that they get. Only a broker can guess: by resolving them itself.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs as _;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout_at};

/// Returns for each name whether it resolves. `others` are further names that show whether the resolver works. A name is
/// missing if that is unknown.
pub(super) async fn resolve(names: &[&str], others: &[&str]) -> BTreeMap<String, bool> {
    let deadline = Instant::now() + LIMIT;
    let found = look_up(names, deadline).await;
    // Clients may have a resolver that this host does not use.
    let resolver_works = found.values().any(|resolves| *resolves)
        || look_up(others, deadline)
            .await
            .into_values()
            .any(|resolves| resolves);
    if resolver_works {
        found
    } else {
        BTreeMap::new()
    }
}

async fn look_up(names: &[&str], deadline: Instant) -> BTreeMap<String, bool> {
    let mut lookups = JoinSet::new();
    for name in names.iter().map(|name| (*name).to_owned()) {
        lookups.spawn(async move {
            let permit = LOOKING.acquire().await;
            let looking = spawn_blocking(move || {
                let _held_until_the_answer = permit;
                let resolves = (name.as_str(), 0).to_socket_addrs().is_ok();
                (name, resolves)
            });
            looking.await.ok()
        });
    }
    let mut found = BTreeMap::new();
    while let Ok(Some(Ok(result))) = timeout_at(deadline, lookups.join_next()).await {
        found.extend(result);
    }
    found
}

/// A resolver that hangs blocks these threads.
static LOOKING: Semaphore = Semaphore::const_new(4);
/// A lookup takes milliseconds.
const LIMIT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::resolve;

    #[tokio::test]
    async fn name_fails_only_if_another_one_resolves() {
        let good = "localhost";
        // No resolver is asked for a name with a zero byte.
        let bad = "s1\0";
        assert!(resolve(&[bad], &[bad]).await.is_empty());
        assert_eq!(resolve(&[bad], &[good]).await.get(bad), Some(&false));
        assert_eq!(resolve(&[bad, good], &[]).await.get(good), Some(&true));
    }
}
