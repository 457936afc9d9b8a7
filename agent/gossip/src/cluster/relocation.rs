//! Notices when this member has to advertise another address.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use pki::Role;
use proto::Advert;
use runtime::network::{all_addresses, is_own_address};

use super::shared::Shared;
use crate::{Member, Members};

/// Compares our address with the routes to the other members, once in each round.
#[derive(Debug)]
pub(super) struct Relocation {
    /// A better address, and for how many rounds it has been that.
    better: Option<(IpAddr, u32)>,
    /// Whether there were other members at an earlier check. Until then, our address is a guess.
    had_company: bool,
}

impl Relocation {
    /// `had_company` is whether an earlier run has known members.
    pub(super) fn new(had_company: bool) -> Self {
        Self {
            better: None,
            had_company,
        }
    }

    /// Returns whether no other member has been seen yet, so that the first one should be checked at once.
    pub(super) fn is_guessing(&self) -> bool {
        !self.had_company
    }

    /// Changes the address of all cells: at once if this host has lost it or it was a guess, otherwise when another one
    /// has been better for some rounds. `seeds` are the addresses of the seeds; None while they are not known yet.
    pub(super) fn check(
        &mut self,
        shared: &Shared,
        seeds: Option<&BTreeSet<SocketAddr>>,
        members: &Members,
    ) {
        let answered = seeds.map_or_else(Vec::new, |seeds| shared.answered.of(seeds));
        let Some(wildcard) = shared.config.wildcard.filter(|_| !shared.is_guest()) else {
            return;
        };
        let current = shared.address.borrow().ip();
        let us = (shared.config.role(), &shared.config.node);
        let others = |is_wanted: fn(&Member) -> bool| -> Vec<_> {
            let others = members
                .iter()
                .filter(|it| is_wanted(it) && (it.role, &it.node) != us);
            others.take(MAX_MEMBERS).map(|it| it.address).collect()
        };
        // A member that has just joined is not live yet.
        let anybody = others(|_| true);
        let has_company = seeds.is_some() && !anybody.is_empty();
        let was_guess = has_company && !self.had_company;
        self.had_company |= has_company;
        // The administrator has chosen the seeds, whereas members can advertise a wrong address themselves.
        let peers = [
            answered,
            seeds.into_iter().flatten().copied().collect(),
            others(|it| it.live && it.role == Role::Broker),
            others(|it| it.live),
            anybody,
        ];
        let Some(better) = wildcard
            .select(Some(current), &peers)
            .filter(|it| *it != current)
        else {
            self.better = None;
            return;
        };
        let n_rounds = match self.better {
            Some((same, n_rounds)) if same == better && seeds.is_some() => n_rounds + 1,
            _ => 1,
        };
        self.better = Some((better, n_rounds));
        if n_rounds >= STABLE_ROUNDS || was_guess || !is_own_address(current) {
            tracing::info!(from = %current, to = %better, "this member advertises another address");
            shared.address.send_modify(|address| address.set_ip(better));
        }
    }
}

/// Returns our advert after a move to `address`. Session profiles can name a server by its addresses.
pub(super) fn moved_advert(first: &Advert, address: IpAddr) -> Advert {
    let mut advert = first.clone();
    let addresses = &mut advert.names.addresses;
    let n_at_first = addresses.len();
    // Both tests go by routes, so a secondary IPv4 address stays only if it is the source of one.
    let own = all_addresses();
    addresses.retain(|old| *old != address && (own.contains(old) || is_own_address(*old)));
    addresses.insert(0, address);
    addresses.truncate(n_at_first);
    advert
}

/// Each change restarts the gossip, so a route that flaps must not cause one.
const STABLE_ROUNDS: u32 = 3;
const MAX_MEMBERS: usize = 32;
