//! Remembers which AUTHIDs were used.

mod file;

use std::collections::{BTreeMap, HashMap};

use proto::MAX_SKEW;

use super::authid::Facts;
use super::authid::chain::{self, Chain, Nonce, Owner};
use super::proof::WhyDenied;

/// The number of the last used AUTHID of each chain, sorted by expiry, so that expired ones are
/// removed without a search. Memory grows with logins, not with requests.
///
/// When there are too many chains, the older half of the user with the most is dropped; if no
/// user has an unusual number, those that expire first are dropped. From then on every AUTHID
/// that could belong to a dropped chain is refused. So no AUTHID is ever valid twice, and a
/// user who floods the replica with logins must log in again.
#[derive(Debug)]
pub struct UsedAuthIds {
    /// Each chain with the bucket in which its AUTHIDs expire.
    used: BTreeMap<(Bucket, Chain), Last>,
    /// The last bucket with dropped chains of each user, and under None, that of all users.
    dropped: HashMap<Option<Owner>, Bucket>,
    /// The maximum number of chains.
    most: usize,
}

/// A period of [`BUCKET`] milliseconds in which AUTHIDs expire.
type Bucket = u64;

/// The last used AUTHID of a chain.
#[derive(Clone, Copy, Debug)]
struct Last {
    /// Its number in the chain.
    number: u32,
    issued: u64,
    /// When it can be forgotten.
    forget: u64,
}

/// A used AUTHID. All earlier ones of its chain count as used, too. Times are milliseconds
/// since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Used {
    /// When it was issued.
    pub issued: u64,
    /// The chain of the AUTHID, and its number in the chain.
    pub nonce: Nonce,
    /// When it can be forgotten.
    pub forget: u64,
}

impl Default for UsedAuthIds {
    fn default() -> Self {
        Self::with_limit(MAX_CHAINS)
    }
}

impl UsedAuthIds {
    /// Remembers at most `most` chains.
    pub fn with_limit(most: usize) -> Self {
        Self {
            used: BTreeMap::new(),
            dropped: HashMap::new(),
            most,
        }
    }

    /// Returns whether the AUTHID was used, or belongs to a dropped chain.
    pub fn contains(&self, facts: &Facts) -> bool {
        self.is_used(&facts.nonce, forget_at(facts))
    }

    fn is_used(&self, nonce: &Nonce, forget: u64) -> bool {
        let bucket = bucket(forget);
        let (chain, number) = chain::split(nonce);
        let is_dropped = |owner: Option<Owner>| {
            let until = self.dropped.get(&owner);
            until.is_some_and(|until| bucket <= *until)
        };
        if is_dropped(None) || is_dropped(Some(chain.owner)) {
            return true;
        }
        let last = self.used.get(&(bucket, chain));
        last.is_some_and(|last| number <= last.number)
    }

    /// Marks an AUTHID as used. Fails if it was used before, or belongs to a dropped chain.
    pub fn mark_used(&mut self, facts: &Facts, now: u64) -> Result<Used, WhyDenied> {
        if self.contains(facts) {
            return Err(WhyDenied::AuthIdUsed);
        }
        let used = Used {
            issued: facts.issued,
            nonce: facts.nonce,
            forget: forget_at(facts),
        };
        self.remember(used, now);
        Ok(used)
    }

    /// Records an AUTHID that was used at another replica. Ignores implausible times.
    pub fn learn(&mut self, used: Used, now: u64) {
        let is_past = used.issued <= now.saturating_add(MAX_SKEW);
        let is_used = self.is_used(&used.nonce, used.forget);
        if is_past && used.forget >= now && !is_used {
            self.remember(used, now);
        }
    }

    /// Returns the last used AUTHID of each chain.
    pub fn all(&self) -> Vec<Used> {
        self.used
            .iter()
            .map(|((_, chain), last)| Used {
                issued: last.issued,
                nonce: chain::joined(*chain, last.number),
                forget: last.forget,
            })
            .collect()
    }

    fn remember(&mut self, used: Used, now: u64) {
        // Expired chains come first.
        while let Some(first) = self.used.first_entry()
            && first.key().0 < bucket(now)
        {
            first.remove();
        }
        let (chain, number) = chain::split(&used.nonce);
        let last = Last {
            number,
            issued: used.issued,
            forget: used.forget,
        };
        self.used.insert((bucket(used.forget), chain), last);
        while self.used.len() > self.most {
            self.make_room(now);
        }
    }

    /// Drops chains of one user with an unusual number, or else of all users. Counts all chains, but
    /// frees enough space that this is needed only rarely.
    fn make_room(&mut self, now: u64) {
        let mut counts = HashMap::<Owner, usize>::new();
        for (_, chain) in self.used.keys() {
            *counts.entry(chain.owner).or_default() += 1;
        }
        let largest = counts.into_iter().max_by_key(|(_, n_chains)| *n_chains);
        let unusual = (self.most / UNUSUAL_SHARE).max(1);
        let (owner, n_to_drop) = match largest {
            Some((owner, n_chains)) if n_chains > unusual => (Some(owner), n_chains / 2),
            _ => (None, self.most / UNUSUAL_SHARE),
        };
        let can_drop = |chain: &Chain| owner.is_none_or(|owner| chain.owner == owner);
        // All chains up to this bucket are dropped, since `dropped` has one bucket for each user.
        let Some((last_bucket, _)) = self
            .used
            .keys()
            .filter(|(_, chain)| can_drop(chain))
            .nth(n_to_drop)
            .copied()
        else {
            return;
        };
        self.used
            .retain(|(bucket, chain), _| *bucket > last_bucket || !can_drop(chain));
        self.dropped.retain(|_, until| *until >= bucket(now));
        let until = self.dropped.entry(owner).or_insert(last_bucket);
        *until = last_bucket.max(*until);
    }
}

/// Returns when an AUTHID can be forgotten.
fn forget_at(facts: &Facts) -> u64 {
    facts.expires.saturating_add(MAX_SKEW)
}

fn bucket(time: u64) -> Bucket {
    time / BUCKET
}

/// About 50 MB. With a lifetime of ten hours this allows 14 logins per second.
const MAX_CHAINS: usize = 500_000;

/// A user with more than 1/100 of all chains has an unusual number.
const UNUSUAL_SHARE: usize = 100;

/// Milliseconds. All AUTHIDs of a chain expire at the same time, and few chains in the same bucket.
const BUCKET: u64 = 4000;

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::net::{IpAddr, Ipv4Addr};

    use proptest::prelude::*;

    use super::UsedAuthIds;
    use crate::auth::WhyDenied;
    use crate::auth::authid::Facts;

    /// AUTHID number `n`, issued at `issued` and valid for `life` milliseconds.
    fn authid(n: u8, issued: u64, life: u64) -> Facts {
        Facts {
            user: None,
            account: None,
            is_sign_on: false,
            client: IpAddr::V4(Ipv4Addr::LOCALHOST),
            first: issued,
            issued,
            expires: issued + life,
            nonce: [n; 12],
        }
    }

    #[test]
    fn authid_can_be_used_once() {
        let mut store = UsedAuthIds::default();
        let (a, b) = (authid(1, 10, 1000), authid(2, 10, 1000));
        assert!(!store.contains(&a));
        assert!(store.mark_used(&a, 11).is_ok());
        assert_eq!(store.mark_used(&a, 12), Err(WhyDenied::AuthIdUsed));
        assert!(store.contains(&a) && !store.contains(&b));
        assert!(store.mark_used(&b, 12).is_ok());
    }

    #[test]
    fn used_authids_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("used-authids");
        let (mut before, mut after) = (UsedAuthIds::default(), UsedAuthIds::default());
        before.load(&file, 11).unwrap();
        for n in [0, 1, 255] {
            before.mark_used(&authid(n, 10, 1000), 11).unwrap();
        }
        before.store(&file).unwrap();
        after.load(&file, 12).unwrap();
        assert_eq!(after.all(), before.all());
    }

    #[test]
    fn expired_authids_are_removed() {
        let mut store = UsedAuthIds::with_limit(10);
        for n in 0..100_u8 {
            let issued = u64::from(n) * 1_000_000;
            assert!(store.mark_used(&authid(n, issued, 1000), issued).is_ok());
        }
        assert!(store.used.len() <= 10);
        assert!(store.dropped.is_empty());
    }

    #[test]
    fn chains_that_expire_first_are_dropped_and_refused() {
        let mut store = UsedAuthIds::with_limit(2);
        let (soon, later, last) = (
            authid(1, 500_000, 100_000),
            authid(2, 10, 900_000),
            authid(3, 10, 910_000),
        );
        for authid in [&soon, &later, &last] {
            assert!(store.mark_used(authid, 500_001).is_ok());
        }
        assert_eq!(store.used.len(), 2);
        assert!(store.contains(&soon) && store.contains(&later) && store.contains(&last));
        assert!(!store.contains(&authid(4, 20, 900_000)));
        // It could belong to a dropped chain.
        assert!(store.contains(&authid(5, 500_000, 100_000)));
    }

    fn of(owner: u8, login: u16, number: u8, end: u64) -> Facts {
        let [a, b] = login.to_be_bytes();
        Facts {
            nonce: [owner, owner, owner, a, b, 0, 0, 0, 0, 0, 0, number],
            ..authid(0, 10, end)
        }
    }

    #[test]
    fn memory_of_a_login_does_not_grow_with_its_requests() {
        let mut store = UsedAuthIds::with_limit(10);
        for number in 0..200 {
            assert!(store.mark_used(&of(1, 0, number, 1_000_000), 11).is_ok());
        }
        assert_eq!(store.used.len(), 1);
        for number in 0..200 {
            assert!(store.contains(&of(1, 0, number, 1_000_000)));
        }
        assert!(!store.contains(&of(1, 0, 200, 1_000_000)));
        // The last AUTHID of a chain tells another replica that all earlier ones are used.
        let mut other = UsedAuthIds::default();
        for used in store.all() {
            other.learn(used, 11);
        }
        assert!(other.contains(&of(1, 0, 7, 1_000_000)));
        assert!(!other.contains(&of(1, 0, 200, 1_000_000)));
    }

    #[test]
    fn only_chains_of_the_user_with_endless_logins_are_dropped() {
        let mut store = UsedAuthIds::with_limit(100);
        let first = of(1, 0, 0, 1_000_000);
        assert!(store.mark_used(&first, 11).is_ok());
        for login in 0..5000 {
            let end = 1_000_100 + u64::from(login) * 50;
            let _ = store.mark_used(&of(9, login, 0, end), 11);
            assert!(store.used.len() <= 100);
        }
        assert!(!store.dropped.contains_key(&None));
        assert!(store.contains(&first));
        // The other user's chain continues, although it is the oldest.
        assert!(store.mark_used(&of(1, 0, 1, 1_000_000), 12).is_ok());
        // None of the flooding user's AUTHIDs is valid again.
        for login in 0..5000 {
            let end = 1_000_100 + u64::from(login) * 50;
            assert!(store.contains(&of(9, login, 0, end)), "{login}");
        }
    }

    proptest! {
        /// With any limit, in any order, with many logins per user, many requests per login, and
        /// repeated uses.
        #[test]
        fn no_authid_is_accepted_twice(
            uses in proptest::collection::vec((0..6_u8, 0..8_u16, 0..4_u8, 0..5_u64), 0..300),
            most in 1..20_usize,
        ) {
            let mut store = UsedAuthIds::with_limit(most);
            let mut used = HashSet::new();
            let mut now = 1000;
            for (owner, login, number, later) in uses {
                now += later;
                let authid = of(owner, login, number, 1_000_000 + u64::from(login) * 3000);
                if store.mark_used(&authid, now).is_ok() {
                    prop_assert!(used.insert((owner, login, number)), "it was used twice");
                }
                prop_assert!(store.used.len() <= most && store.contains(&authid));
            }
        }
    }
}
