//! The seeds: the brokers through which a new member finds the others. Their names are
//! resolved periodically. After a failure, the last known addresses stay in use.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

/// The seeds with their last known addresses, and the running lookups.
#[derive(Debug, Default)]
pub(super) struct Seeds {
    addresses: BTreeMap<String, Vec<SocketAddr>>,
    failing: BTreeSet<String>,
    lookups: JoinSet<(String, io::Result<Vec<SocketAddr>>)>,
}

impl Seeds {
    /// Replaces the seeds, but keeps what is known about them. Returns whether there is a new one.
    pub(super) fn set(&mut self, seeds: &[String]) -> bool {
        self.addresses.retain(|seed, _| seeds.contains(seed));
        self.failing.retain(|seed| seeds.contains(seed));
        let n_before = self.addresses.len();
        for seed in seeds {
            if !self.addresses.contains_key(seed) {
                // A seed with an IP address needs no lookup.
                let known = Vec::from_iter(seed.parse::<SocketAddr>());
                self.addresses.insert(seed.clone(), known);
            }
        }
        self.addresses.len() > n_before
    }

    /// Starts to resolve all names, unless previous lookups are still running.
    pub(super) fn look_up(&mut self) {
        if !self.lookups.is_empty() {
            return;
        }
        let is_name = |seed: &&String| seed.parse::<SocketAddr>().is_err();
        for seed in self.addresses.keys().filter(is_name).cloned() {
            self.lookups.spawn(async move {
                let found = look_up(&seed).await;
                (seed, found)
            });
        }
    }

    /// Waits until a lookup has finished, and records its result. Never returns if none is running. Cancel
    /// safe.
    pub(super) async fn lookup_finished(&mut self) {
        match self.lookups.join_next().await {
            Some(Ok((seed, found))) => self.record(seed, found),
            // This happens only after a panic in the lookup.
            Some(Err(_)) => {}
            None => std::future::pending().await,
        }
    }

    /// Returns whether each name was resolved, or has failed.
    pub(super) fn were_looked_up(&self) -> bool {
        let mut all = self.addresses.iter();
        all.all(|(seed, found)| !found.is_empty() || self.failing.contains(seed))
    }

    /// Returns all known addresses.
    pub(super) fn addresses(&self) -> BTreeSet<SocketAddr> {
        self.addresses
            .values()
            .flatten()
            .copied()
            .take(MAX_ADDRESSES)
            .collect()
    }

    fn record(&mut self, seed: String, found: io::Result<Vec<SocketAddr>>) {
        if !self.addresses.contains_key(&seed) {
            return;
        }
        match found {
            Ok(addresses) => {
                if self.failing.remove(&seed) {
                    tracing::info!(%seed, "the seed can be resolved again");
                }
                self.addresses.insert(seed, addresses);
            }
            Err(error) => {
                if self.failing.insert(seed.clone()) {
                    tracing::warn!(%seed, %error, "can't resolve a seed; using its last known addresses");
                }
            }
        }
    }
}

/// Returns the addresses of a seed, which has the form `HOST:PORT`.
pub(crate) async fn look_up(host_and_port: &str) -> io::Result<Vec<SocketAddr>> {
    let found = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(host_and_port)).await??;
    Ok(found.take(MAX_ADDRESSES).collect())
}

/// Timeout of a lookup.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// All addresses may be contacted at once, so their number is limited.
const MAX_ADDRESSES: usize = 32;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io;
    use std::net::SocketAddr;

    use super::Seeds;

    #[tokio::test]
    async fn failing_seed_keeps_its_addresses() {
        let address: SocketAddr = "192.0.2.1:7403".parse().unwrap();
        let mut seeds = Seeds::default();
        seeds.set(&["localhost:7403".to_owned(), address.to_string()]);
        assert_eq!(seeds.addresses(), BTreeSet::from([address]));
        seeds.look_up();
        seeds.lookup_finished().await;
        let both = seeds.addresses();
        let is_resolved = both.iter().any(|address| address.ip().is_loopback());
        assert!(is_resolved && both.contains(&address), "{both:?}");
        let error = io::ErrorKind::TimedOut.into();
        seeds.record("localhost:7403".to_owned(), Err(error));
        assert_eq!(seeds.addresses(), both);
    }
}
