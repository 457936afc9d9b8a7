//! Whether clients can resolve the names that they get. Only a broker can guess: by resolving them itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dns_lookup::{LookupErrorKind, getaddrinfo};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, timeout_at};

/// What the resolver of this host knows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resolved {
    /// Whether each name resolves. A name is missing if that is unknown.
    pub(super) certain: BTreeMap<String, bool>,
    /// The names that do not resolve, if no other one does. Clients may have a resolver that this host does not use.
    pub(super) doubtful: BTreeSet<String>,
}

/// `others` are further names that show whether the resolver knows the servers.
pub(super) async fn resolve(names: &[&str], others: &[&str]) -> Resolved {
    let deadline = Instant::now() + TIMEOUT;
    let found = look_up(names, deadline).await;
    let knows_servers = found.values().any(|exists| *exists == Some(true))
        || look_up(others, deadline)
            .await
            .into_values()
            .any(|exists| exists == Some(true));
    let mut resolved = Resolved::default();
    if knows_servers {
        let known = |(name, exists): (String, Option<bool>)| Some((name, exists?));
        resolved.certain = found.into_iter().filter_map(known).collect();
    } else {
        resolved.doubtful = found.into_keys().collect();
    }
    resolved
}

async fn look_up(names: &[&str], deadline: Instant) -> BTreeMap<String, Option<bool>> {
    let mut lookups = JoinSet::new();
    for name in names.iter().map(|name| (*name).to_owned()) {
        lookups.spawn(async move {
            let permit = LOOKING.acquire().await;
            let looking = spawn_blocking(move || {
                let _held_until_the_answer = permit;
                let error = getaddrinfo(Some(&name), None, None).err();
                (name, exists(error.map(|error| error.kind())))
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

/// Returns whether a name exists, given the error of its lookup. None if the resolver has a fault of its own.
fn exists(error: Option<LookupErrorKind>) -> Option<bool> {
    match error {
        None => Some(true),
        Some(LookupErrorKind::NoName | LookupErrorKind::NoData) => Some(false),
        Some(_) => None,
    }
}

/// A resolver that hangs blocks these threads.
static LOOKING: Semaphore = Semaphore::const_new(4);
/// A lookup takes milliseconds.
const TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::{LookupErrorKind, exists, resolve};

    #[test]
    fn resolver_that_does_not_answer_proves_nothing() {
        assert_eq!(exists(Some(LookupErrorKind::Again)), None);
        assert_eq!(exists(Some(LookupErrorKind::NoName)), Some(false));
    }

    #[tokio::test]
    async fn name_fails_only_if_another_one_resolves() {
        let good = "localhost";
        // No resolver is asked for an empty name.
        let bad = "";
        let alone = resolve(&[bad], &[bad]).await;
        assert!(alone.certain.is_empty() && alone.doubtful.contains(bad));
        assert_eq!(
            resolve(&[bad], &[good]).await.certain.get(bad),
            Some(&false)
        );
        assert_eq!(
            resolve(&[bad, good], &[]).await.certain.get(good),
            Some(&true)
        );
    }
}
