//! What a session of each profile needs, and how many more fit on its servers.

use std::cmp::Reverse;
use std::collections::HashMap;

use proto::operator::ProfileCapacity;
use tokio::time::Instant;

use crate::farm::view::{FarmView, NodeView};
use crate::placement::{Estimate, Room};
use crate::profiles::{SessionProfile, SessionProfiles};

/// Returns the profiles that have servers with agents, those with the most sessions first.
pub(crate) fn of_profiles(view: &FarmView, profiles: &SessionProfiles) -> Vec<ProfileCapacity> {
    let mut n_sessions = HashMap::<_, u32>::new();
    for server in view.nodes().filter(|it| it.reachability.is_live()) {
        for (profile, n) in server.occupancy.reported_profiles() {
            let sum = n_sessions.entry(profile).or_default();
            *sum = sum.saturating_add(*n);
        }
    }
    let sessions = |profile: &SessionProfile| n_sessions.get(&profile.id).copied().unwrap_or(0);
    let mut profiles = Vec::from_iter(profiles.iter().filter(|profile| !profile.is_shadow()));
    profiles.sort_by_key(|profile| Reverse(sessions(profile)));

    // Many profiles inherit their servers, and have no sessions.
    let mut known_room = HashMap::new();
    let with_servers = profiles.into_iter().take(MAX_PROFILES);
    let with_servers = with_servers.filter(|profile| view.servers_of(profile).count() > 0);
    let capacity = |profile: &SessionProfile| {
        let estimate = view.estimates().get(Some(&profile.id));
        let need = estimate.need();
        let on_servers = known_room.entry((profile.hosts.as_ptr(), need));
        let on_servers = *on_servers.or_insert_with(|| room_on_servers(view, profile));
        let below_limit = profile
            .max_sessions
            .map(|max| max.saturating_sub(view.n_sessions_of(&profile.id, Instant::now())));
        ProfileCapacity {
            profile: profile.id.to_string(),
            sessions: sessions(profile),
            memory_mb: need.memory_mb,
            millicores: need.millicores,
            is_measured: matches!(estimate, Estimate::Measured(_)),
            room: on_servers.min(below_limit.unwrap_or(u32::MAX)),
        }
    };
    with_servers.map(capacity).collect()
}

fn room_on_servers(view: &FarmView, profile: &SessionProfile) -> u32 {
    let room = |server: &NodeView| {
        let room = Room::from_state(&server.state, Some(&profile.id), view.estimates())?;
        let below_limit = server.free_places().and_then(|n| n.try_into().ok());
        Some(room.sessions().min(below_limit.unwrap_or(u32::MAX)))
    };
    let servers = view.servers_of(profile);
    servers
        .ready()
        .filter_map(room)
        .fold(0, u32::saturating_add)
}

/// Each can have thousands of servers, and the operator page asks every few seconds.
const MAX_PROFILES: usize = 200;
