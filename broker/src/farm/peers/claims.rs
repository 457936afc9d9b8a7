//! The logins of this broker that take a place under a limit, and are not yet in the views of all brokers.
//!
//! A login enters its claim here, and only then looks at the claims of this and the other brokers. So of two
//! simultaneous logins, at least one sees the other. Tickets decide which one goes first, as in Lamport's bakery
//! algorithm: a broker that is asked gives later logins a higher ticket than that of the caller.
//!
//! A new broker knows the others before they know it. Their logins that have not asked it go first, and they keep its
//! claims for their later ones.
//!
//! Far from the limit of a profile, each broker has an [`allowance`] of logins that ask no other broker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use proto::{NodeId, RESERVATION_LIFE, SessionProfileId, Username};
use tokio::time::Instant;

use crate::access::names::is_same_in_any_case;
use crate::farm::view::Admitted;

/// Handle of the claims and recent admissions. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims(Arc<Mutex<Table>>);

#[derive(Debug, Default)]
struct Table {
    /// By their numbers.
    open: BTreeMap<u64, OpenClaim>,
    last_number: u64,
    last_ticket: u64,
    /// The latest last.
    admitted: VecDeque<(Admitted, Instant)>,
    /// The claims with which other brokers have asked, the latest last.
    foreign: VecDeque<(NodeId, SlotRequest, Instant)>,
}

#[derive(Debug)]
struct OpenClaim {
    slot: SlotRequest,
    /// The other brokers that were known when it began.
    peers: Vec<NodeId>,
}

/// What a login claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlotRequest {
    pub(crate) ticket: u64,
    pub(crate) user: Username,
    pub(crate) profile: SessionProfileId,
}

/// The claim of a login. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    claims: Claims,
    number: u64,
    slot: SlotRequest,
}

/// Logins of the same user or profile.
#[derive(Clone, Debug, Default)]
pub(crate) struct Competitors {
    /// Those that have no answer yet.
    pub(crate) claims: Vec<SlotRequest>,
    /// Those that agents have admitted lately.
    pub(crate) admitted: Vec<Admitted>,
}

/// The sessions of a profile in the view, and their limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) n_sessions: u32,
    pub(crate) max: u32,
}

/// Returns how many logins a broker may have under way without asking the others, if its view has `n` of `max`
/// sessions. All allowances together are at most a quarter of the limit, and fit below it.
pub(super) fn allowance(n: u32, max: u32, n_replicas: u32) -> u32 {
    let of_all = max / 4;
    if n.saturating_add(of_all) > max {
        return 0;
    }
    of_all / n_replicas
}

impl Claims {
    /// Enters the claim of a login. Also returns the logins that go first, except those at `peers`.
    pub(super) fn enter(
        &self,
        user: &Username,
        profile: &SessionProfileId,
        allowance: u32,
        peers: Vec<NodeId>,
    ) -> (Claim, Competitors) {
        let mut table = self.table();
        let mut slot = SlotRequest {
            ticket: WITHOUT_ASKING,
            user: user.clone(),
            profile: profile.clone(),
        };
        if !table.has_room(profile, allowance) {
            table.last_ticket = table.last_ticket.saturating_add(1);
            slot.ticket = table.last_ticket;
        }
        let open = table.open.values().map(|open| open.slot.clone());
        let competitors = table.competitors(&slot, open.chain(table.foreign_claims(&peers)));
        table.last_number += 1;
        let number = table.last_number;
        table.open.insert(
            number,
            OpenClaim {
                slot: slot.clone(),
                peers,
            },
        );
        let claim = Claim {
            claims: self.clone(),
            number,
            slot,
        };
        (claim, competitors)
    }

    /// Returns the logins that compete with one at another broker.
    pub(super) fn answer(&self, broker: &NodeId, slot: &SlotRequest) -> Competitors {
        let mut table = self.table();
        let highest = table.last_ticket.saturating_add(MAX_TICKET_STEP);
        table.last_ticket = slot.ticket.clamp(table.last_ticket, highest);
        if table.foreign.len() >= MAX_FOREIGN {
            table.foreign.pop_front();
        }
        table
            .foreign
            .push_back((broker.clone(), slot.clone(), Instant::now()));
        let open = table
            .open
            .values()
            .map(|OpenClaim { slot, peers }| SlotRequest {
                ticket: if peers.contains(broker) {
                    slot.ticket
                } else {
                    WITHOUT_ASKING
                },
                ..slot.clone()
            });
        table.competitors(slot, open)
    }

    /// Adds a reservation that an agent has made. The claim of its login must end only afterwards.
    pub(crate) fn admit(&self, admitted: Admitted) {
        let now = Instant::now();
        let mut table = self.table();
        while let Some((_, at)) = table.admitted.front()
            && (now >= *at + RESERVATION_LIFE || table.admitted.len() >= MAX_ADMITTED)
        {
            table.admitted.pop_front();
        }
        table.admitted.push_back((admitted, now));
    }

    /// Returns the admissions of the last time.
    pub(super) fn admitted_within(&self, time: Duration) -> Vec<Admitted> {
        self.table().admitted_within(time).cloned().collect()
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Returns whether another login of this profile fits into the allowance.
    fn has_room(&self, profile: &SessionProfileId, allowance: u32) -> bool {
        // A broker that has asked may use up the allowance of this one.
        if allowance == 0 || self.foreign_claims(&[]).next().is_some() {
            return false;
        }
        let open = self.open.values().map(|open| &open.slot.profile);
        let admitted = self
            .admitted_within(UNDER_WAY)
            .map(|admitted| &admitted.profile);
        let under_way = open.chain(admitted).filter(|other| *other == profile);
        under_way.count() < allowance as usize
    }

    /// Returns the claims that may still be open at brokers other than `peers`.
    fn foreign_claims(&self, peers: &[NodeId]) -> impl Iterator<Item = SlotRequest> {
        self.foreign
            .iter()
            .rev()
            .take_while(|(.., at)| at.elapsed() < UNDER_WAY)
            .filter(|(broker, ..)| !peers.contains(broker))
            .map(|(_, slot, _)| slot.clone())
    }

    fn competitors(
        &self,
        slot: &SlotRequest,
        claims: impl Iterator<Item = SlotRequest>,
    ) -> Competitors {
        let competes = |user: &Username, profile: &SessionProfileId| {
            *profile == slot.profile || is_same_in_any_case(user.as_str(), slot.user.as_str())
        };
        let admitted = self.admitted_within(RESERVATION_LIFE);
        Competitors {
            claims: claims
                .filter(|other| competes(&other.user, &other.profile))
                .collect(),
            admitted: admitted
                .filter(|other| competes(&other.user, &other.profile))
                .cloned()
                .collect(),
        }
    }

    /// The latest first.
    fn admitted_within(&self, time: Duration) -> impl Iterator<Item = &Admitted> {
        let now = Instant::now();
        let time = time.min(RESERVATION_LIFE);
        let latest_first = self.admitted.iter().rev();
        let recent = latest_first.take_while(move |(_, at)| now < *at + time);
        recent.map(|(admitted, _)| admitted)
    }
}

impl Claim {
    pub(super) fn slot(&self) -> &SlotRequest {
        &self.slot
    }

    /// Returns whether the login has to ask the other brokers.
    pub(super) fn must_ask(&self) -> bool {
        self.slot.ticket != WITHOUT_ASKING
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.claims.table().open.remove(&self.number);
    }
}

/// The ticket of a login within the allowance. It looks at no other broker, so it goes first.
const WITHOUT_ASKING: u64 = 0;

/// More logins than a broker misses. One wrong ticket must not use up all others.
const MAX_TICKET_STEP: u64 = 1 << 32;

/// On a healthy network, a login is in all views after this time.
const UNDER_WAY: Duration = Duration::from_secs(5);

/// More logins than a new broker gets before all others know it.
const MAX_FOREIGN: usize = 1000;

/// More new sessions than a broker places in a minute.
const MAX_ADMITTED: usize = 10_000;

#[cfg(test)]
mod tests {
    use proto::SessionProfileId;
    use tokio::time::advance;

    use super::{Claims, SlotRequest, UNDER_WAY, allowance};
    use crate::farm::view::testing::{node, user};

    fn cad() -> SessionProfileId {
        SessionProfileId::parse("cad").unwrap()
    }

    #[test]
    fn allowances_of_all_replicas_fit_below_the_limit() {
        for (max, n_replicas) in (0..100).flat_map(|max| (1..6).map(move |n| (max, n))) {
            for n in 0..=max {
                assert!(n + n_replicas * allowance(n, max, n_replicas) <= max);
            }
        }
        assert_eq!([90, 91].map(|n| allowance(n, 120, 3)), [10, 0]);
    }

    #[test]
    fn only_logins_beyond_the_allowance_ask_other_replicas() {
        let claims = Claims::default();
        let all = ["a", "b", "c"].map(|name| claims.enter(&user(name), &cad(), 2, Vec::new()));
        let must_ask = all.each_ref().map(|(claim, _)| claim.must_ask());
        assert_eq!(must_ask, [false, false, true]);
        assert_eq!(all[2].1.claims.len(), 2);
        drop(all);
        assert!(!claims.enter(&user("d"), &cad(), 2, Vec::new()).0.must_ask());
    }

    #[test]
    fn tickets_still_differ_after_the_highest_one() {
        let claims = Claims::default();
        claims.answer(
            &node("b2"),
            &SlotRequest {
                ticket: u64::MAX,
                user: user("a"),
                profile: cad(),
            },
        );
        let [first, second] =
            ["b", "c"].map(|name| claims.enter(&user(name), &cad(), 0, Vec::new()).0);
        assert!(first.slot().ticket < second.slot().ticket);
    }

    #[tokio::test(start_paused = true)]
    async fn logins_go_after_one_that_has_asked() {
        let claims = Claims::default();
        claims.answer(
            &node("b2"),
            &SlotRequest {
                ticket: 7,
                user: user("a"),
                profile: cad(),
            },
        );
        assert_eq!(
            claims
                .enter(&user("b"), &cad(), 9, Vec::new())
                .0
                .slot()
                .ticket,
            8
        );
        advance(UNDER_WAY).await;
        assert!(!claims.enter(&user("b"), &cad(), 9, Vec::new()).0.must_ask());
    }
}
