//! A deterministic simulation of a farm under faults.
//!
//! It runs the product's own farm view, comparisons between replicas, `selectsession`, inventory and watch streams on
//! one thread with a simulated clock. Only the network, gossip, legacy agents and the session databases are models.
//!
//! `X2GOBROKER_SEED` is the first seed, and `X2GOBROKER_SEEDS` their number. With only one, the whole history is
//! printed. `X2GOBROKER_RECORD` names a directory for recordings of the runs.

mod agent;
mod database;
mod desktops;
mod farm;
mod legacy;
mod network;
mod recording;
mod replica;
mod scenes;
mod turns;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, thread};

use tests::faults::{Fault, History, Schedule, Shape, Step, Summary, check, setting};
use tests::lab::HostName;
use tests::wait::now;
use tokio::runtime::Runtime;

const SHAPE: Shape = Shape {
    brokers: 3,
    servers: 3,
    users: 9,
    seconds: 60,
    longest_fault: 30,
};

fn runtime() -> Runtime {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.event_interval(u32::MAX);
    runtime.enable_time().start_paused(true).build().unwrap()
}

fn simulate(schedule: &Schedule) -> History {
    runtime().block_on(farm::run(schedule))
}

/// Runs the seeds on all cores.
fn for_each_seed<T: Send>(n_seeds: u64, run: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let first = setting("X2GOBROKER_SEED", 0);
    let n_threads = thread::available_parallelism().unwrap().get();
    let run_share = |idx| {
        let seeds = (first..first + n_seeds).skip(idx).step_by(n_threads);
        seeds.map(&run).collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let start = |idx| scope.spawn(move || run_share(idx));
        let threads: Vec<_> = (0..n_threads).map(start).collect();
        let shares = threads.into_iter().map(|thread| thread.join().unwrap());
        shares.flatten().collect()
    })
}

#[test]
fn promises_hold_under_random_faults() {
    // More than is promised, since simulated hosts are never busy. Without relays, it would be 994.
    check_seeds(with_or_without_labels, 1, 998);
}

#[test]
fn promises_hold_with_browsers_and_legacy_agents() {
    check_seeds(|seed| Schedule::mixed(seed, SHAPE), 1, 990);
}

#[test]
fn promises_hold_whatever_people_do() {
    check_seeds(with_people, 3, 990);
}

fn with_or_without_labels(seed: u64) -> Schedule {
    Schedule {
        has_labels: seed % 2 == 1,
        ..Schedule::new(seed, SHAPE)
    }
}

/// Plans a run that is long enough for reservations to end, and for the farm to heal between faults.
fn with_people(seed: u64) -> Schedule {
    let shape = Shape {
        users: 12,
        seconds: 240,
        longest_fault: 90,
        ..SHAPE
    };
    Schedule::mixed(seed, shape).with_people()
}

/// Checks the invariants, and that `permille` of the possible logins succeed. Each run has the `cost` of so many seeds.
fn check_seeds(plan: fn(u64) -> Schedule, cost: u64, permille: usize) {
    let n_seeds = setting("X2GOBROKER_SEEDS", DAILY_SEEDS).div_ceil(cost);
    let begun = now();
    let results = for_each_seed(n_seeds, |seed| {
        let schedule = plan(seed);
        let history = simulate(&schedule);
        if n_seeds == 1 {
            println!("{:?}\n{}", schedule.mix, history.text());
        }
        check(&schedule, &history)
    });
    let mut summary = Summary::default();
    let mut failures = Vec::new();
    for result in results {
        match result {
            Ok(of_seed) => summary.add(of_seed),
            Err(failure) => failures.push(failure),
        }
    }
    println!("{n_seeds} seeds in {:.1?}: {summary}", begun.elapsed());
    failures.sort_by_key(String::len);
    // The shortest histories, and the first lines of the others.
    for failure in failures.iter_mut().skip(5) {
        failure.truncate(failure.find('\n').unwrap());
    }
    let shortest = failures.join("\n");
    assert!(
        failures.is_empty(),
        "{} seeds failed:\n{shortest}",
        failures.len()
    );
    // Fewer seeds serve to examine a failure, and one of them can have any rate.
    assert!(
        n_seeds * cost < DAILY_SEEDS || summary.reaches(permille),
        "{summary}"
    );
}

/// A request that times out leaves a reservation, which another login of the user must not take for the valid one.
#[test]
fn limits_hold_with_slow_agents() {
    let first = setting("X2GOBROKER_SEED", 0);
    for seed in first..first + setting("X2GOBROKER_SEEDS", DAILY_SEEDS) / 2 {
        let schedule = Schedule {
            max_of_user: Some(1),
            max_of_server: 100,
            first_limit: 100,
            has_slow_agents: true,
            steps: Vec::new(),
            ..Schedule::new(seed, SHAPE)
        };
        let summary = check(&schedule, &simulate(&schedule)).unwrap_or_else(|why| panic!("{why}"));
        assert!(summary.reaches(950), "seed {seed}: {summary}");
    }
}

/// The only host of a profile is handed out without its agent. Random faults are rarely this close together.
#[test]
fn sessions_are_not_forgotten_if_the_agent_is_back_only_for_a_moment() {
    let fault = Fault::Kill(HostName::server(1));
    let steps = [
        (Duration::ZERO, Step::Begin(fault.clone())),
        (Duration::from_millis(100), Step::End(fault.clone())),
        (Duration::from_secs(1), Step::Begin(fault)),
    ];
    let shape = Shape {
        users: 30,
        seconds: 9,
        ..SHAPE
    };
    for seed in 0..3 {
        let schedule = Schedule {
            max_of_server: 100,
            first_limit: 100,
            steps: steps.to_vec(),
            ..Schedule::new(seed, shape)
        };
        check(&schedule, &simulate(&schedule)).unwrap_or_else(|why| panic!("{why}"));
    }
}

/// With `X2GOBROKER_RECORD`, the second run of a seed is one of an earlier call, and so of another version of the code.
#[test]
fn seed_determines_the_whole_run() {
    let folder = env::var_os("X2GOBROKER_RECORD").map(PathBuf::from);
    let n_seeds = setting("X2GOBROKER_SEEDS", DAILY_SEEDS) / if folder.is_some() { 1 } else { 10 };
    let differences = for_each_seed(n_seeds, |seed| {
        let schedule = match seed % 6 {
            0 | 3 => Schedule::new(seed, SHAPE),
            5 => with_people(seed),
            _ => Schedule::mixed(seed, SHAPE),
        };
        let record = || runtime().block_on(recording::record(&schedule));
        let new = record();
        assert!(
            new.contains("session placed") || new.contains("has an agent"),
            "{new}"
        );
        let old = match &folder {
            None => record(),
            Some(folder) => read_or_write(&folder.join(seed.to_string()), &new),
        };
        let (old, new) = (
            old.lines().chain(["the end"]),
            new.lines().chain(["the end"]),
        );
        let (old, new) = old.zip(new).find(|(old, new)| old != new)?;
        Some(format!("seed {seed}:\n- {old}\n+ {new}"))
    });
    let differences: Vec<String> = differences.into_iter().flatten().collect();
    let n_different = differences.len();
    assert!(
        n_different == 0,
        "{}\n{n_different} of {n_seeds} seeds differ",
        differences.join("\n")
    );
}

fn read_or_write(path: &Path, text: &str) -> String {
    if !path.exists() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    fs::read_to_string(path).unwrap()
}

/// `cargo xtask test --farm --all` runs 100.
const DAILY_SEEDS: u64 = 30;
