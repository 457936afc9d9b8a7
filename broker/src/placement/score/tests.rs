//! Tests of the score: tables and properties.

use proptest::prelude::{any, prop_assert, proptest};
use proto::{Counts, Load};

use super::Score;
use crate::placement::Averages;
use crate::placement::testing::ready;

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

const AVERAGES: Averages = Averages {
    cpu_per_session: 0.2,
    memory_per_session_gb: 0.5,
};

/// A difference from [`COUNTS`] and [`LOAD`].
type Change = fn(&mut Counts, &mut Load);

fn score(change: Change) -> Score {
    let (mut counts, mut load) = (COUNTS, LOAD);
    change(&mut counts, &mut load);
    Score::of(&ready(counts, load), &AVERAGES)
}

fn near(a: f64, b: f64) -> bool {
    (a - b).abs() < 1e-9
}

#[test]
fn score_follows_the_formula() {
    let estimated_cpu = 0.75 * 16.0 + 0.25 * 0.2 * 20.0 + 0.2 * (3.0 + 2.0 + 1.0);
    let rows: [(Change, [f64; 3]); 4] = [
        // CPU: predicted 4 + suspended 0.1*0.2*10 + this login 0.2. Memory: 31 GB used + 0.5 GB, of 62.
        (|_, _| {}, [4.4 / 16.0, 31.5 / 62.0, 0.0]),
        (
            |counts, _| counts.reserved = 3,
            [5.0 / 16.0, 33.0 / 62.0, 1.5 / 16.0],
        ),
        (
            |counts, _| counts.recently_started = 4,
            [4.4 / 16.0, 32.5 / 62.0, 1.0 / 16.0],
        ),
        (
            |counts, load| {
                (counts.recently_started, counts.reserved) = (4, 2);
                (load.predicted, load.mhz) = (None, 4800);
            },
            [estimated_cpu / 32.0, 33.5 / 62.0, 2.0 / 32.0],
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
fn total_combines_all_parts() {
    for (cpu, memory, under_pressure, over_share, total) in [
        (0.3, 0.5, false, false, 0.73),
        (0.5, 0.3, false, false, 0.73),
        (0.3, 0.5, true, false, 10.73),
        (0.3, 0.5, false, true, 10.73),
    ] {
        let score = Score {
            cpu,
            memory,
            logins: 0.2,
            under_pressure,
            over_share,
            starts_fail: false,
        };
        assert!(near(score.total(), total), "{score:?}");
    }
}

#[test]
fn each_sign_of_pressure_sets_under_pressure() {
    let rows: [(Change, bool); 11] = [
        (|_, _| {}, false),
        (|_, load| load.pressure_cpu = Some(0.5), false),
        (|_, load| load.pressure_cpu = Some(0.51), true),
        (|_, load| load.pressure_memory = Some(0.1), false),
        (|_, load| load.pressure_memory = Some(0.11), true),
        (|_, load| load.memory_used_mb = 60_000, false),
        (|_, load| load.memory_used_mb = 61_000, true),
        // The load average counts only if there is no pressure figure.
        (|_, load| load.load1 = 99.0, false),
        (
            |_, load| (load.load1, load.pressure_cpu) = (24.0, None),
            false,
        ),
        (
            |_, load| (load.load1, load.pressure_cpu) = (24.5, None),
            true,
        ),
        (|_, load| load.pressure_memory = None, false),
    ];
    for (idx, (change, expected)) in rows.into_iter().enumerate() {
        assert_eq!(score(change).under_pressure, expected, "row {idx}");
    }
}

#[test]
fn small_machines_keep_half_of_the_memory_for_sessions() {
    for (total, used, expected) in [
        (2_000, 800, 0.5 / 1.0),
        (2_000, 1_300, 0.8 / 1.0),
        (4_000, 1_000, 0.5 / 2.0),
        (5_000, 1_000, 0.5 / 3.0),
    ] {
        let load = Load {
            memory_total_mb: total,
            memory_used_mb: used,
            ..LOAD
        };
        let score = Score::of(&ready(COUNTS, load), &AVERAGES);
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
    assert!(near(Score::of(&state, &AVERAGES).total(), 1.5));
}

#[test]
fn score_is_formatted_for_logs() {
    let text = score(|counts, _| counts.reserved = 3).to_string();
    assert_eq!(text, "0.66 (cpu 0.31, memory 0.53, logins 0.09)");
}

proptest! {
    #[test]
    fn score_is_always_a_finite_number(
        counts in any::<[u32; 4]>(),
        (cores, mhz) in any::<(u32, u32)>(),
        memory in any::<(u64, u64)>(),
        numbers in any::<[f64; 3]>(),
        optional in any::<(Option<f64>, Option<f64>)>(),
    ) {
        let counts = Counts { active: counts[0], suspended: counts[1], recently_started: counts[2], reserved: counts[3], failed_starts: counts[3], unused_places: counts[2], unexplained_starts: 0 };
        for (cores, mhz, total) in [(cores, mhz, memory.0), (0, 0, 0), (0, mhz, 0), (cores, 0, 1)] {
            let load = Load {
                cores, mhz, memory_total_mb: total, memory_used_mb: memory.1,
                predicted: optional.0.map(|_| numbers[2]), load1: numbers[0], load5: numbers[1],
                pressure_cpu: optional.0, pressure_memory: optional.1, busy: None,
            };
            let score = Score::of(&ready(counts, load), &AVERAGES);
            prop_assert!(score.total().is_finite() && score.total() >= 0.0, "{score:?}");
        }
    }

    #[test]
    fn additional_load_never_improves_the_score(extra in any::<[u16; 3]>()) {
        let [suspended, recently_started, reserved] = extra.map(u32::from);
        let counts = Counts { suspended: COUNTS.suspended + suspended, recently_started, reserved, ..COUNTS };
        let loaded = Score::of(&ready(counts, LOAD), &AVERAGES);
        let unloaded = score(|_, _| {});
        prop_assert!(loaded.total() >= unloaded.total());
    }
}
