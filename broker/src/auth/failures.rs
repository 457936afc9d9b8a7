//! Delays after wrong passwords.
//!
//! Failures are counted per user and address, per address, and per user. Some are free. Each
//! further one doubles a delay in which passwords are refused without being checked. Counts
//! halve at regular intervals.
//!
//! A user who has logged in from an address before is delayed there only by their own failures.
//! From other addresses, failures in the user's name delay that user for at most the longest
//! delay. Failures at the address itself are different: while they continue, users who never
//! logged in from there keep waiting.
//!
//! Users and addresses are kept as digests, so that other replicas learn of failures without
//! learning names.

use std::collections::HashMap;
use std::net::IpAddr;

use pki::Identity;
use proto::BrokerUser;
use runtime::milliseconds;

use crate::access::names::normal_form;
use crate::config::FailureLimits;
use crate::net::network_of;

/// Recent login failures. Times are milliseconds.
#[derive(Debug)]
pub struct Failures {
    salt: [u8; 16],
    counted: HashMap<Key, Counted>,
    /// When each user last logged in from each address.
    known: HashMap<Key, u64>,
    /// The interval at which counts are halved, as configured at the last check.
    halve_after: u64,
    /// The maximum number of entries in each map.
    most: usize,
}

/// The digest of a user, an address, or both.
pub type Key = [u8; 16];

/// The three counters that one failure increments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    /// The user at this address.
    pub user_at: Key,
    pub address: Key,
    pub user: Key,
}

/// The result of a password check, which counts at all members that check passwords.
#[derive(Clone, Copy, Debug)]
pub enum LoginNews {
    Failed(Keys),
    /// A login of this user at this address.
    LetIn(Key),
}

#[derive(Clone, Copy, Debug, Default)]
struct Counted {
    n_failures: u32,
    /// When the last one happened.
    last: u64,
    /// When the number was last halved.
    halved: u64,
    /// When a client began to wait because of failures that other clients may have caused.
    waits_since: Option<u64>,
}

/// Too many wrong passwords: the next one is not checked yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many wrong passwords; try again in {wait} ms")]
pub struct TooSoon {
    /// The remaining delay in milliseconds.
    pub wait: u64,
}

impl Failures {
    /// Creates counts that can be exchanged with all members of the farm.
    pub fn of_farm(identity: &Identity) -> Self {
        Self::new(identity.derive_key("x2gobroker login failures"))
    }

    /// Members must use the same salt to exchange [`Keys`].
    pub fn new(salt: [u8; 16]) -> Self {
        Self::with_limit(salt, MAX_COUNTS)
    }

    /// Remembers at most `most` counts, and forgets the oldest first.
    pub fn with_limit(salt: [u8; 16], most: usize) -> Self {
        Self {
            salt,
            counted: HashMap::new(),
            known: HashMap::new(),
            halve_after: HALVE_AFTER,
            most,
        }
    }

    /// Fails if there were too many wrong passwords to check another one of `user` now.
    pub fn check(
        &mut self,
        limits: &FailureLimits,
        user: &BrokerUser,
        client: IpAddr,
        now: u64,
    ) -> Result<(), TooSoon> {
        self.check_keys(limits, self.keys(user, client), now)
    }

    pub(super) fn check_keys(
        &mut self,
        limits: &FailureLimits,
        keys: Keys,
        now: u64,
    ) -> Result<(), TooSoon> {
        self.halve_after = milliseconds(limits.halve_after);
        let own = self.wait(limits, limits.free, &keys.user_at, now);
        let of_others = if self.is_known(&keys.user_at, now) {
            0
        } else {
            let here = self.wait(limits, limits.free_shared, &keys.address, now);
            here.max(self.wait_for_user(limits, &keys, now))
        };
        match own.max(of_others) {
            0 => Ok(()),
            wait => Err(TooSoon { wait }),
        }
    }

    /// Counts a login at this or another member.
    pub(crate) fn learn(&mut self, news: LoginNews, now: u64) {
        match news {
            LoginNews::Failed(keys) => self.count(keys, now),
            LoginNews::LetIn(key) => self.forgive(key, now),
        }
    }

    fn count(&mut self, keys: Keys, now: u64) {
        make_room(&mut self.counted, self.most, |counted| counted.last);
        for key in [keys.user_at, keys.address, keys.user] {
            let counted = self.counted.entry(key).or_default();
            counted.halve(self.halve_after, now);
            counted.n_failures = counted.n_failures.saturating_add(1);
            counted.last = counted.last.max(now);
            counted.waits_since = None;
        }
    }

    /// Records a login, and forgives the user's earlier failures at this address. The count of
    /// the address stays, so that a user with one account can't guess the passwords of others.
    fn forgive(&mut self, user_at: Key, now: u64) {
        make_room(&mut self.known, self.most, |at| *at);
        self.counted.remove(&user_at);
        self.known.insert(user_at, now);
    }

    /// Returns a line `DIGEST TIME` for each address from which a user has lately logged in.
    pub(super) fn known_as_text(&self, now: u64) -> String {
        let known = self.known.iter().filter(|(key, _)| self.is_known(key, now));
        known
            .map(|(key, at)| format!("{} {at}\n", runtime::hex(key)))
            .collect()
    }

    /// Adds the result of [`Self::known_as_text`]. A user whose line is damaged only counts as new at that address.
    pub(super) fn add_known(&mut self, text: &str) {
        let entry = |line: &str| {
            let (key, at) = line.split_once(' ')?;
            Some((runtime::unhex(key)?, at.parse().ok()?))
        };
        for (key, at) in text.lines().filter_map(entry) {
            self.forgive(key, at);
        }
    }

    fn is_known(&self, user_at: &Key, now: u64) -> bool {
        match self.known.get(user_at) {
            Some(let_in_at) => now.saturating_sub(*let_in_at) < KNOWN_FOR,
            None => false,
        }
    }

    /// Returns the remaining delay for the failures of one counter, of which the first `free` cause none.
    fn wait(&self, limits: &FailureLimits, free: u32, key: &Key, now: u64) -> u64 {
        let Some(mut counted) = self.counted.get(key).copied() else {
            return 0;
        };
        counted.halve(self.halve_after, now);
        // A clock that was set back must not make the wait longer than the delay.
        let waited = now.saturating_sub(counted.last);
        delay(limits, free, counted.n_failures).saturating_sub(waited)
    }

    /// Returns the remaining delay for failures in the user's name from any address. At each address, it
    /// lasts for at most the longest delay, counted from the first attempt that had to wait there, however
    /// many failures others add meanwhile.
    fn wait_for_user(&mut self, limits: &FailureLimits, keys: &Keys, now: u64) -> u64 {
        let wait = self.wait(limits, limits.free_shared, &keys.user, now);
        if wait == 0 {
            return 0;
        }
        make_room(&mut self.counted, self.most, |counted| counted.last);
        let here = self.counted.entry(keys.user_at).or_insert(Counted {
            last: now,
            halved: now,
            ..Counted::default()
        });
        let since = *here.waits_since.get_or_insert(now);
        let longest = milliseconds(limits.longest_delay);
        wait.min(longest.saturating_sub(now.saturating_sub(since)))
    }

    /// Returns the counters of a user at an address.
    pub(crate) fn keys(&self, user: &BrokerUser, client: IpAddr) -> Keys {
        // Directory services ignore the case of user names.
        self.keys_of_name(&normal_form(user.as_str()), client)
    }

    pub(super) fn keys_of_name(&self, user: &str, client: IpAddr) -> Keys {
        let client = network_of(client).to_string();
        Keys {
            user_at: self.key(b'b', user, &client),
            address: self.key(b'a', "", &client),
            user: self.key(b'u', user, ""),
        }
    }

    fn key(&self, kind: u8, user: &str, client: &str) -> Key {
        // Unambiguous, because addresses contain no space.
        let who = format!("{user} {client}");
        runtime::sha256(&[&self.salt[..], &[kind], who.as_bytes()].concat())
    }
}

impl Keys {
    /// Spares the neighbours at the address. Members of all versions count three keys, so a digest of nothing takes its place.
    pub(super) fn without_address(self) -> Self {
        Self {
            address: Key::default(),
            ..self
        }
    }
}

impl Counted {
    fn halve(&mut self, every: u64, now: u64) {
        if self.n_failures == 0 {
            self.halved = now;
        }
        let times = now.saturating_sub(self.halved) / every.max(1);
        if times > 0 {
            let times = u32::try_from(times).unwrap_or(u32::MAX);
            self.n_failures = self.n_failures.checked_shr(times).unwrap_or(0);
            self.halved = now;
        }
    }
}

/// Removes the older half if there is no room for another failure. `last` returns the time of an entry.
fn make_room<T>(map: &mut HashMap<Key, T>, most: usize, last: impl Fn(&T) -> u64) {
    if map.len() + KEYS_PER_FAILURE <= most {
        return;
    }
    let mut oldest_first: Vec<(u64, Key)> =
        map.iter().map(|(key, entry)| (last(entry), *key)).collect();
    oldest_first.sort_unstable();
    for (_, key) in oldest_first.iter().take(oldest_first.len() / 2) {
        map.remove(key);
    }
}

/// Returns the delay in milliseconds.
fn delay(limits: &FailureLimits, free: u32, n_failures: u32) -> u64 {
    if n_failures <= free {
        return 0;
    }
    let factor = 1_u64.checked_shl(n_failures - free - 1).unwrap_or(u64::MAX);
    let longest = milliseconds(limits.longest_delay);
    FIRST_DELAY.saturating_mul(factor).min(longest)
}

/// The number of counters that one failure increments.
const KEYS_PER_FAILURE: usize = 3;

/// Milliseconds. The delays are 1 s, 2 s, 4 s …
const FIRST_DELAY: u64 = 1000;

/// Five minutes. Applies until the first check sets the configured interval.
const HALVE_AFTER: u64 = 5 * 60 * 1000;

/// How long a login from an address counts: 30 days.
const KNOWN_FOR: u64 = 30 * 24 * 3600 * 1000;

/// The text of all known addresses is shorter.
pub(super) const MAX_KNOWN_BYTES: usize = MAX_COUNTS * 64;

/// Entries per map: about 10 MB for counts, and as much for known addresses.
const MAX_COUNTS: usize = 100_000;

#[cfg(test)]
mod tests;
