//! The servers that one login looks at: a sample of each list that the profile prefers, and a sample of the others.

use std::borrow::Cow;

use proto::{NodeId, NodeState};

use super::candidates::{Near, Rendezvous, SAMPLE_SIZE};
use super::server::Server;

/// Servers that get a session before the others, while they have room.
#[derive(Clone, Debug)]
pub struct Preferred<'s, 'l> {
    /// The entry of `broker-prefer`.
    pub name: &'s str,
    /// Their indices among all servers.
    pub servers: Cow<'l, [usize]>,
}

/// The result of looking at the servers.
#[derive(Debug, Default)]
pub(super) struct Pools<'s> {
    /// The preferred servers with room, by their entries, in the order of preference.
    pub(super) preferred: Vec<(&'s str, Vec<Near<'s>>)>,
    /// The first entry, if none of its servers has room or takes sessions.
    pub(super) exhausted: Option<&'s str>,
    /// All others that take sessions.
    pub(super) others: Vec<Near<'s>>,
    /// Those that don't, and why.
    pub(super) excluded: Vec<(&'s NodeId, &'static str)>,
    /// Whether a usable server has reported its load, so that those without load are excluded.
    pub(super) needs_load: bool,
}

impl<'s> Pools<'s> {
    /// `server_at` is called only for samples, so that a login takes the same time in a farm of any size. Only among preferred
    /// servers does the search go on until it has found one for which `has_room` holds.
    pub(super) fn sample(
        rendezvous: &Rendezvous,
        n_servers: usize,
        server_at: impl Fn(usize) -> Option<Server<'s>>,
        preferred: &[Preferred<'s, '_>],
        has_room: impl Fn(&NodeState) -> bool,
    ) -> Self {
        let mut pools = Self::default();
        let mut seen = Vec::new();
        // A server belongs to the first entry that names it.
        let mut is_preferred = vec![false; if preferred.is_empty() { 0 } else { n_servers }];
        let is_free = |is_preferred: &[bool], idx: usize| is_preferred.get(idx) != Some(&true);
        for (position, Preferred { name, servers }) in preferred.iter().enumerate() {
            if pools.preferred.len() == MAX_PREFERRED_POOLS {
                break;
            }
            let mut with_room = Vec::new();
            let order = rendezvous.sample(servers.len());
            let indices = order.filter_map(|position| servers.get(position).copied());
            let found = indices
                .filter(|idx| is_free(&is_preferred, *idx))
                .filter_map(|idx| Some((idx, server_at(idx)?)));
            for (n_seen, (idx, server)) in found.enumerate() {
                if n_seen >= SAMPLE_SIZE && !with_room.is_empty() {
                    break;
                }
                if server.exclusion_with_load().is_none() && has_room(server.state) {
                    with_room.push(rendezvous.near(idx, server));
                } else if seen.len() < SAMPLE_SIZE {
                    // It has its sessions because it is preferred, so they count for no share among the others.
                    let placed = None;
                    let near = rendezvous.near(idx, Server { placed, ..server });
                    seen.push(near.beyond_others());
                }
            }
            for idx in servers.iter() {
                if let Some(mark) = is_preferred.get_mut(*idx) {
                    *mark = true;
                }
            }
            if !with_room.is_empty() {
                pools.preferred.push((name, with_room));
            } else if position == 0 {
                pools.exhausted = Some(name);
            }
        }

        let mut n_with_load = 0;
        let indices = rendezvous.sample(n_servers);
        for idx in indices.filter(|idx| is_free(&is_preferred, *idx)) {
            let Some(server) = server_at(idx) else {
                continue;
            };
            seen.push(rendezvous.near(idx, server));
            n_with_load += usize::from(server.exclusion_with_load().is_none());
            if n_with_load == SAMPLE_SIZE {
                break;
            }
        }
        pools.add_others(seen);
        pools
    }

    fn add_others(&mut self, seen: Vec<Near<'s>>) {
        let has_load = |near: &Near<'_>| near.server.exclusion_with_load().is_none();
        self.needs_load = !self.preferred.is_empty() || seen.iter().any(has_load);
        for near in seen {
            let exclusion = if self.needs_load {
                near.server.exclusion_with_load()
            } else {
                near.server.exclusion()
            };
            match exclusion {
                Some(why) => self.excluded.push((near.server.node, why)),
                None => self.others.push(near),
            }
        }
        self.excluded.sort_unstable();
    }
}

/// A login gets to the second and third only if the servers before them fail. Later entries count as other servers.
const MAX_PREFERRED_POOLS: usize = 3;
