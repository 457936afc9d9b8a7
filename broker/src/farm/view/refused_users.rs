//! The users whom the agent of a server refuses because of a fault, while it may serve all others.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::Username;
use tokio::time::Instant;

use super::reachability::FAILURE_KEPT;

/// The refused users of one server. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct RefusedUsers(Arc<BTreeMap<Username, Refusals>>);

/// Why an agent does not serve a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UserFault {
    /// It can't resolve the account.
    Account,
    /// It does not accept the proof that the user has logged in.
    Proof,
}

/// Refusals that belong to one outage.
#[derive(Clone, Copy, Debug)]
struct Refusals {
    fault: UserFault,
    first: Instant,
    last: Instant,
}

impl RefusedUsers {
    pub(super) fn add(&mut self, user: Username, fault: UserFault, now: Instant) {
        let first = self.since(&user, now).unwrap_or(now);
        let users = Arc::make_mut(&mut self.0);
        users.retain(|other, refusals| *other != user && refusals.go_on(now));
        if users.len() < MAX_USERS {
            let last = now;
            users.insert(user, Refusals { fault, first, last });
        }
    }

    pub(super) fn remove(&mut self, user: &Username) {
        Arc::make_mut(&mut self.0).remove(user);
    }

    /// Returns since when all logins of a user have been refused.
    pub fn since(&self, user: &Username, now: Instant) -> Option<Instant> {
        let refusals = self.0.get(user)?;
        refusals.go_on(now).then_some(refusals.first)
    }

    /// Returns the users whose proofs were refused, each with the time of the last refusal.
    pub(crate) fn without_proof(&self) -> impl Iterator<Item = (&Username, Instant)> {
        self.0
            .iter()
            .filter(|(_, refusals)| refusals.fault == UserFault::Proof)
            .map(|(user, refusals)| (user, refusals.last))
    }
}

impl Refusals {
    fn go_on(&self, now: Instant) -> bool {
        now < self.last + FAILURE_KEPT
    }
}

/// More users than have a session on one server.
const MAX_USERS: usize = 5_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{RefusedUsers, UserFault};
    use crate::farm::view::testing::user;

    #[test]
    fn outage_lasts_until_the_user_is_served_or_stays_away() {
        let (start, alice) = (Instant::now(), user("alice"));
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut refused = RefusedUsers::default();
        for (seconds, since) in [(0, 0), (89, 0), (178, 0), (268, 268)] {
            refused.add(alice.clone(), UserFault::Account, at(seconds));
            assert_eq!(refused.since(&alice, at(seconds)), Some(at(since)));
        }
        assert_eq!(refused.since(&user("bob"), at(268)), None);
        refused.remove(&alice);
        assert_eq!(refused.since(&alice, at(268)), None);
    }
}
