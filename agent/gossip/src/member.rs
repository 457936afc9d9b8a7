//! The members of the cluster, as immutable snapshots.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use pki::Role;
use proto::{Advert, Generation, NodeId};
use runtime::UnixTime;

/// A member of the cluster, as known through gossip.
// With `Eq`, comparing an `Arc` with itself is only a comparison of pointers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its host name.
    pub node: NodeId,
    /// Agent or broker.
    pub role: Role,
    /// A number that increases with each start of the member's gossip. If only the gossip was restarted, it
    /// is higher than the generation that an agent reports to replicas.
    pub generation: Generation,
    /// The claimed address. Trustworthy only after the certificate at that address was checked.
    pub address: SocketAddr,
    /// Whether the failure detector considers the member live.
    pub live: bool,
    /// When its certificate expires; None in tests.
    pub certificate_end: Option<UnixTime>,
    /// The data that the member publishes, without invalid values.
    pub advert: Advert,
}

/// All members at one moment, each as of its last start.
///
/// If several hosts use the name of a member, usually because a virtual machine was copied, only one
/// is included: the first one, while it is live.
///
/// Includes this node, which is always live. Dead members remain for a while.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    members: BTreeMap<(Role, NodeId), Arc<Member>>,
    /// The live hosts of each member whose name several use.
    duplicates: BTreeMap<(Role, NodeId), Vec<SocketAddr>>,
    /// The size of the largest list of members in a gossip message, in percent of the maximum.
    pub(crate) list_percent: usize,
}

impl Members {
    /// Returns all members, also dead ones, sorted by role and name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values()
    }

    /// Returns the member with this role and name, live or dead.
    pub fn get(&self, role: Role, node: &NodeId) -> Option<&Arc<Member>> {
        self.members.get(&(role, node.clone()))
    }

    /// Returns the live members with this role, sorted by name.
    pub fn live(&self, role: Role) -> impl Iterator<Item = &Arc<Member>> {
        self.iter()
            .filter(move |member| member.live && member.role == role)
    }

    /// Returns the number of members, including dead ones.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether there are no members. This is true only before the gossip has started.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members whose name several live hosts use, with the addresses of these hosts.
    pub(crate) fn duplicates(&self) -> impl Iterator<Item = (&(Role, NodeId), &[SocketAddr])> {
        self.duplicates
            .iter()
            .map(|(member, addresses)| (member, addresses.as_slice()))
    }

    /// Returns the addresses of the live hosts that use the name of a member, if there are several.
    pub fn hosts(&self, role: Role, node: &NodeId) -> &[SocketAddr] {
        self.duplicates
            .get(&(role, node.clone()))
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the size of the largest cell, in percent of what gossip supports. Each member and each
    /// restart within five minutes counts.
    pub fn list_percent(&self) -> usize {
        self.list_percent
    }

    /// Changes the address of a member, if it is known.
    pub(crate) fn set_address(&mut self, role: Role, node: &NodeId, address: SocketAddr) {
        if let Some(member) = self.members.get_mut(&(role, node.clone())) {
            Arc::make_mut(member).address = address;
        }
    }

    /// Selects one host for each member, and of its generations the highest one. Keeps at most
    /// [`MAX_MEMBERS`], live ones first. `seen` has all generations, `before` is the previous result.
    pub(crate) fn of_generations(seen: &[Arc<Member>], before: &Self) -> Self {
        let mut members = Self::default();
        let mut selected = Vec::new();
        for (name, hosts) in hosts_by_name(seen) {
            let shown = before.members.get(&name).map(|member| member.address.ip());
            if let Some(best) = hosts.iter().max_by_key(|host| host.rank(shown)) {
                selected.push((name.clone(), Arc::clone(best.last)));
            }
            let mut addresses: Vec<_> = hosts
                .iter()
                .filter(|host| host.live)
                .map(|host| host.last.address)
                .collect();
            if addresses.len() > 1 {
                addresses.sort_unstable();
                members.duplicates.insert(name, addresses);
            }
        }
        selected.sort_by_key(|(_, member)| !member.live);
        members.members = selected.into_iter().take(MAX_MEMBERS).collect();
        members
    }

    /// Merges the members of all cells of this member. Its own cell comes first and takes precedence,
    /// since it has the latest state of replicas. Two replicas of which neither is a seed of the other may
    /// see each other only in the cells of agents.
    pub(crate) fn of_cells(cells: impl IntoIterator<Item = Arc<Self>>) -> Arc<Self> {
        let mut cells = cells.into_iter();
        let mut all = cells.next().unwrap_or_default();
        for cell in cells {
            let all = Arc::make_mut(&mut all);
            all.list_percent = all.list_percent.max(cell.list_percent);
            for (name, member) in &cell.members {
                all.members
                    .entry(name.clone())
                    .or_insert_with(|| Arc::clone(member));
            }
            for (name, hosts) in &cell.duplicates {
                all.duplicates
                    .entry(name.clone())
                    .or_insert_with(|| hosts.clone());
            }
        }
        all
    }
}

/// A host that uses the name of a member.
struct Host<'a> {
    /// The highest generation.
    last: &'a Arc<Member>,
    /// Whether any generation is live. After a restart, the new one is not yet.
    live: bool,
}

impl Host<'_> {
    /// Returns the rank of this host. [`Members`] includes the host with the highest one. Live hosts rank
    /// above dead ones. Of the live hosts, the one at the address `shown` in the previous result comes
    /// first, then the one that started first. Of dead hosts, the one that started last.
    fn rank(&self, shown: Option<IpAddr>) -> impl Ord + use<> {
        let ip = self.last.address.ip();
        // Increases with time.
        let generation = self.last.generation.0;
        if self.live {
            (true, shown == Some(ip), u64::MAX - generation, ip)
        } else {
            (false, false, generation, ip)
        }
    }
}

/// Returns the hosts of each member. `seen` has all their generations.
fn hosts_by_name(seen: &[Arc<Member>]) -> BTreeMap<(Role, NodeId), Vec<Host<'_>>> {
    let mut all: BTreeMap<_, Vec<Host<'_>>> = BTreeMap::new();
    for member in seen {
        let hosts = all.entry((member.role, member.node.clone())).or_default();
        let ip = member.address.ip();
        match hosts.iter_mut().find(|host| host.last.address.ip() == ip) {
            Some(host) => {
                host.live = host.live || member.live;
                if host.last.generation < member.generation {
                    host.last = member;
                }
            }
            None => hosts.push(Host {
                last: member,
                live: member.live,
            }),
        }
    }
    all
}

/// Builds a snapshot from given members, for tests and simulations.
impl FromIterator<Arc<Member>> for Members {
    fn from_iter<I: IntoIterator<Item = Arc<Member>>>(members: I) -> Self {
        let members: Vec<_> = members.into_iter().collect();
        Self::of_generations(&members, &Self::default())
    }
}

/// Twice the largest cell that gossip supports. Limits the memory that a member can fill.
pub(crate) const MAX_MEMBERS: usize = 2000;

#[cfg(test)]
pub(crate) fn member(role: Role, node: &str, generation: u64, live: bool) -> Arc<Member> {
    Arc::new(Member {
        node: NodeId::parse(node).unwrap(),
        role,
        generation: Generation(generation),
        address: "10.0.0.1:7403".parse().unwrap(),
        live,
        certificate_end: None,
        advert: Advert::default(),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use pki::Role::{Agent, Broker};
    use proto::{Generation, NodeId};

    use super::{MAX_MEMBERS, Member, Members, member};

    fn of(seen: &[Arc<Member>]) -> Members {
        Members::of_generations(seen, &Members::default())
    }

    #[test]
    fn copy_of_a_server_does_not_replace_it() {
        let at = |generation, host, live| {
            let mut member = Member::clone(&member(Agent, "s1", generation, live));
            member.address = ([10, 0, 0, host], 7464).into();
            Arc::new(member)
        };
        let s1 = NodeId::parse("s1").unwrap();
        let host = |members: &Members| members.get(Agent, &s1).unwrap().address.to_string();
        let alone = of(&[at(5, 1, true)]);
        // The generation of the copy makes no difference.
        for generation in [4, 6] {
            let (ours, copy) = (at(5, 1, true), at(generation, 2, true));
            let seen = [copy.clone(), ours];
            let both = Members::of_generations(&seen, &alone);
            // Callers rely on this to skip rounds without changes.
            assert_eq!(Members::of_generations(&seen, &both), both);
            assert_eq!(host(&both), "10.0.0.1:7464");
            let named: Vec<_> = both.duplicates().map(|(_, hosts)| hosts.len()).collect();
            assert_eq!(named, [2]);
            // After a restart of the server, the new generation is not live at once.
            let restarted = [copy.clone(), at(5, 1, true), at(7, 1, false)];
            let restarted = Members::of_generations(&restarted, &both);
            assert_eq!(host(&restarted), "10.0.0.1:7464");
            // The copy is shown only while the server is dead.
            let gone = Members::of_generations(&[copy, at(7, 1, false)], &restarted);
            assert_eq!(host(&gone), "10.0.0.2:7464");
            assert_eq!(gone.duplicates().count(), 0);
            let back = [at(generation, 2, false), at(8, 1, true)];
            let back = Members::of_generations(&back, &gone);
            assert_eq!(host(&back), "10.0.0.1:7464");
        }
    }

    #[test]
    fn highest_generation_wins_in_any_order() {
        let s1 = NodeId::parse("s1").unwrap();
        for (old_live, new_live) in [(true, true), (true, false), (false, true), (false, false)] {
            let old = member(Agent, "s1", 1, old_live);
            let new = member(Agent, "s1", 2, new_live);
            let same_name = member(Broker, "s1", 9, true);
            for seen in [
                [old.clone(), new.clone(), same_name.clone()],
                [same_name, new, old],
            ] {
                let members = of(&seen);
                assert_eq!(members.len(), 2);
                let s1 = members.get(Agent, &s1).unwrap();
                assert_eq!((s1.generation, s1.live), (Generation(2), new_live));
                assert_eq!(members.live(Agent).count(), usize::from(new_live));
            }
        }
    }

    #[test]
    fn number_of_members_is_bounded_and_live_ones_are_kept() {
        let mut seen: Vec<_> = (0..MAX_MEMBERS + 10)
            .map(|n| member(Agent, &format!("a{n}"), 1, false))
            .collect();
        seen.push(member(Broker, "z", 1, true));
        let members = of(&seen);
        assert_eq!(members.len(), MAX_MEMBERS);
        assert_eq!(members.live(Broker).count(), 1);
    }
}
