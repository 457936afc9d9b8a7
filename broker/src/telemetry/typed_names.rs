//! The typed user names that logs may show. Any other may be a password in the wrong field.
//!
//! A name is shown once this process has seen that it is a user's. No lookup is made for that: its duration would tell a
//! client which accounts exist, and a flood of names would reach the directory.

use std::collections::BTreeSet;
use std::sync::Mutex;

use proto::normal_form;
use runtime::locked;

/// Digests, because a name can be long.
static CONFIRMED: Mutex<BTreeSet<[u8; 8]>> = Mutex::new(BTreeSet::new());

/// Notes a name that has logged in, or has an account.
pub fn confirm(name: &str) {
    let digest = digest_of(name);
    let mut confirmed = locked(&CONFIRMED);
    if confirmed.insert(digest) && confirmed.len() > MAX_NAMES {
        *confirmed = BTreeSet::from([digest]);
    }
}

pub(super) fn is_confirmed(name: &str) -> bool {
    let digest = digest_of(name);
    locked(&CONFIRMED).contains(&digest)
}

/// Returns the name for a log message.
pub(crate) fn loggable(name: &str) -> String {
    if is_confirmed(name) {
        runtime::log_name(name)
    } else {
        "?".to_owned()
    }
}

fn digest_of(name: &str) -> [u8; 8] {
    runtime::sha256(normal_form(name).as_bytes())
}

/// More than any site has users; about 2 MB.
const MAX_NAMES: usize = 100_000;
