//! When each member was last revoked or replaced, or has left. This also covers certificates that a CA does not list.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use rustls_pki_types::UnixTime;

use crate::name::{NodeName, Role};

/// When a CA has done something. All that a superseded CA does comes before its successor, whatever the time is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    pub(crate) generation: u64,
    /// Unix time.
    pub(crate) seconds: u64,
}

/// Makes the certificates of a member invalid that were issued up to `stamp`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Exclusion {
    pub(crate) stamp: Stamp,
    pub(crate) has_left: bool,
}

/// Whether brokers keep users from a revoked host. Up to version 0.5.0, a revocation has none, and they do so for a week.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ban {
    Lasting,
    Released,
}

/// A host that has left the farm as an X2Go server, or was replaced or revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedServer {
    pub node: NodeName,
    /// Unix time.
    pub time: u64,
    /// False for a revoked host, whose roles are unknown.
    pub was_server: bool,
}

/// The last exclusion of each member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Exclusions {
    /// Without a role, it applies to all roles of the host.
    last: BTreeMap<(NodeName, Option<Role>), Exclusion>,
    /// Each applies only to the exclusion of its whole host that has this stamp.
    bans: BTreeMap<NodeName, (Stamp, Ban)>,
    /// The newest of those that were dropped for lack of room.
    forgotten: Option<Stamp>,
}

impl Exclusions {
    pub(crate) fn add(&mut self, node: &NodeName, role: Option<Role>, exclusion: Exclusion) {
        let last = self.last.entry((node.clone(), role)).or_insert(exclusion);
        *last = exclusion.max(*last);
    }

    /// Does nothing unless the whole host is excluded.
    pub(crate) fn set_ban(&mut self, node: &NodeName, ban: Ban) {
        if let Some(last) = self.last.get(&(node.clone(), None)) {
            self.add_ban(node.clone(), (last.stamp, ban));
        }
    }

    fn add_ban(&mut self, node: NodeName, ban: (Stamp, Ban)) {
        let last = self.bans.entry(node).or_insert(ban);
        *last = ban.max(*last);
    }

    pub(crate) fn ban_of(&self, node: &NodeName) -> Option<Ban> {
        let (stamp, ban) = self.bans.get(node)?;
        (self.last.get(&(node.clone(), None))?.stamp == *stamp).then_some(*ban)
    }

    /// Returns when a host was last excluded in this role.
    pub(crate) fn of_member(&self, node: &NodeName, role: Role) -> Option<Stamp> {
        let applying = self
            .of_host(node)
            .filter(|(only, _)| only.is_none_or(|only| only == role));
        // The node of the CA service can also be the name of a host.
        applying
            .map(|(_, stamp)| stamp)
            .max()
            .filter(|_| role != Role::Ca)
    }

    pub(crate) fn of_host(&self, node: &NodeName) -> impl Iterator<Item = (Option<Role>, Stamp)> {
        let from_host = self.last.range((node.clone(), None)..);
        from_host
            .map_while(move |((name, role), last)| (name == node).then_some((*role, last.stamp)))
    }

    /// Returns the hosts that were excluded in all roles, and have not joined as X2Go servers since.
    pub(crate) fn of_whole_hosts(&self) -> impl Iterator<Item = (&NodeName, Stamp)> {
        let whole = self.last.iter().filter(|((_, role), _)| role.is_none());
        // A later join adds an exclusion for its role, which also a promoted CA knows.
        whole
            .map(|((node, _), last)| (node, last.stamp))
            .filter(|(node, stamp)| self.of_member(node, Role::Agent) == Some(*stamp))
    }

    /// Returns the brokers that have left, and the hosts that were excluded in all roles and have not joined in any since.
    pub(crate) fn removed_hosts(&self) -> impl Iterator<Item = &NodeName> {
        self.last.iter().filter_map(|((node, role), last)| {
            let is_removed = match role {
                None => self.of_host(node).all(|(_, stamp)| stamp <= last.stamp),
                Some(role) => *role == Role::Broker && last.has_left,
            };
            is_removed.then_some(node)
        })
    }

    /// Returns those that apply to the role agent alone.
    pub(crate) fn of_servers(&self) -> impl Iterator<Item = (&NodeName, Exclusion)> {
        let of_agents = self
            .last
            .iter()
            .filter(|((_, role), _)| *role == Some(Role::Agent));
        of_agents.map(|((node, _), last)| (node, *last))
    }

    /// Returns the hosts whose role agent has ended at some time, if they had one.
    pub(crate) fn removed_servers(&self) -> Vec<RemovedServer> {
        // A promoted CA excludes each name that joins, also a new one.
        let servers = self.of_servers();
        let servers = servers.filter(|(_, last)| last.has_left || last.stamp.generation == 0);
        let hosts = self.last.iter().filter(|((_, role), _)| role.is_none());
        let hosts = hosts.map(|((node, _), last)| (node, *last, false));
        let all = hosts.chain(servers.map(|(node, last)| (node, last, true)));
        all.map(|(node, last, was_server)| RemovedServer {
            node: node.clone(),
            time: last.stamp.seconds,
            was_server,
        })
        .collect()
    }

    /// Returns whether an exclusion from this time or later may be missing.
    pub(crate) fn has_forgotten(&self, stamp: Stamp) -> bool {
        Some(stamp) <= self.forgotten
    }

    /// Adds those of another list, and drops the oldest ones if there are too many.
    pub(super) fn merge(&mut self, other: &Self) {
        for ((node, role), exclusion) in &other.last {
            self.add(node, *role, *exclusion);
        }
        let mut stamps = Vec::from_iter(self.last.values().map(|last| last.stamp));
        stamps.sort_unstable();
        let dropped = stamps.into_iter().nth_back(MAX_EXCLUSIONS);
        self.last.retain(|_, last| Some(last.stamp) > dropped);
        for (node, ban) in &other.bans {
            self.add_ban(node.clone(), *ban);
        }
        self.bans
            .retain(|node, _| self.last.contains_key(&(node.clone(), None)));
        self.forgotten = self.forgotten.max(other.forgotten).max(dropped);
    }

    /// Adds one of [`Self::lines`]. Returns None for any other line.
    pub(super) fn add_line(&mut self, line: &str) -> Option<()> {
        match Vec::from_iter(line.split([' ', '/'])).as_slice() {
            [kind @ ("banned" | "released"), node, stamp] => {
                let ban = match *kind {
                    "banned" => Ban::Lasting,
                    _ => Ban::Released,
                };
                self.add_ban(NodeName::parse(node).ok()?, (Stamp::parse(stamp)?, ban));
            }
            ["forgotten", stamp] => self.forgotten = self.forgotten.max(Some(Stamp::parse(stamp)?)),
            [kind @ ("excluded" | "left"), role, node, stamp] => {
                let role = match *role {
                    "*" => None,
                    role => Some(Role::parse(role).ok()?),
                };
                let exclusion = Exclusion {
                    stamp: Stamp::parse(stamp)?,
                    has_left: *kind == "left",
                };
                self.add(&NodeName::parse(node).ok()?, role, exclusion);
            }
            _ => return None,
        }
        Some(())
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let of_members = self.last.iter().map(|((node, role), last)| {
            let kind = if last.has_left { "left" } else { "excluded" };
            format!(
                "{kind} {} {node} {}",
                role.map_or("*", Role::as_str),
                last.stamp
            )
        });
        // Earlier versions pass on an unknown line without a space. With a space, they refuse a promotion.
        let bans = self.bans.iter().map(|(node, (stamp, ban))| match ban {
            Ban::Lasting => format!("banned/{node}/{stamp}"),
            Ban::Released => format!("released/{node}/{stamp}"),
        });
        let forgotten = self.forgotten.map(|stamp| format!("forgotten {stamp}"));
        of_members.chain(bans).chain(forgotten)
    }
}

impl Stamp {
    pub(crate) fn time(self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(self.seconds))
    }

    fn parse(text: &str) -> Option<Self> {
        let (generation, seconds) = text.split_once('@')?;
        Some(Self {
            generation: generation.parse().ok()?,
            seconds: seconds.parse().ok()?,
        })
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.generation, self.seconds)
    }
}

/// Each takes about 60 bytes in the list of every member.
const MAX_EXCLUSIONS: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::{Exclusions, MAX_EXCLUSIONS, Stamp};

    #[test]
    fn full_list_tells_up_to_when_it_has_dropped_exclusions() {
        let mut all = Exclusions::default();
        for number in 1..=MAX_EXCLUSIONS + 2 {
            all.add_line(&format!("left agent s{number} 0@{number}"))
                .unwrap();
        }
        all.merge(&Exclusions::default());
        let mut read = Exclusions::default();
        all.lines()
            .try_for_each(|line| read.add_line(&line))
            .unwrap();
        assert_eq!(read.of_servers().count(), MAX_EXCLUSIONS);
        let has_forgotten = |seconds| {
            read.has_forgotten(Stamp {
                generation: 0,
                seconds,
            })
        };
        assert_eq!([2, 3].map(has_forgotten), [true, false]);
    }
}
