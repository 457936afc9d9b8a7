//! Tests of the score: tables and properties.

use proptest::prelude::{any, prop_assert, proptest};
use proto::{Counts, Load, NodeState, ProfileDemand, Resources, Stage};

use super::{Estimates, Score, Shortage};
use crate::placement::testing::{gb, profile, ready, sized, with_demand};

/// 16 reference cores, 64 GB of memory with 62 GB for sessions, half of it used.
const LOAD: Load = Load {
    cores: 16,
    mhz: 2400,
    memory_total_mb: 64_000,
    memory_used_mb: 33_000,
    predicted: Some(4.0),
    load1: 3.0,
    load5: 8.0,
    pressure_cpu: Some(0.0),
    pressure_memory: Some(0.0),
    busy: None,
};

const COUNTS: Counts = Counts {
    active: 20,
    suspended: 10,
    recently_started: 0,
    reserved: 0,
    failed_starts: 0,
    unused_places: 0,
    unexplained_starts: 0,
};

/// A difference from [`COUNTS`] and [`LOAD`].
type Change = fn(&mut Counts, &mut Load);

/// Returns the score of a server whose agent does not report its young sessions.
fn score(change: Change) -> Score {
    let (mut counts, mut load) = (COUNTS, LOAD);
    change(&mut counts, &mut load);
    score_of(&NodeState {
        demand: None,
        ..ready(counts, load)
    })
}

/// A session needs 0.72 GB and 0.2 cores.
fn score_of(state: &NodeState) -> Score {
    Score::from_state(state, None, &Estimates::default())
}

/// Returns the score of a server for a session of cad, if another server has measured so many users with 16 GB.
fn score_for_cad(state: &NodeState, measured_users: u32) -> Score {
    let cad = ProfileDemand {
        profile: Some(profile("cad")),
        measured_users,
        typical: gb(16.0),
        largest: gb(16.0),
        ..ProfileDemand::default()
    };
    let estimates = Estimates::from_states(&[&with_demand(sized(16, 0.0), [cad])]);
    Score::from_state(state, Some(&profile("cad")), &estimates)
}

fn near(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-9
}

#[test]
fn score_follows_the_formula() {
    let estimated_cpu = 0.75 * 16.0 + 0.25 * 0.2 * 20.0 + 0.2 * (3.0 + 2.0 + 1.0);
    let rows: [(Change, [f64; 3]); 4] = [
        // CPU: predicted 4 + suspended 0.1*0.2*10 + this login 0.2. Memory: 31 GB used + 0.72 GB, of 62.
        (|_, _| {}, [4.4 / 16.0, 31.72 / 62.0, 0.0]),
        (
            |counts, _| counts.reserved = 3,
            [5.0 / 16.0, 33.88 / 62.0, 3.0 / 16.0],
        ),
        (
            |counts, _| counts.recently_started = 4,
            [4.4 / 16.0, 33.16 / 62.0, 2.0 / 16.0],
        ),
        (
            |counts, load| {
                (counts.recently_started, counts.reserved) = (4, 2);
                (load.predicted, load.mhz) = (None, 4800);
            },
            [estimated_cpu / 32.0, 34.6 / 62.0, 4.0 / 32.0],
        ),
    ];
    for (change, expected) in rows {
        let score = score(change);
        let found = [score.cpu, score.memory, score.logins];
        let is_equal = found.into_iter().zip(expected).all(|(a, b)| near(a, b));
        assert!(is_equal, "{found:?}, but expected {expected:?}");
    }
}

#[test]
fn young_sessions_count_with_the_need_of_their_profile() {
    // Young sessions, the GB that they use, reservations, and the GB that the server will need.
    for (young, used_gb, reserved, expected_gb) in [
        (0, 0.0, 0, 31.0 + 16.0),
        (0, 0.0, 1, 31.0 + 32.0),
        (1, 1.0, 0, 30.0 + 32.0),
        // One that has outgrown its profile leaves no more room for the next.
        (1, 25.0, 1, 31.0 + 32.0),
    ] {
        let row = ProfileDemand {
            profile: Some(profile("cad")),
            reserved,
            young,
            young_use: gb(used_gb),
            ..ProfileDemand::default()
        };
        let score = score_for_cad(&with_demand(ready(COUNTS, LOAD), [row]), 5);
        assert!(
            near(score.memory, expected_gb / 62.0),
            "{young} {reserved}: {score:?}"
        );
    }
}

#[test]
fn older_sessions_count_with_the_growth_that_is_still_to_come() {
    // A session has 1 GB after half an hour, 3 GB after an hour, and 4 GB in the end.
    for (sessions, grown_mb, expected_gb) in [
        ([0, 0, 0], 0, 0.0),
        ([2, 0, 0], 0, 6.0),
        ([0, 2, 1], 1500, 4.5),
        ([0, 2, 0], 9000, 2.0),
    ] {
        let stage = |(sessions, typical_mb)| Stage {
            sessions,
            grown_mb,
            measured_sessions: 5,
            typical_mb,
        };
        let row = ProfileDemand {
            profile: Some(profile("cad")),
            measured_users: 5,
            typical: gb(4.0),
            largest: gb(4.0),
            stages: sessions
                .into_iter()
                .zip([0, 2000, 1000])
                .map(stage)
                .collect(),
            ..ProfileDemand::default()
        };
        let state = with_demand(ready(COUNTS, LOAD), [row]);
        let score = Score::from_state(
            &state,
            Some(&profile("cad")),
            &Estimates::from_states(&[&state]),
        );
        assert!(
            near(score.memory, (31.0 + 4.0 + expected_gb) / 62.0),
            "{sessions:?}: {score:?}"
        );
    }
}

#[test]
fn server_without_cores_comes_before_one_without_memory_to_spare() {
    let without_cores = score(|_, load| load.predicted = Some(30.0));
    assert!(
        without_cores
            .order(&score(|_, load| load.memory_used_mb = 50_000))
            .is_gt()
    );
    assert!(
        without_cores
            .order(&score(|_, load| load.memory_used_mb = 52_000))
            .is_lt()
    );
    let with_neither =
        score(|_, load| (load.predicted, load.memory_used_mb) = (Some(30.0), 52_000));
    assert!(
        with_neither
            .order(&score(|_, load| load.memory_used_mb = 59_000))
            .is_lt()
    );
}

#[test]
fn guess_says_whether_one_session_fits_but_is_not_summed() {
    assert_eq!(score_for_cad(&sized(4, 0.0), 1).shortage, Shortage::Memory);
    let class = ProfileDemand {
        profile: Some(profile("cad")),
        young: 5,
        ..ProfileDemand::default()
    };
    let state = with_demand(sized(16, 0.0), [class]);
    assert_eq!(score_for_cad(&state, 1).shortage, Shortage::None);
    assert_eq!(score_for_cad(&state, 5).shortage, Shortage::Memory);
}

#[test]
fn growth_is_equal_if_young_sessions_are_in_proportion_to_free_memory() {
    let growth = |young, memory_used_mb| {
        let row = ProfileDemand {
            young,
            ..ProfileDemand::default()
        };
        let load = Load {
            cores: 64,
            memory_used_mb,
            ..LOAD
        };
        score_of(&with_demand(ready(COUNTS, load), [row])).growth
    };
    // With the new one, 5 in 20 GB and 15 in 60 GB.
    assert!(near(growth(4, 44_000), growth(14, 4_000)));
    assert!(growth(5, 44_000) > growth(14, 4_000));
}

#[test]
fn burst_on_a_full_farm_avoids_the_most_overloaded_server() {
    // The cores that the work on two servers with 16 cores needs, and how many of 30 logins the second one may get.
    for (demand, allowed) in [
        ([17.0, 17.0], 15..=15),
        ([16.0, 32.0], 0..=6),
        ([17.0, 64.0], 0..=2),
    ] {
        let mut states = demand.map(|cores| NodeState {
            demand: None,
            ..sized(16, cores)
        });
        for _ in 0..30 {
            let by_score = |a: &&mut NodeState, b: &&mut NodeState| score_of(a).order(&score_of(b));
            states.iter_mut().min_by(by_score).unwrap().counts.reserved += 1;
        }
        let n_logins = states[1].counts.reserved;
        assert!(allowed.contains(&n_logins), "{demand:?}: {n_logins}");
    }
}

#[test]
fn load_combines_all_parts() {
    for (cpu, memory) in [(0.3, 0.5), (0.5, 0.3)] {
        let score = Score {
            cpu,
            memory,
            growth: 1.0,
            logins: 0.2,
            ..Score::default()
        };
        assert!(near(score.load(), 1.73), "{score:?}");
    }
}

#[test]
fn each_sign_of_scarcity_is_a_shortage() {
    let rows: [(Change, Shortage); 13] = [
        (|_, _| {}, Shortage::None),
        (|_, load| load.pressure_cpu = Some(0.5), Shortage::None),
        (|_, load| load.pressure_cpu = Some(0.51), Shortage::Cores),
        (|_, load| load.predicted = Some(14.7), Shortage::None),
        (|_, load| load.predicted = Some(14.9), Shortage::Cores),
        (|_, load| load.pressure_memory = Some(0.1), Shortage::None),
        (
            |_, load| load.pressure_memory = Some(0.11),
            Shortage::Memory,
        ),
        (|_, load| load.memory_used_mb = 60_000, Shortage::None),
        (|_, load| load.memory_used_mb = 61_000, Shortage::Memory),
        // The load average counts only if there is no pressure figure.
        (|_, load| load.load1 = 99.0, Shortage::None),
        (
            |_, load| (load.load1, load.pressure_cpu) = (24.0, None),
            Shortage::None,
        ),
        (
            |_, load| (load.load1, load.pressure_cpu) = (24.5, None),
            Shortage::Cores,
        ),
        (|_, load| load.pressure_memory = None, Shortage::None),
    ];
    for (idx, (change, expected)) in rows.into_iter().enumerate() {
        assert_eq!(score(change).shortage, expected, "row {idx}");
    }
}

#[test]
fn small_machines_keep_half_of_the_memory_for_sessions() {
    for (total, used, expected) in [
        (2_000, 800, 0.72 / 1.0),
        (2_000, 1_300, 1.02 / 1.0),
        (4_000, 1_000, 0.72 / 2.0),
        (5_000, 1_000, 0.72 / 3.0),
    ] {
        let load = Load {
            memory_total_mb: total,
            memory_used_mb: used,
            ..LOAD
        };
        let score = score_of(&ready(COUNTS, load));
        assert!(near(score.memory, expected), "{used} of {total}: {score:?}");
    }
}

#[test]
fn only_logins_count_without_a_load() {
    let counts = Counts {
        reserved: 3,
        ..COUNTS
    };
    let mut state = ready(counts, LOAD);
    state.load = None;
    assert!(near(score_of(&state).load(), 3.0));
}

#[test]
fn score_is_formatted_for_logs() {
    let text = score(|counts, _| counts.reserved = 3).to_string();
    assert_eq!(
        text,
        "2.17 (cpu 0.31, memory 0.55, growth 1.40, logins 0.19)"
    );
}

proptest! {
    #[test]
    fn score_is_always_a_finite_number(
        counts in any::<[u32; 4]>(),
        (cores, mhz) in any::<(u32, u32)>(),
        memory in any::<(u64, u64)>(),
        numbers in any::<[f64; 3]>(),
        optional in any::<(Option<f64>, Option<f64>)>(),
        row in any::<Option<[u32; 4]>>(),
    ) {
        let row = row.map(|[reserved, young, memory_mb, millicores]| ProfileDemand {
            reserved, young, young_use: Resources { memory_mb, millicores }, ..ProfileDemand::default()
        });
        let counts = Counts { active: counts[0], suspended: counts[1], recently_started: counts[2], reserved: counts[3], failed_starts: counts[3], unused_places: counts[2], unexplained_starts: 0 };
        for (cores, mhz, total) in [(cores, mhz, memory.0), (0, 0, 0), (0, mhz, 0), (cores, 0, 1)] {
            let load = Load {
                cores, mhz, memory_total_mb: total, memory_used_mb: memory.1,
                predicted: optional.0.map(|_| numbers[2]), load1: numbers[0], load5: numbers[1],
                pressure_cpu: optional.0, pressure_memory: optional.1, busy: None,
            };
            let score = score_of(&NodeState {
                demand: row.clone().map(|row| [row].into()),
                ..ready(counts, load)
            });
            prop_assert!(score.load().is_finite() && score.load() >= 0.0, "{score:?}");
        }
    }

    #[test]
    fn additional_load_never_improves_the_score(extra in any::<[u16; 3]>()) {
        let [suspended, recently_started, reserved] = extra.map(u32::from);
        let counts = Counts { suspended: COUNTS.suspended + suspended, recently_started, reserved, ..COUNTS };
        let loaded = score_of(&NodeState { demand: None, ..ready(counts, LOAD) });
        let unloaded = score(|_, _| {});
        prop_assert!(loaded.load() >= unloaded.load());
    }
}
