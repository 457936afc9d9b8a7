//! Limits of open connections, in total and per client network.
//!
//! When a limit is reached, a new connection replaces one that waits for a complete request. So
//! clients that send slowly, or nothing, can't keep others out.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use runtime::locked;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::address::first_address;

/// The connections of all listeners of a daemon. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ConnectionLimits(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    max_total: usize,
    max_per_client: usize,
    open: Mutex<Open>,
    /// Notified when a request has been processed.
    processed: Notify,
}

#[derive(Debug, Default)]
struct Open {
    /// Number of connections from each network.
    counts: HashMap<Network, usize>,
    /// The connections without a complete request, in the order in which they are replaced.
    waiting: BTreeMap<Rank, Arc<Counted>>,
    n_ranks: u64,
}

/// An IPv6 network. An IPv4 address counts as a mapped one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Network {
    address: Ipv6Addr,
    prefix: u32,
}

/// Orders the waiting connections: those that never had a complete request are replaced first, unless they
/// are recent, then those that wait longest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    had_request: bool,
    /// Grows with each rank.
    number: u64,
}

/// Permit for one connection. Dropping the last clone releases it.
#[derive(Clone, Debug)]
pub struct ConnectionPermit(Arc<Connection>);

/// What the limits know of a connection.
#[derive(Debug)]
struct Counted {
    /// The networks in which it counts, the smallest first.
    networks: Mutex<Vec<Network>>,
    /// Cancelled when a new connection replaces this one.
    replaced: CancellationToken,
}

#[derive(Debug)]
struct Connection {
    limits: ConnectionLimits,
    counted: Arc<Counted>,
    /// None while a request is processed. Changes only while `Inner::open` is locked.
    rank: Mutex<Option<Rank>>,
}

/// Keeps a connection from being replaced while its request is processed.
#[derive(Debug)]
pub struct Processing(ConnectionPermit);

impl ConnectionLimits {
    /// Allows `max_total` connections, of which one client gets at most `max_per_client`: an IPv4
    /// address or an IPv6 network of 64 bits. A /56 network gets twice as many, and a /48 network
    /// four times.
    pub fn new(max_total: usize, max_per_client: usize) -> Self {
        Self(Arc::new(Inner {
            max_total,
            max_per_client,
            open: Mutex::default(),
            processed: Notify::new(),
        }))
    }

    /// Waits while all connections process requests. Meanwhile, new ones wait in the kernel's
    /// queue. Several listeners can continue at once, so each may exceed the limit by one.
    pub async fn wait_for_room(&self) {
        loop {
            let processed = self.0.processed.notified();
            if self.lock().n_processing() < self.0.max_total {
                return;
            }
            processed.await;
        }
    }

    /// Returns a permit for a new connection; None if all connections of its network process
    /// requests. Without an address, only the total limit applies.
    #[must_use]
    pub fn admit(&self, address: Option<IpAddr>) -> Option<ConnectionPermit> {
        let networks = networks_of(address);
        let mut open = self.lock();
        for network in &networks {
            if open.count(network) < self.max(network) {
                continue;
            }
            let was_replaced = open.replace_one(network, self.max(network));
            // The total limit can be exceeded by a few, see `wait_for_room`.
            if !was_replaced && *network != ALL {
                return None;
            }
        }
        for network in &networks {
            *open.counts.entry(*network).or_default() += 1;
        }
        let counted = Arc::new(Counted {
            networks: Mutex::new(networks),
            replaced: CancellationToken::new(),
        });
        let had_request = false;
        let rank = open.add_waiting(&counted, had_request);
        Some(ConnectionPermit(Arc::new(Connection {
            limits: self.clone(),
            counted,
            rank: Mutex::new(Some(rank)),
        })))
    }

    fn max(&self, network: &Network) -> usize {
        let factor = match network.prefix {
            0 => return self.0.max_total,
            48 => 4,
            56 => 2,
            _ => 1,
        };
        self.0.max_per_client.saturating_mul(factor)
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.0.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Open {
    fn count(&self, network: &Network) -> usize {
        self.counts.get(network).copied().unwrap_or_default()
    }

    fn n_processing(&self) -> usize {
        self.count(&ALL).saturating_sub(self.waiting.len())
    }

    /// Closes a waiting connection from a network with this limit. Returns whether there was one.
    fn replace_one(&mut self, network: &Network, max: usize) -> bool {
        let first_from = |had_request| {
            let number = 0;
            let mut waiting = self.waiting.range(
                Rank {
                    had_request,
                    number,
                }..,
            );
            let found =
                waiting.find(|(_, connection)| locked(&connection.networks).contains(network));
            found.map(|(rank, _)| *rank)
        };
        let Some(first) = first_from(false) else {
            return false;
        };
        // If all others have had a request, each new connection would otherwise replace the one before it.
        let is_recent = self.n_ranks + 1 - first.number < max as u64 / 2;
        let instead = is_recent.then(|| first_from(true)).flatten();
        self.close(instead.unwrap_or(first))
    }

    fn add_waiting(&mut self, connection: &Arc<Counted>, had_request: bool) -> Rank {
        self.n_ranks += 1;
        let rank = Rank {
            had_request,
            number: self.n_ranks,
        };
        self.waiting.insert(rank, Arc::clone(connection));
        rank
    }

    /// Closes the waiting connection with this rank, which then no longer counts. Returns false if it
    /// was closed before.
    fn close(&mut self, rank: Rank) -> bool {
        let Some(closed) = self.waiting.remove(&rank) else {
            return false;
        };
        closed.replaced.cancel();
        for network in locked(&closed.networks).drain(..) {
            self.subtract(&network);
        }
        true
    }

    fn subtract(&mut self, network: &Network) {
        if let Some(count) = self.counts.get_mut(network) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(network);
            }
        }
    }
}

impl ConnectionPermit {
    /// Waits until this connection must be closed, because a new one replaces it.
    pub async fn replaced(&self) {
        self.0.counted.replaced.cancelled().await;
    }

    /// From now on, this connection counts only for the total limit.
    pub(crate) fn exempt_from_client_limit(&self) {
        let mut open = self.0.limits.lock();
        let mut networks = locked(&self.0.counted.networks);
        for network in networks.extract_if(.., |network| *network != ALL) {
            open.subtract(&network);
        }
    }

    /// Returns whether a request is processed.
    pub(crate) fn is_processing(&self) -> bool {
        self.0.lock_rank().is_none()
    }

    /// Marks the request of this connection as complete. It is being processed until the result is dropped.
    pub fn process(&self) -> Processing {
        let mut open = self.0.limits.lock();
        let mut rank = self.0.lock_rank();
        if let Some(waiting) = *rank {
            let was_waiting = open.waiting.remove(&waiting).is_some();
            // Otherwise, a new connection has just replaced this one, which no longer counts.
            if was_waiting {
                *rank = None;
            }
        }
        drop((open, rank));
        Processing(self.clone())
    }
}

impl Connection {
    fn lock_rank(&self) -> MutexGuard<'_, Option<Rank>> {
        self.rank.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Processing {
    fn drop(&mut self) {
        let connection = &self.0.0;
        let mut open = connection.limits.lock();
        let mut rank = connection.lock_rank();
        if rank.is_none() {
            let had_request = true;
            *rank = Some(open.add_waiting(&connection.counted, had_request));
            connection.limits.0.processed.notify_waiters();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut open = self.limits.lock();
        // Each `Processing` holds a clone of the permit, so no request is processed any more.
        if let Some(rank) = self.lock_rank().take() {
            open.close(rank);
        }
    }
}

/// Returns the networks that an address counts for, the smallest first.
fn networks_of(address: Option<IpAddr>) -> Vec<Network> {
    let Some(address) = address else {
        return vec![ALL];
    };
    let (address, prefixes): (Ipv6Addr, &[u32]) = match address.to_canonical() {
        IpAddr::V4(address) => (address.to_ipv6_mapped(), &[128]),
        IpAddr::V6(address) => (address, &[64, 56, 48]),
    };
    prefixes
        .iter()
        .map(|&prefix| Network {
            address: first_address(address, prefix),
            prefix,
        })
        .chain([ALL])
        .collect()
}

/// The network of all clients.
const ALL: Network = Network {
    address: Ipv6Addr::UNSPECIFIED,
    prefix: 0,
};

#[cfg(test)]
mod tests;
