use proto::{NodeState, ProfileDemand, Resources};

use super::{Estimate, Estimates};
use crate::placement::testing::{gb, profile, sized, with_demand};

/// Returns a server that has measured so many users of the profile, with this mean and this largest size.
fn measured(measured_users: u32, typical_gb: f64, largest_gb: f64) -> NodeState {
    let row = ProfileDemand {
        profile: Some(profile("cad")),
        measured_users,
        typical: gb(typical_gb),
        largest: gb(largest_gb),
        ..ProfileDemand::default()
    };
    with_demand(sized(16, 0.0), [row])
}

fn estimate(states: &[NodeState]) -> Estimate {
    Estimates::from_states(&Vec::from_iter(states)).get(Some(&profile("cad")))
}

#[test]
fn largest_session_is_the_guess_until_five_users_were_measured() {
    let few = [measured(0, 0.0, 16.0), measured(4, 4.0, 6.0)];
    assert_eq!(estimate(&few), Estimate::Guess(gb(16.0)));
    let enough = [measured(1, 9.0, 16.0), measured(4, 4.0, 6.0)];
    assert_eq!(estimate(&enough), Estimate::Measured(gb(5.0)));
}

#[test]
fn one_server_cannot_move_a_measured_need_far() {
    for claimed_gb in [0.0, 4e6] {
        let liar = measured(64, claimed_gb, claimed_gb);
        let states = [measured(3, 4.0, 5.0), measured(3, 4.0, 5.0), liar];
        let memory_gb = estimate(&states).need().memory_gb();
        assert!((2.0..=8.0).contains(&memory_gb), "{memory_gb}");
    }
}

#[test]
fn order_of_the_servers_does_not_matter() {
    let mut states = [(7, 1.3), (2, 9.1), (30, 2.2), (7, 0.7)].map(|(n, gb)| measured(n, gb, gb));
    let first = estimate(&states);
    states.reverse();
    assert_eq!(estimate(&states), first);
}

#[test]
fn unknown_profile_needs_as_much_as_an_average_grown_session() {
    assert_eq!(estimate(&[]), Estimate::Guess(gb(0.72)));
    let mut state = sized(16, 5.0);
    (state.counts.active, state.counts.suspended) = (10, 5);
    state.load.as_mut().unwrap().memory_used_mb = 2000 + 15 * 3000;
    let average = Estimate::Guess(Resources::from_gb_and_cores(3.0, 0.5));
    assert_eq!(estimate(&[state.clone()]), average);

    // A class has just logged in.
    let class = ProfileDemand {
        young: 20,
        young_use: Resources::from_gb_and_cores(10.0, 2.0),
        ..ProfileDemand::default()
    };
    state.counts.active += 20;
    let load = state.load.as_mut().unwrap();
    (load.memory_used_mb, load.predicted) = (load.memory_used_mb + 10_000, Some(7.0));
    assert_eq!(estimate(&[with_demand(state, [class])]), average);
}

#[test]
fn average_is_bounded() {
    for (n_sessions, predicted, expected) in [(1, 900.0, (8.0, 2.0)), (10_000, 0.0, (0.05, 0.02))] {
        let mut state = sized(16, predicted);
        state.counts.active = n_sessions;
        state.load.as_mut().unwrap().memory_used_mb = 60_000;
        let need = estimate(&[state]).need();
        assert_eq!((need.memory_gb(), need.cores()), expected);
    }
}
