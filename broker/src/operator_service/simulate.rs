//! Where logins would go, also without some servers.

use std::collections::{BTreeMap, HashMap};

use proto::operator::{SimulateRequest, SimulateResponse, SimulatedServer};
use proto::{Counts, NodeId, NodeState, SessionProfileId, SessionState, Username};

use super::report::{UnknownServer, resolve_all};
use crate::farm::view::{FarmView, NodeView};
use crate::placement::{NewSession, Placement, PlacementKey, Preferred, Score, Server, Shortage};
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
    let indices = HashMap::from_iter(remaining.iter().zip(0..).map(|(it, idx)| (&it.node, idx)));
    let mut of_profiles = BTreeMap::<Option<&SessionProfileId>, Candidates<'_>>::new();
    let mut refused = 0;
    let mut without_room = 0;
    // Without a number, the users of the lost servers log in again.
    let n_logins = request.logins.unwrap_or(lost_running);
    for number in 0..n_logins.min(MAX_LOGINS) {
        let profile = wanted.next().flatten();
        let id = profile.map(|profile| &profile.id);
        let candidates = of_profiles
            .entry(id)
            .or_insert_with(|| Candidates::new(profile, view, &indices));
        let selected = candidates.place(number, &servers, view, key);
        match selected.and_then(|idx| servers.get_mut(idx)) {
            Some(server) => {
                let score = Score::from_state(&server.state, id, view.estimates());
                without_room += u32::from(score.shortage != Shortage::None);
                server.add_login(id);
            }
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
        without_room,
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

/// The servers of one profile.
struct Candidates<'a> {
    profile: Option<&'a SessionProfileId>,
    /// The index of each among the simulated servers; None if it is lost or down.
    indices: Vec<Option<usize>>,
    /// The clients are unknown, so entries for networks are left out.
    preferred: Vec<Preferred<'a, 'a>>,
}

impl<'a> Candidates<'a> {
    /// Logins without a known profile can use all servers.
    fn new(
        profile: Option<&'a SessionProfile>,
        view: &'a FarmView,
        indices: &HashMap<&NodeId, usize>,
    ) -> Self {
        let Some(profile) = profile else {
            return Self {
                profile: None,
                indices: (0..indices.len()).map(Some).collect(),
                preferred: Vec::new(),
            };
        };
        let servers = view.servers_of(profile);
        let index = |position| indices.get(&servers.at(position)?.1.node).copied();
        let for_all = servers.preferences().filter(|(it, _)| it.applies_to_all());
        let owned = |(_, Preferred { name, servers })| Preferred {
            name,
            servers: servers.into_owned().into(),
        };
        Self {
            profile: Some(&profile.id),
            indices: (0..servers.count()).map(index).collect(),
            preferred: for_all.map(owned).collect(),
        }
    }

    /// Returns the index of the server that a login gets.
    fn place(
        &self,
        number: u32,
        servers: &[Simulated<'_>],
        view: &FarmView,
        key: PlacementKey,
    ) -> Option<usize> {
        let index = |position: usize| *self.indices.get(position)?;
        let server_at = |position| {
            let server = servers.get(index(position)?).filter(|it| it.has_place())?;
            Some(Server {
                node: server.node,
                state: &server.state,
                placed: Some(server.n_logins),
                // A server that was too slow once is avoided for seconds only.
                suspect: false,
            })
        };
        let session = NewSession {
            user: &Username::parse(&format!("login{number}")).ok()?,
            profile: self.profile,
            preferred: &self.preferred,
        };
        let context = view.placement_context(key);
        let ask = Placement::begin(session, self.indices.len(), server_at, context).step()?;
        index(ask.server_idx)
    }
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

    fn has_place(&self) -> bool {
        self.free_places
            .is_none_or(|n_free| n_free > self.n_logins as usize)
    }

    fn add_login(&mut self, profile: Option<&SessionProfileId>) {
        self.state.add_reservation(profile);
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
