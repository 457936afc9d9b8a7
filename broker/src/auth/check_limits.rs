//! Limits of concurrent password checks per user, per address, and per site.
//!
//! A client that sends a flood of passwords delays only its own checks, also if it has an IPv6
//! network with many addresses: a /64 network counts as one address, and a /48 network as one site.
//! The limits also ensure that wrong passwords are counted before the next ones are checked.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use proto::BrokerUser;
use runtime::locked;

use crate::keyed_limiter::{KeyedLimiter, Permit};
use crate::net::{network_of, site_of};

/// Limiters for running and queued password checks.
#[derive(Debug)]
pub(super) struct CheckLimits {
    users: KeyedLimiter<(String, IpAddr)>,
    addresses: KeyedLimiter<IpAddr>,
    sites: KeyedLimiter<IpAddr>,
    people_of_addresses: KeyedLimiter<IpAddr>,
    people_of_sites: KeyedLimiter<IpAddr>,
    timeout: Duration,
    queue: KeyedLimiter<IpAddr>,
    queue_of_sites: KeyedLimiter<IpAddr>,
}

/// The permits of one check.
#[derive(Debug)]
pub(super) struct Permits {
    /// Not needed while the check waits for a person.
    pub(super) running: [Permit; 2],
    pub(super) _held: Vec<Permit>,
}

impl Default for CheckLimits {
    fn default() -> Self {
        Self {
            users: KeyedLimiter::per_key(PER_USER),
            addresses: KeyedLimiter::per_key(PER_ADDRESS),
            sites: KeyedLimiter::per_key(PER_SITE),
            people_of_addresses: KeyedLimiter::per_key(PEOPLE_PER_ADDRESS),
            people_of_sites: KeyedLimiter::per_key(PEOPLE_PER_SITE),
            timeout: ACQUIRE_TIMEOUT,
            queue: KeyedLimiter::new(MAX_QUEUED, MAX_QUEUED_OF_CLIENT),
            queue_of_sites: KeyedLimiter::per_key(MAX_QUEUED_OF_SITE),
        }
    }
}

impl CheckLimits {
    /// Returns permits for a place in the queue; None if it is full. The caller holds them until the check
    /// has ended, even if the client hangs up.
    pub(super) fn enqueue(&self, client: IpAddr) -> Option<[Permit; 2]> {
        let of_site = self.queue_of_sites.try_acquire(site_of(client))?;
        let of_client = self.queue.try_acquire(network_of(client))?;
        Some([of_site, of_client])
    }

    /// Waits for the permits to run a check; returns None after a timeout.
    pub(super) async fn acquire(
        &self,
        user: &BrokerUser,
        client: IpAddr,
        has_person: bool,
    ) -> Option<Permits> {
        let network = network_of(client);
        let permits = async {
            // The permit of the user comes first: checks that wait for it must not hold one of
            // the address. For the same reason, that of the site comes last.
            let mut held = vec![self.users.acquire((user.canonical(), network)).await];
            if has_person {
                held.push(self.people_of_addresses.acquire(network).await);
                held.push(self.people_of_sites.acquire(site_of(client)).await);
            }
            let address = self.addresses.acquire(network).await;
            let site = self.sites.acquire(site_of(client)).await;
            Permits {
                running: [address, site],
                _held: held,
            }
        };
        tokio::time::timeout(self.timeout, permits).await.ok()
    }
}

/// Limiters for single sign-on, where the user is known only afterwards.
///
/// Anybody can send false callbacks, so an address begins with few places. Each success earns it credit for further ones,
/// up to as many as passwords have.
#[derive(Debug)]
pub(super) struct SignOnLimits {
    queue: KeyedLimiter<IpAddr>,
    addresses: KeyedLimiter<IpAddr>,
    sites: KeyedLimiter<IpAddr>,
    addresses_without_credit: KeyedLimiter<IpAddr>,
    sites_without_credit: KeyedLimiter<IpAddr>,
    credit: Mutex<HashMap<IpAddr, usize>>,
}

impl Default for SignOnLimits {
    fn default() -> Self {
        Self {
            queue: KeyedLimiter::new(MAX_QUEUED, MAX_QUEUED_OF_SITE),
            addresses: KeyedLimiter::per_key(PER_ADDRESS),
            sites: KeyedLimiter::per_key(PER_SITE),
            addresses_without_credit: KeyedLimiter::per_key(SIGN_ONS_PER_ADDRESS),
            sites_without_credit: KeyedLimiter::per_key(2 * SIGN_ONS_PER_ADDRESS),
            credit: Mutex::default(),
        }
    }
}

impl SignOnLimits {
    /// Waits for the permits to ask the authservice; returns None if the queue is full, and after a timeout.
    pub(super) async fn acquire(&self, client: IpAddr) -> Option<Vec<Permit>> {
        let site = site_of(client);
        let _queued = self.queue.try_acquire(site)?;
        let permits = async {
            let mut permits = vec![self.addresses.acquire(network_of(client)).await];
            let few = [
                self.addresses_without_credit
                    .acquire(network_of(client))
                    .await,
                self.sites_without_credit.acquire(site).await,
            ];
            // With credit, these places pass on to the next request at once.
            if !self.use_credit(site) {
                permits.extend(few);
            }
            permits.push(self.sites.acquire(site).await);
            permits
        };
        tokio::time::timeout(ACQUIRE_TIMEOUT, permits).await.ok()
    }

    pub(super) fn note_success(&self, client: IpAddr) {
        let mut by_site = locked(&self.credit);
        if by_site.len() >= MAX_QUEUED {
            by_site.clear();
        }
        let credit = by_site.entry(site_of(client)).or_default();
        *credit = PER_ADDRESS.min(*credit + CREDIT_FOR_SUCCESS);
    }

    fn use_credit(&self, site: IpAddr) -> bool {
        let mut by_site = locked(&self.credit);
        let credit = by_site.get_mut(&site).filter(|credit| **credit > 0);
        credit.map(|credit| *credit -= 1).is_some()
    }
}

/// A sign-on has three requests, and the rest lets the number of places grow.
const CREDIT_FOR_SUCCESS: usize = 5;

/// An eighth of what the authservice runs concurrently. Each takes a few round trips to the provider.
const SIGN_ONS_PER_ADDRESS: usize = 4;

/// Concurrent checks per user and address. One login needs only one.
const PER_USER: usize = 4;

/// Concurrent checks per address: three quarters of what the authservice runs concurrently.
const PER_ADDRESS: usize = 24;

/// Concurrent checks per site. During a flood from one address, its neighbours get the difference
/// to [`PER_ADDRESS`], and other sites the rest.
const PER_SITE: usize = 28;

/// Logins at pages that may wait for a person: more than a class.
const PEOPLE_PER_ADDRESS: usize = 48;

/// Half of those that the authservice lets wait.
const PEOPLE_PER_SITE: usize = 64;

/// Equals the number of connections that one client may open.
const MAX_QUEUED_OF_CLIENT: usize = 256;

/// Equals the number of connections that one /48 network may open.
const MAX_QUEUED_OF_SITE: usize = 4 * MAX_QUEUED_OF_CLIENT;

/// Queued checks need about 80 MB, including their passwords.
const MAX_QUEUED: usize = 4096;

/// As long as the slowest check may take.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(25);

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use proto::BrokerUser;

    use super::{
        CheckLimits, MAX_QUEUED_OF_CLIENT, MAX_QUEUED_OF_SITE, PER_ADDRESS, PER_SITE, PER_USER,
    };

    fn user(name: &str) -> BrokerUser {
        BrokerUser::parse(name).unwrap()
    }

    const DESK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[tokio::test(start_paused = true)]
    async fn flood_from_one_address_delays_no_other() {
        let limits = CheckLimits::default();
        let mut held = Vec::new();
        for _ in 0..PER_USER {
            held.push(limits.acquire(&user("alice"), DESK, false).await.unwrap());
        }
        assert!(limits.acquire(&user("alice"), DESK, false).await.is_none());
        held.push(limits.acquire(&user("bob"), DESK, false).await.unwrap());
        for n in held.len()..PER_ADDRESS {
            held.push(
                limits
                    .acquire(&user(&format!("u{n}")), DESK, false)
                    .await
                    .unwrap(),
            );
        }
        assert!(limits.acquire(&user("carol"), DESK, false).await.is_none());
        let elsewhere = IpAddr::from([192, 0, 2, 1]);
        assert!(
            limits
                .acquire(&user("alice"), elsewhere, false)
                .await
                .is_some()
        );
        held.clear();
        assert!(limits.acquire(&user("alice"), DESK, false).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn lecture_behind_one_address_signs_on_and_false_callbacks_soon_have_few_places_again() {
        let limits = &super::SignOnLimits::default();
        let n_served = async |are_right: bool| {
            let callbacks = (0..200).map(async |_| {
                let _permits = limits.acquire(DESK).await?;
                tokio::time::sleep(std::time::Duration::from_secs(2)).await;
                if are_right {
                    limits.note_success(DESK);
                }
                Some(())
            });
            futures_util::future::join_all(callbacks)
                .await
                .iter()
                .flatten()
                .count()
        };
        let n_false = n_served(false).await;
        assert_eq!(n_false, 13 * super::SIGN_ONS_PER_ADDRESS);
        assert_eq!(n_served(true).await, 200);
        assert!(n_served(false).await <= n_false + PER_ADDRESS);
    }

    #[test]
    fn client_fills_only_its_own_queue() {
        let limits = CheckLimits::default();
        let (here, neighbour) = (
            IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1]),
            IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 2]),
        );
        let mut queued: Vec<_> = (0..MAX_QUEUED_OF_CLIENT)
            .map(|_| limits.enqueue(here).unwrap())
            .collect();
        assert!(limits.enqueue(neighbour).is_none());
        assert!(limits.enqueue(DESK).is_some());
        queued.pop();
        assert!(limits.enqueue(neighbour).is_some());
    }

    /// An address in another /64 network for each number, all in one /48 network.
    fn of_site(number: usize) -> IpAddr {
        let number = u16::try_from(number).unwrap();
        IpAddr::from([0x2001, 0xdb8, 0, number, 0, 0, 0, 1])
    }

    #[tokio::test(start_paused = true)]
    async fn flood_from_one_network_leaves_checks_to_its_neighbours() {
        let limits = CheckLimits::default();
        let mut held = Vec::new();
        for n in 0..PER_ADDRESS {
            let user = user(&format!("u{n}"));
            held.push(limits.acquire(&user, of_site(0), false).await.unwrap());
        }
        assert!(
            limits
                .acquire(&user("alice"), of_site(0), false)
                .await
                .is_none()
        );
        assert!(
            limits
                .acquire(&user("alice"), of_site(1), false)
                .await
                .is_some()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn flood_from_many_networks_of_one_site_delays_no_other() {
        let limits = CheckLimits::default();
        let mut held = Vec::new();
        for n in 0..PER_SITE {
            held.push(
                limits
                    .acquire(&user("alice"), of_site(n), false)
                    .await
                    .unwrap(),
            );
        }
        let next = of_site(PER_SITE);
        assert!(limits.acquire(&user("alice"), next, false).await.is_none());
        let elsewhere = IpAddr::from([0x2001, 0xdb8, 1, 0, 0, 0, 0, 1]);
        assert!(
            limits
                .acquire(&user("alice"), elsewhere, false)
                .await
                .is_some()
        );
        held.pop();
        assert!(limits.acquire(&user("alice"), next, false).await.is_some());

        let queued = (0..MAX_QUEUED_OF_SITE).map(|n| limits.enqueue(of_site(n)).unwrap());
        let queued: Vec<_> = queued.collect();
        assert!(limits.enqueue(of_site(MAX_QUEUED_OF_SITE)).is_none());
        assert!(limits.enqueue(elsewhere).is_some() && limits.enqueue(DESK).is_some());
        drop(queued);
    }
}
