//! Where logins would go, also without some servers.

use std::collections::BTreeMap;

use proto::operator::{SimulateRequest, SimulateResponse, SimulatedServer};
use proto::{Counts, NodeId, NodeState, SessionProfileId, SessionState, Username};

use super::report::{UnknownServer, resolve_all};
use crate::farm::view::{FarmView, NodeView};
use crate::placement::{Placement, PlacementKey, Server};
use crate::profiles::{SessionProfile, SessionProfiles};

/// Places the logins one after the other. They ask for the profiles of the sessions that are lost, in turn.
pub(super) fn simulate(
    view: &FarmView,
    profiles: &SessionProfiles,
    request: &SimulateRequest,
    key: PlacementKey,
) -> Result<SimulateResponse, UnknownServer> {
    let without = resolve_all(view, &request.without)?;
    let (lost, remaining): (Vec<&NodeView>, Vec<_>) = view
        .nodes()
        .map(|node| &**node)
        .filter(|node| node.reachability.is_live())
        .partition(|node| without.contains(&&node.node));
    // A faulty agent can report any numbers.
    let sum = |count: fn(&Counts) -> u32| {
        lost.iter()
            .map(|node| count(&node.state.counts))
            .fold(0, u32::saturating_add)
    };
    let lost_running = sum(|counts| counts.active);
    let has = |profile: &SessionProfile, server: &NodeView| {
        view.servers_of(profile).position(&server.node).is_some()
    };
    let has_others = |profile: &SessionProfile| !view.unknown_hosts(profile).is_empty();

    let mut wanted = wanted_profiles(&lost, profiles).into_iter().cycle();
    let mut servers: Vec<Simulated<'_>> = remaining.iter().copied().map(Simulated::new).collect();
    // The indices of each profile's servers.
    let mut of_profiles = BTreeMap::<Option<&SessionProfileId>, Vec<usize>>::new();
    let mut refused = 0;
    // Without a number, the users of the lost servers log in again.
    let n_logins = request.logins.unwrap_or(lost_running);
    for number in 0..n_logins.min(MAX_LOGINS) {
        let profile = wanted.next().flatten();
        let candidates = of_profiles
            .entry(profile.map(|profile| &profile.id))
            .or_insert_with(|| {
                let all = remaining.iter().enumerate();
                let in_profile =
                    all.filter(|(_, server)| profile.is_none_or(|profile| has(profile, server)));
                in_profile.map(|(idx, _)| idx).collect()
            });
        candidates.retain(|idx| servers.get(*idx).is_some_and(Simulated::has_room));
        let selected = place(number, candidates, &servers, view, key);
        match selected.and_then(|idx| servers.get_mut(idx)) {
            Some(server) => server.add_login(),
            // Hosts without an agent have no known limit.
            None if profile.is_some_and(has_others) => {}
            None => refused += 1,
        }
    }
    let is_lost = |profile: &&SessionProfile| {
        lost.iter().any(|server| has(profile, server))
            && !remaining.iter().any(|server| has(profile, server))
            && !has_others(profile)
    };
    Ok(SimulateResponse {
        servers: servers
            .into_iter()
            .map(|server| SimulatedServer {
                node: server.node.to_string(),
                running: server.state.counts.active,
                logins: server.n_logins,
            })
            .collect(),
        lost_running,
        lost_suspended: sum(|counts| counts.suspended),
        refused,
        lost_profiles: profiles
            .iter()
            .filter(is_lost)
            .map(|profile| profile.id.to_string())
            .collect(),
    })
}

/// Returns the profile of each running session on these servers. None if it is unknown.
fn wanted_profiles<'a>(
    lost: &[&NodeView],
    profiles: &'a SessionProfiles,
) -> Vec<Option<&'a SessionProfile>> {
    let sessions = lost.iter().flat_map(|server| server.occupancy.sessions());
    let mut running =
        Vec::from_iter(sessions.filter(|session| session.state == SessionState::Running));
    running.sort_by_key(|session| &session.id);
    let profile = |id: &SessionProfileId| profiles.get(id.as_str());
    running
        .iter()
        .map(|session| session.profile.as_ref().and_then(profile))
        .collect()
}

/// Returns the index of the server that a login gets.
fn place(
    number: u32,
    candidates: &[usize],
    servers: &[Simulated<'_>],
    view: &FarmView,
    key: PlacementKey,
) -> Option<usize> {
    let user = Username::parse(&format!("login{number}")).ok()?;
    let server_at = |position: usize| {
        let server = servers.get(*candidates.get(position)?)?;
        Some(Server {
            node: server.node,
            state: &server.state,
            placed: Some(server.n_logins),
            // A server that was too slow once is avoided for seconds only.
            suspect: false,
        })
    };
    let ask = Placement::begin(&user, candidates.len(), server_at, view.averages(), key).step()?;
    candidates.get(ask.server_idx).copied()
}

/// A server with the logins that it has got.
struct Simulated<'a> {
    node: &'a NodeId,
    state: NodeState,
    /// Before the first of them.
    free_places: Option<usize>,
    n_logins: u32,
}

impl<'a> Simulated<'a> {
    fn new(server: &'a NodeView) -> Self {
        Self {
            node: &server.node,
            state: server.state.clone(),
            free_places: server.free_places(),
            n_logins: 0,
        }
    }

    fn has_room(&self) -> bool {
        self.free_places
            .is_none_or(|n_free| n_free > self.n_logins as usize)
    }

    fn add_login(&mut self) {
        let reserved = &mut self.state.counts.reserved;
        *reserved = reserved.saturating_add(1);
        self.n_logins += 1;
    }
}

/// Takes less than 50 ms.
const MAX_LOGINS: u32 = 1000;

#[cfg(test)]
mod tests {
    use gossip::Members;
    use proto::operator::SimulateRequest;
    use tokio::time::Instant;

    use super::{SessionProfiles, simulate};
    use crate::farm::view::testing::{member, session, state, view_after, view_of};
    use crate::placement::PlacementKey;

    #[test]
    fn logins_of_a_missing_server_go_to_the_others() {
        let members = ["s1", "s2", "s3"].map(|name| member(name, true));
        let sessions = (50..70).map(|id| session("alice", &format!("alice-{id}")));
        let all = vec![("s1", vec![]), ("s2", vec![]), ("s3", sessions.collect())];
        let view = view_after(&[Members::from_iter(members)], all, Instant::now());
        let request = SimulateRequest {
            without: vec!["s3".to_owned()],
            logins: None,
        };
        let key = PlacementKey::new([7; 16]);
        let answer = simulate(&view, &SessionProfiles::default(), &request, key).unwrap();
        assert_eq!((answer.lost_running, answer.refused), (20, 0));
        let logins: Vec<u32> = answer.servers.iter().map(|server| server.logins).collect();
        assert_eq!(logins, [10, 10]);
        let unknown = SimulateRequest {
            without: vec!["s9".to_owned()],
            logins: None,
        };
        simulate(&view, &SessionProfiles::default(), &unknown, key).unwrap_err();
    }

    #[test]
    fn absurd_numbers_of_sessions_are_summed() {
        let names = ["s1", "s2"];
        let members = Members::from_iter(names.map(|name| member(name, true)));
        let reports = names.map(|name| (name, state(1, 1, u32::MAX), vec![]));
        let view = view_of(&[members], reports.into(), Instant::now());
        let request = SimulateRequest {
            without: vec!["s1".to_owned(), "s2".to_owned()],
            logins: Some(1),
        };
        let answer = simulate(
            &view,
            &SessionProfiles::default(),
            &request,
            PlacementKey::new([7; 16]),
        )
        .unwrap();
        assert_eq!((answer.lost_running, answer.refused), (u32::MAX, 1));
    }
}
