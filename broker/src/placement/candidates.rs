//! Selects the candidate servers of each user by weighted rendezvous hashing.
//!
//! Each server has a distance to each user, computed from both names and the server's capacity. The nearest
//! servers are the candidates. So replicas agree without communication, larger servers get more users in
//! proportion to their capacity, and adding or removing a server affects only users with that candidate.
//! In large farms, the candidates come from a sample of the servers, which is different for each user.

use std::cmp::Ordering;
use std::fmt;
use std::hash::Hasher;

use proto::Username;
use siphasher::sip::SipHasher24;

use super::server::Server;

/// The key of the hash that chooses candidates. It is derived from the farm's name, and is not secret.
///
/// All replicas should have the same key. Otherwise their candidates for a user differ, which only
/// affects the load balance on retries.
#[derive(Clone, Copy)]
pub struct PlacementKey([u8; 16]);

impl PlacementKey {
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Sorts hosts without known state, the preferred one first. The order for a user is the same on
    /// all replicas and for all retries.
    pub fn sort_hosts<H>(&self, user: &Username, hosts: &mut [H], name: impl Fn(&H) -> &str) {
        let rendezvous = self.rendezvous(user);
        hosts.sort_by_cached_key(|host| rendezvous.draw(name(host)));
    }

    /// Returns the hash that computes the distances of this user.
    pub(super) fn rendezvous(&self, user: &Username) -> Rendezvous {
        let mut hasher = SipHasher24::new_with_key(&self.0);
        hasher.write(user.as_str().as_bytes());
        hasher.write_u8(BETWEEN_NAMES);
        Rendezvous { hasher }
    }
}

impl fmt::Debug for PlacementKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PlacementKey(…)")
    }
}

/// Computes the distances between one user and the servers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rendezvous {
    /// Already contains the key and the user name.
    hasher: SipHasher24,
}

impl Rendezvous {
    /// Returns each index of a list of servers once, in the order in which a login of the user looks at them.
    /// The steps divide the list in the golden ratio. So the first indices are spread evenly over it, and do not
    /// all belong to one rack or one purchase.
    pub(super) fn sample(&self, n_servers: usize) -> impl Iterator<Item = usize> + use<> {
        let first = usize::try_from(self.draw("") >> 32).unwrap_or_default();
        let step = (n_servers * 618 / 1000..)
            .find(|step| gcd(*step, n_servers) == 1)
            .unwrap_or(1);
        (0..n_servers).map(move |n_steps| (first % n_servers + n_steps * step) % n_servers)
    }

    /// Returns a server with its distance. The nearest servers are the candidates. Distances are
    /// exponentially distributed over users, with the server's capacity as rate.
    pub(super) fn near<'s>(&self, server_idx: usize, server: Server<'s>) -> Near<'s> {
        let fraction = unit(self.draw(server.node.as_str()));
        Near {
            server_idx,
            server,
            distance: -(1.0 - fraction).ln() / server.capacity(),
        }
    }

    /// Hashes the names of the user and this server.
    fn draw(&self, name: &str) -> u64 {
        let mut hasher = self.hasher;
        hasher.write(name.as_bytes());
        hasher.finish()
    }
}

/// A server, its index in the caller's list, and its distance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Near<'s> {
    pub(super) server_idx: usize,
    pub(super) server: Server<'s>,
    distance: f64,
}

impl Near<'_> {
    /// Returns it at a distance beyond all others, so that it becomes a candidate only if they are too few.
    pub(super) fn beyond_others(self) -> Self {
        Self {
            distance: self.distance + MAX_DISTANCE,
            ..self
        }
    }

    pub(super) fn order(&self, other: &Self) -> Ordering {
        self.distance
            .total_cmp(&other.distance)
            .then_with(|| self.server.node.cmp(other.server.node))
    }
}

/// Returns the greatest common divisor.
fn gcd(a: usize, b: usize) -> usize {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// Maps a hash to [0, 1) with 53 bits of precision.
#[expect(clippy::cast_precision_loss, reason = "53 bits fit a double exactly")]
fn unit(hash: u64) -> f64 {
    const BITS_THAT_FIT: u32 = 53;
    (hash >> (u64::BITS - BITS_THAT_FIT)) as f64 / (1_u64 << BITS_THAT_FIT) as f64
}

/// Candidates of each user. With more, concurrent logins would choose the same server; with fewer, the load
/// would be less balanced.
pub(super) const MAX_CANDIDATES: usize = 8;

/// A login looks at no more servers once it has found so many that take sessions.
pub(super) const SAMPLE_SIZE: usize = 128;

/// More than the distance of the smallest server with the most unlikely hash.
const MAX_DISTANCE: f64 = 1000.0;

/// Separator that occurs in no user name, so that different pairs of names have different input.
const BETWEEN_NAMES: u8 = 0xff;

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proto::Username;

    use super::{MAX_CANDIDATES, Near, SAMPLE_SIZE, unit};
    use crate::placement::testing::{KEY, Member, farm, servers, sized, user};

    fn candidates(name: &Username, members: &[Member]) -> Vec<String> {
        let rendezvous = KEY.rendezvous(name);
        let mut all: Vec<Near<'_>> = servers(members)
            .into_iter()
            .map(|server| rendezvous.near(0, server))
            .collect();
        all.sort_by(Near::order);
        all.iter()
            .take(MAX_CANDIDATES)
            .map(|near| near.server.node.to_string())
            .collect()
    }

    #[test]
    fn hashes_map_to_the_unit_interval() {
        assert_eq!(unit(0), 0.0);
        assert!(unit(u64::MAX) < 1.0);
        assert!((unit(1 << 63) - 0.5).abs() < 1e-12);
    }

    #[test]
    fn sample_has_each_server_once() {
        let rendezvous = KEY.rendezvous(&user("alice"));
        for n_servers in (0..300).chain([2310, 5000]) {
            let mut all: Vec<usize> = rendezvous.sample(n_servers).collect();
            all.sort_unstable();
            assert!(all.into_iter().eq(0..n_servers), "{n_servers} servers");
        }
    }

    #[test]
    fn sample_has_servers_from_each_part_of_the_list() {
        for n_servers in [200, 1000, 2310, 5000, 14_000] {
            let mut n_in_tenth = [0; 10];
            let sample = KEY.rendezvous(&user("alice")).sample(n_servers);
            for idx in sample.take(SAMPLE_SIZE) {
                n_in_tenth[idx * 10 / n_servers] += 1;
            }
            let is_even = n_in_tenth.iter().all(|n| (8..=18).contains(n));
            assert!(is_even, "{n_servers} servers: {n_in_tenth:?}");
        }
    }

    #[test]
    fn candidates_depend_on_user_and_server_separately() {
        let members = farm(50);
        assert_ne!(
            candidates(&user("alice"), &members),
            candidates(&user("bob"), &members)
        );
        let distance = |name: &str, node: &str| {
            let members = [Member::new(node, sized(4, 0.0))];
            let servers = servers(&members);
            KEY.rendezvous(&user(name)).near(0, servers[0]).distance
        };
        assert!((distance("a", "bc") - distance("ab", "c")).abs() > 1e-9);
    }

    #[test]
    fn candidates_are_stable_across_versions() {
        // A changed algorithm would give replicas of different versions different candidates.
        let names = candidates(&user("alice"), &farm(20)).join(" ");
        expect_test::expect!["s12 s0 s8 s16 s9 s13 s6 s3"].assert_eq(&names);
    }

    #[test]
    fn first_candidates_are_proportional_to_capacity() {
        let cores = [4, 8, 16, 32, 60];
        let members: Vec<Member> = (cores.iter())
            .map(|&cores| Member::new(&format!("s{cores}"), sized(cores, 0.0)))
            .collect();
        let n_users = 20_000;
        let mut n_first: HashMap<String, u32> = HashMap::new();
        for i in 0..n_users {
            let names = candidates(&user(&format!("u{i}")), &members);
            *n_first.entry(names[0].clone()).or_default() += 1;
        }
        for share in cores {
            let found = f64::from(n_first[&format!("s{share}")]) / f64::from(n_users);
            let expected = f64::from(share) / 120.0;
            // Four standard errors are at most 0.0142.
            assert!(
                (found - expected).abs() < 0.0142,
                "s{share}: {found}, expected {expected}"
            );
        }
    }

    #[test]
    fn removing_a_server_affects_only_its_users() {
        let members = farm(40);
        let without = &members[1..];
        for i in 0..500 {
            let name = user(&format!("u{i}"));
            let before = candidates(&name, &members);
            let after = candidates(&name, without);
            if before.contains(&"s0".to_owned()) {
                let mut kept = before;
                kept.retain(|name| name != "s0");
                assert_eq!(kept, after[..MAX_CANDIDATES - 1]);
            } else {
                assert_eq!(before, after);
            }
        }
    }

    #[test]
    fn preferred_host_does_not_depend_on_the_order_in_the_profile() {
        let mut preferred = std::collections::BTreeSet::new();
        for i in 0..50 {
            let name = user(&format!("u{i}"));
            let mut hosts = ["a.example", "b.example", "c.example"];
            let mut turned = ["c.example", "a.example", "b.example"];
            KEY.sort_hosts(&name, &mut hosts, |host| host);
            KEY.sort_hosts(&name, &mut turned, |host| host);
            assert_eq!(hosts, turned);
            preferred.insert(hosts[0]);
        }
        assert_eq!(preferred.len(), 3);
    }
}
