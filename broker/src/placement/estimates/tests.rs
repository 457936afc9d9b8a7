use std::ops::Range;

use proto::{MeasuredUser, NodeState, ProfileDemand, Resources, Stage};

use super::{Estimate, Estimates};
use crate::placement::testing::{gb, profile, sized, with_demand};

/// Returns a server that has measured these users of the profile, each with this need.
fn row(tags: Range<u8>, need: Resources) -> ProfileDemand {
    ProfileDemand {
        profile: Some(profile("cad")),
        measured_users: tags.len().try_into().unwrap(),
        typical: need,
        largest: need,
        users: Vec::from_iter(tags.map(|tag| MeasuredUser { tag, need })),
        ..ProfileDemand::default()
    }
}

fn server(row: ProfileDemand) -> NodeState {
    with_demand(sized(16, 0.0), [row])
}

fn measured(tags: Range<u8>, memory_gb: f64) -> NodeState {
    server(row(tags, gb(memory_gb)))
}

fn estimate(states: &[NodeState]) -> Estimate {
    Estimates::from_states(&Vec::from_iter(states)).get(Some(&profile("cad")))
}

#[test]
fn largest_session_is_the_guess_until_five_users_were_measured() {
    let few = [measured(0..0, 16.0), measured(0..4, 4.0)];
    assert_eq!(estimate(&few), Estimate::Guess(gb(16.0)));
    let enough = [measured(4..5, 9.0), measured(0..4, 4.0)];
    assert_eq!(estimate(&enough), Estimate::Measured(gb(5.0)));
}

#[test]
fn person_counts_once_on_however_many_servers() {
    let teacher = vec![measured(0..1, 0.3); 9];
    assert!(matches!(estimate(&teacher), Estimate::Guess(_)));
    let mut states = vec![measured(0..1, 37.0); 4];
    states.extend([measured(1..5, 1.0), measured(5..9, 1.0)]);
    assert_eq!(estimate(&states), Estimate::Measured(gb(5.0)));
}

#[test]
fn users_of_the_previous_release_are_never_counted_too_high() {
    let previous = |n| {
        server(ProfileDemand {
            users: Vec::new(),
            ..row(0..n, gb(2.0))
        })
    };
    assert!(matches!(
        estimate(&[previous(4), previous(4), measured(0..4, 2.0)]),
        Estimate::Guess(_)
    ));
    assert_eq!(
        estimate(&[previous(5), measured(0..1, 8.0)]),
        Estimate::Measured(gb(3.0))
    );
}

#[test]
fn unknown_cpu_demand_is_not_zero() {
    let with = |tags, cores| server(row(tags, Resources::from_gb_and_cores(2.0, cores)));
    assert_eq!(estimate(&[with(0..9, 0.0)]).need().millicores, 200);
    assert_eq!(
        estimate(&[with(0..9, 0.0), with(9..10, 0.7)])
            .need()
            .millicores,
        700
    );
}

#[test]
fn one_server_cannot_move_a_measured_need_far() {
    for claimed_gb in [0.001, 4e6] {
        let stages = vec![
            Stage {
                measured_sessions: u32::MAX,
                typical_mb: u32::MAX,
                ..Stage::default()
            };
            9
        ];
        let liar = server(ProfileDemand {
            stages,
            ..row(6..70, gb(claimed_gb))
        });
        let estimates =
            Estimates::from_states(&[&measured(0..3, 4.0), &measured(3..6, 4.0), &liar]);
        let outlook = estimates.likely(Some(&profile("cad")));
        assert!(
            (2000..=8000).contains(&outlook.need.memory_mb),
            "{outlook:?}"
        );
        assert!(outlook.growth_mb.iter().sum::<u32>() <= outlook.need.memory_mb);
    }
}

#[test]
fn server_cannot_escape_the_bound_by_claiming_no_mean() {
    let liar = server(ProfileDemand {
        typical: Resources::default(),
        ..row(6..70, gb(4e6))
    });
    let need = estimate(&[measured(0..3, 4.0), measured(3..6, 4.0), liar]).need();
    assert_eq!(need.memory_mb, 8000);
}

#[test]
fn order_of_the_servers_does_not_matter() {
    let mut states = [(7, 1.3), (2, 9.1), (30, 2.2), (7, 0.7)].map(|(n, gb)| measured(0..n, gb));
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
