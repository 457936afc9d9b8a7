//! Protection against servers that report a wrong capacity or load, and would get all new sessions.
//!
//! Operators limit the capacity that is believed. And while others have room to spare, no server gets more
//! than twice its share of the new sessions. It also gets at most half of them all, or one and a half times
//! its share if that is more. A server's share is its part of all cores or of all memory, whichever is more. Sessions are
//! counted by the placements of this replica, which no server can forge.

use proto::Load;

use super::forecast::memory_capacity_gb;
use super::server::Server;

/// The largest capacity that a server can have. Reports above it are reduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CapacityBounds {
    pub cores: u32,
    /// In 10^6 bytes.
    pub memory_mb: u64,
}

impl CapacityBounds {
    /// Returns the load with a capacity within the bounds.
    pub fn apply(&self, load: Load) -> Load {
        Load {
            cores: load.cores.min(self.cores),
            mhz: load.mhz.min(MAX_MHZ),
            memory_total_mb: load.memory_total_mb.min(self.memory_mb),
            ..load
        }
    }
}

impl Default for CapacityBounds {
    /// More than any server for desktops has.
    fn default() -> Self {
        Self {
            cores: 512,
            memory_mb: 8_000_000,
        }
    }
}

/// Sums over the servers that could take a session, to compare one with the others.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Neighbours {
    n_servers: u32,
    /// The sessions that this replica placed on them within the last minute.
    n_placed: f64,
    cores: f64,
    memory: f64,
}

impl Neighbours {
    pub(super) fn new<'s>(servers: impl Iterator<Item = Server<'s>>) -> Self {
        let mut sums = Self::default();
        for server in servers {
            if let Some(placed) = server.placed {
                sums.n_servers += 1;
                sums.n_placed += f64::from(placed);
                sums.cores += server.capacity();
                sums.memory += memory(&server);
            }
        }
        sums
    }

    /// Returns whether a server, which is included in the sums, has its share of new sessions.
    pub(super) fn is_exceeded_by(&self, server: &Server<'_>) -> bool {
        let Some(placed) = server.placed else {
            return false;
        };
        if self.n_servers < 2 {
            return false;
        }
        let share = (server.capacity() / self.cores).max(memory(server) / self.memory);
        let most = (MAX_SHARES * share).min(MAX_OF_ALL).max(MIN_SHARES * share);
        f64::from(placed) >= (most * self.n_placed).max(FREE_PLACEMENTS)
    }
}

fn memory(server: &Server<'_>) -> f64 {
    server.state.load.as_ref().map_or(1.0, memory_capacity_gb)
}

/// Faster than any processor.
const MAX_MHZ: u32 = 8_000;

/// New sessions of one server per minute, relative to its share. A server that returns without sessions gets that
/// many, until it has as many as the others.
const MAX_SHARES: f64 = 2.0;

/// The same, relative to the new sessions of all servers.
const MAX_OF_ALL: f64 = 0.5;

/// A server may get this many even if they are more than [`MAX_OF_ALL`], so that an empty one of two can catch up.
const MIN_SHARES: f64 = 1.5;

/// New sessions per minute that each server may get: small numbers vary.
const FREE_PLACEMENTS: f64 = 5.0;

#[cfg(test)]
mod tests {
    use proto::{Load, ProfileDemand};

    use super::{CapacityBounds, MAX_MHZ};
    use crate::placement::testing::{
        Member, begin, context, gb, profile, servers, sized, user, with_demand,
    };
    use crate::placement::{Estimates, NewSession, Placement};

    /// Places users within a minute, and returns how many the first server gets. The others have
    /// 16 cores, half of them in use.
    fn placed_on_first(first: Load, n_others: usize, n_users: usize) -> u32 {
        let mut state = sized(16, 8.0);
        state.load = Some(first);
        let mut members = vec![Member::new("s0", state)];
        members.extend((1..=n_others).map(|n| Member::new(&format!("s{n}"), sized(16, 8.0))));
        for n in 0..n_users {
            let servers = servers(&members);
            let asked = begin(&user(&format!("u{n}")), &servers).step();
            members[asked.unwrap().server_idx].placed += 1;
        }
        members[0].placed
    }

    #[test]
    fn server_that_reports_a_wrong_load_gets_at_most_two_shares_and_half_of_all() {
        let idle = sized(16, 0.0).load.unwrap();
        for (n_others, n_users, expected) in [
            (1, 30, 23),
            (2, 6, 5),
            (2, 30, 15),
            (3, 200, 100),
            (31, 600, 38),
        ] {
            let n = placed_on_first(idle, n_others, n_users);
            assert!(n <= expected, "{n} of {n_users} with {n_others} neighbours");
        }
    }

    #[test]
    fn server_that_had_its_share_helps_overloaded_neighbours() {
        let mut members = vec![Member::new("s0", sized(16, 0.0))];
        members.extend(["s1", "s2"].map(|name| Member::new(name, sized(16, 8.0))));
        members[0].placed = 30;
        let first = |members: &[Member]| {
            let servers = servers(members);
            begin(&user("alice"), &servers).step().unwrap().server_idx
        };
        assert_ne!(first(&members), 0);
        for member in &mut members[1..] {
            member.state.load.as_mut().unwrap().pressure_cpu = Some(0.9);
        }
        assert_eq!(first(&members), 0);
    }

    /// Returns a server of 32 cores and two of 8, which have these reports for the profile cad. The large one has had all
    /// of the last twenty sessions.
    fn one_large(of_large: ProfileDemand, of_small: &ProfileDemand) -> Vec<Member> {
        let member = |name, cores, placed, row| {
            let row = ProfileDemand {
                profile: Some(profile("cad")),
                ..row
            };
            Member {
                placed,
                ..Member::new(name, with_demand(sized(cores, 0.0), [row]))
            }
        };
        vec![
            member("large", 32, 20, of_large),
            member("s1", 8, 0, of_small.clone()),
            member("s2", 8, 0, of_small.clone()),
        ]
    }

    fn gets_large(members: &[Member]) -> bool {
        let servers = servers(members);
        let estimates = Estimates::from_states(&Vec::from_iter(servers.iter().map(|it| it.state)));
        let session = NewSession {
            user: &user("alice"),
            profile: Some(&profile("cad")),
            preferred: &[],
        };
        let context = context(&estimates);
        let mut placement = Placement::begin(session, 3, |idx| servers.get(idx).copied(), context);
        placement.step().unwrap().server_idx == 0
    }

    fn measured(measured_users: u32, memory_gb: f64, young: u32) -> ProfileDemand {
        ProfileDemand {
            young,
            measured_users,
            typical: gb(memory_gb),
            largest: gb(memory_gb),
            ..ProfileDemand::default()
        }
    }

    #[test]
    fn cap_yields_when_the_others_are_about_to_lack_room_for_their_young_sessions() {
        // They have 32 GB. A session counts with 4 GB more than measured, or with 8 GB more than guessed.
        for (of_small, expected) in [
            (measured(5, 1.0, 5), false),
            (measured(5, 1.0, 6), true),
            (measured(0, 0.0, 2), false),
            (measured(0, 0.0, 3), true),
        ] {
            let members = one_large(ProfileDemand::default(), &of_small);
            let found = gets_large(&members);
            assert_eq!(found, expected, "{of_small:?}");
        }
    }

    #[test]
    fn server_cannot_lift_its_cap_by_claiming_that_sessions_are_large() {
        for claim in [measured(0, 300.0, 0), measured(64, 300.0, 0)] {
            let members = one_large(claim, &measured(0, 0.0, 1));
            assert!(!gets_large(&members));
        }
    }

    #[test]
    fn large_server_has_a_share_by_its_size() {
        let mut members = one_large(ProfileDemand::default(), &ProfileDemand::default());
        assert!(!gets_large(&members));
        members[1].placed = 5;
        members[2].placed = 5;
        assert!(gets_large(&members));
    }

    #[test]
    fn capacity_is_bounded() {
        let bounds = CapacityBounds {
            cores: 64,
            memory_mb: 256_000,
        };
        let real = sized(16, 1.0).load.unwrap();
        assert_eq!(bounds.apply(real), real);
        let reported = Load {
            cores: u32::MAX,
            mhz: u32::MAX,
            memory_total_mb: u64::MAX,
            ..real
        };
        let bounded = Load {
            cores: 64,
            mhz: MAX_MHZ,
            memory_total_mb: 256_000,
            ..real
        };
        assert_eq!(bounds.apply(reported), bounded);
    }
}
