//! Tests of delays: for single users, for whole sites, and under attack.

use std::net::IpAddr;
use std::time::Duration;

use proptest::prelude::*;
use proto::BrokerUser;

use super::{Failures, Key, Keys, TooSoon};
use crate::config::FailureLimits;

const LIMITS: FailureLimits = FailureLimits {
    free: 3,
    free_shared: 30,
    longest_delay: Duration::from_secs(8),
    halve_after: Duration::from_secs(300),
};

fn user(name: &str) -> BrokerUser {
    BrokerUser::parse(name).unwrap()
}

fn at(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn failures() -> Failures {
    Failures::new([7; 16])
}

impl Failures {
    fn failed(&mut self, user: &BrokerUser, client: IpAddr, now: u64) -> Keys {
        let keys = self.keys(user, client);
        self.count(keys, now);
        keys
    }

    fn let_in(&mut self, user: &BrokerUser, client: IpAddr, now: u64) -> Key {
        let key = self.keys(user, client).user_at;
        self.forgive(key, now);
        key
    }
}

#[test]
fn failures_double_the_delay_up_to_a_limit() {
    let mut failures = failures();
    let (alice, desk) = (user("alice"), at("10.77.0.20"));
    let mut now = 1_000_000;
    for wait in [0, 0, 0, 1000, 2000, 4000, 8000, 8000, 8000] {
        failures.failed(&alice, desk, now);
        let found = failures.check(&LIMITS, &alice, desk, now);
        let expected = if wait == 0 {
            Ok(())
        } else {
            Err(TooSoon { wait })
        };
        assert_eq!(found, expected);
        now += wait;
        assert_eq!(failures.check(&LIMITS, &alice, desk, now), Ok(()));
    }
    // Other users at this address, and alice at other addresses, are not delayed.
    failures.failed(&alice, desk, now);
    assert_eq!(failures.check(&LIMITS, &user("bob"), desk, now), Ok(()));
    let elsewhere = at("10.77.0.21");
    assert_eq!(failures.check(&LIMITS, &alice, elsewhere, now), Ok(()));
    // A correct password resets the delay.
    failures.let_in(&alice, desk, now);
    assert_eq!(failures.check(&LIMITS, &alice, desk, now), Ok(()));
}

#[test]
fn counts_halve_while_failures_continue() {
    let mut failures = failures();
    let site = at("10.77.0.20");
    let mut now = 1_000_000;
    // Forty users share an address, and every 30 s one of them mistypes a password.
    for n in 0..1000 {
        let typist = user(&format!("u{}", n % 40));
        assert_eq!(failures.check(&LIMITS, &typist, site, now), Ok(()), "{n}");
        failures.failed(&typist, site, now);
        now += 30_000;
    }
    // Forty failures at once cause a delay, which ends.
    for n in 0..40 {
        failures.failed(&user(&format!("u{n}")), site, now);
    }
    assert!(failures.check(&LIMITS, &user("zoe"), site, now).is_err());
    now += 2 * 300_000;
    failures.failed(&user("u0"), site, now);
    assert_eq!(failures.check(&LIMITS, &user("zoe"), site, now), Ok(()));
}

#[test]
fn guesses_for_many_users_delay_the_whole_address() {
    let mut failures = failures();
    let one_site = ["fd77::1", "fd77::2:0:0:1"];
    failures.let_in(&user("known"), at("fd77::3"), 4000);
    for n in 0..40_u32 {
        let client = at(one_site[n as usize % 2]);
        failures.failed(&user(&format!("u{n}")), client, 5000);
    }
    let mut check = |name: &str, client| {
        let found = failures.check(&LIMITS, &user(name), at(client), 5000);
        found.is_ok()
    };
    assert!(!check("alice", "fd77::ffff"));
    assert!(check("alice", "fd77:0:0:1::1"));
    // A user who logged in from there before is not delayed.
    assert!(check("known", "fd77::ffff"));
}

#[test]
fn failures_of_others_delay_a_user_for_a_limited_time() {
    let mut failures = failures();
    let (alice, desk) = (user("alice"), at("10.77.0.20"));
    failures.let_in(&alice, desk, 0);
    for n in 0..200_u8 {
        failures.failed(&alice, IpAddr::from([192, 0, 2, n]), 1000);
    }
    // Alice waits at unknown addresses, but not at the one she logged in from.
    let elsewhere = at("198.51.100.1");
    assert!(failures.check(&LIMITS, &alice, elsewhere, 1000).is_err());
    assert_eq!(failures.check(&LIMITS, &alice, desk, 1000), Ok(()));
    // An attacker keeps failing in her name. She can log in after the longest delay all the same.
    let mut now = 1000;
    while failures.check(&LIMITS, &alice, elsewhere, now).is_err() {
        assert!(now <= 9000, "the delay does not end");
        now += 100;
        failures.failed(&alice, at("192.0.2.1"), now);
    }
    assert_eq!(now, 9000);
    // A wrong password of her own starts the whole delay again.
    failures.failed(&alice, elsewhere, now);
    let wait = failures.check(&LIMITS, &alice, elsewhere, now).unwrap_err();
    assert_eq!(wait.wait, 8000);
}

#[test]
fn user_names_are_counted_case_insensitively() {
    let mut failures = failures();
    let desk = at("10.77.0.20");
    for name in ["CORP\\alice", "corp\\alice", "Corp\\Alice", "cOrp\\alice"] {
        failures.failed(&user(name), desk, 1000);
    }
    let denied = failures.check(&LIMITS, &user("CORP\\ALICE"), desk, 1000);
    assert!(denied.is_err());
    let other = failures.check(&LIMITS, &user("alice"), desk, 1000);
    assert!(other.is_ok());
}

#[test]
fn failures_are_shared_only_within_a_farm() {
    let (alice, desk) = (user("alice"), at("10.77.0.20"));
    let mut sender = failures();
    let (mut same, mut other) = (failures(), Failures::new([8; 16]));
    for _ in 0..4 {
        let keys = sender.failed(&alice, desk, 1000);
        same.count(keys, 1000);
        other.count(keys, 1000);
    }
    assert!(same.check(&LIMITS, &alice, desk, 1000).is_err());
    assert!(other.check(&LIMITS, &alice, desk, 1000).is_ok());
    same.forgive(sender.let_in(&alice, desk, 1000), 1000);
    assert!(same.check(&LIMITS, &alice, desk, 1000).is_ok());
}

proptest! {
    #[test]
    fn memory_and_delays_are_bounded(
        many in proptest::collection::vec((0..1000_u32, 0..2000_u64), 1..300),
    ) {
        let mut failures = Failures::with_limit([0; 16], 60);
        let mut now = 10_000;
        for (n, later) in many {
            let (who, client) = (user(&format!("u{}", n % 50)), IpAddr::from(n.to_be_bytes()));
            let _ = failures.check(&LIMITS, &who, client, now);
            failures.failed(&who, client, now);
            if n % 3 == 0 {
                failures.let_in(&who, client, now);
            }
            now += later;
            prop_assert!(failures.counted.len() <= 60 && failures.known.len() <= 60);
        }
        let latest = now + 8001;
        for n in 0..50_u32 {
            let (who, client) = (user(&format!("u{n}")), IpAddr::from(n.to_be_bytes()));
            prop_assert!(failures.check(&LIMITS, &who, client, latest).is_ok());
        }
    }
}

#[test]
fn user_stays_known_at_an_address_after_a_restart() {
    let (ann, ben, site) = (user("ann"), user("ben"), at("192.0.2.1"));
    let mut before = failures();
    before.let_in(&ann, site, 0);
    let mut after = failures();
    after.add_known(&format!("damaged\n{}", before.known_as_text(0)));
    for _ in 0..=LIMITS.free_shared {
        after.failed(&user("cid"), site, 0);
    }
    let may_try = [ann, ben].map(|user| after.check(&LIMITS, &user, site, 0).is_ok());
    assert_eq!(may_try, [true, false]);
}

#[test]
fn released_addresses_are_read_whole() {
    for (text, now) in [
        (
            include_str!("../../../../tests/data/released/5d7334f9/broker-state/known-addresses"),
            1_798_863_600_000,
        ),
        (
            include_str!("../../../../tests/data/released/46f98cf0/broker-state/known-addresses"),
            1_799_089_200_000,
        ),
        (
            include_str!("../../../../tests/data/released/1fef7a42/broker-state/known-addresses"),
            1_799_501_970_000,
        ),
    ] {
        let mut failures = failures();
        failures.add_known(text);
        let stored = failures.known_as_text(now);
        let [stored, text] =
            [&stored, text].map(|text| std::collections::BTreeSet::from_iter(text.lines()));
        assert_eq!(stored, text);
    }
}
