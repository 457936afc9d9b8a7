//! Where logins would go, also without some servers.

use proto::operator::{SimulateRequest, SimulateResponse, SimulatedServer};
use proto::{Counts, NodeId, NodeState, Username};

use super::report::{UnknownServer, resolve_all};
use crate::farm::view::FarmView;
use crate::placement::{Placement, PlacementKey, Server};

/// Places the logins one after the other, as if each server could serve all profiles.
pub(super) fn simulate(
    view: &FarmView,
    request: &SimulateRequest,
    key: PlacementKey,
) -> Result<SimulateResponse, UnknownServer> {
    let without = resolve_all(view, &request.without)?;
    let (lost, remaining): (Vec<_>, Vec<_>) = view
        .nodes()
        .filter(|node| node.reachability.is_live())
        .partition(|node| without.contains(&&node.node));
    // A faulty agent can report any numbers.
    let sum = |count: fn(&Counts) -> u32| {
        lost.iter()
            .map(|node| count(&node.state.counts))
            .fold(0, u32::saturating_add)
    };
    let lost_running = sum(|counts| counts.active);

    let mut servers: Vec<Simulated<'_>> = remaining
        .iter()
        .map(|node| Simulated {
            node: &node.node,
            state: node.state.clone(),
            n_logins: 0,
        })
        .collect();
    let mut refused = 0;
    // Without a number, the users of the lost servers log in again.
    let n_logins = request.logins.unwrap_or(lost_running);
    for number in 0..n_logins.min(MAX_LOGINS) {
        // Can't fail.
        let Ok(user) = Username::parse(&format!("login{number}")) else {
            break;
        };
        let server_at = |idx: usize| {
            servers.get(idx).map(|server| Server {
                node: server.node,
                state: &server.state,
                placed: Some(server.n_logins),
                // A server that was too slow once is avoided for seconds only.
                suspect: false,
            })
        };
        let selected = Placement::begin(&user, servers.len(), server_at, view.averages(), key)
            .step()
            .and_then(|ask| servers.get_mut(ask.server_idx));
        match selected {
            Some(server) => {
                let reserved = &mut server.state.counts.reserved;
                *reserved = reserved.saturating_add(1);
                server.n_logins += 1;
            }
            None => refused += 1,
        }
    }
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
    })
}

/// A server with the logins that it has got.
struct Simulated<'a> {
    node: &'a NodeId,
    state: NodeState,
    n_logins: u32,
}

/// Takes less than 50 ms.
const MAX_LOGINS: u32 = 1000;

#[cfg(test)]
mod tests {
    use gossip::Members;
    use proto::operator::SimulateRequest;
    use tokio::time::Instant;

    use super::simulate;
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
        let answer = simulate(&view, &request, key).unwrap();
        assert_eq!((answer.lost_running, answer.refused), (20, 0));
        let logins: Vec<u32> = answer.servers.iter().map(|server| server.logins).collect();
        assert_eq!(logins, [10, 10]);
        let unknown = SimulateRequest {
            without: vec!["s9".to_owned()],
            logins: None,
        };
        simulate(&view, &unknown, key).unwrap_err();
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
        let answer = simulate(&view, &request, PlacementKey::new([7; 16])).unwrap();
        assert_eq!((answer.lost_running, answer.refused), (u32::MAX, 1));
    }
}
