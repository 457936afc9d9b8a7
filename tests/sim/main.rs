//! Simulation of placement in farms where gossip delays the replicas' information.
//!
//! A discrete-event simulation of up to 5,000 servers and five replicas with the real placement
//! code of the crate `broker`. It uses no sockets and no clock, and its random numbers are the same
//! on all machines. For comparison, the same logins are also placed by two other policies: an ideal
//! one with complete and current information, and a naive one, which proves that the simulation can
//! detect bad placement. [`days`] has farms with unequal servers and users.

#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "the simulated numbers are small"
)]

mod days;
mod metrics;
mod replica;
mod rng;
mod server;
mod workload;
mod world;

use metrics::Measured;
use workload::Scenario;
use world::{Policy, simulate};

const N_BROKERS: usize = 5;

/// Simulates the same logins with two policies, for each seed.
fn compare(
    scenario: Scenario,
    n_servers: usize,
    seeds: std::ops::RangeInclusive<u64>,
    policies: [Policy; 2],
) -> Vec<[Measured; 2]> {
    let pairs = seeds.map(|seed| {
        policies.map(|policy| {
            let measured = simulate(scenario, policy, n_servers, N_BROKERS, seed);
            println!("{scenario:?}, {n_servers} servers, seed {seed}, {policy:?}: {measured:?}");
            measured
        })
    });
    pairs.collect()
}

/// Returns by how much the worst utilisation of the first policy exceeds that of the second, as a
/// mean over all pairs.
fn excess(pairs: &[[Measured; 2]]) -> f64 {
    let sum: f64 = pairs
        .iter()
        .map(|[first, second]| first.worst / second.worst - 1.0)
        .sum();
    sum / pairs.len() as f64
}

/// Checks the requirements for all scenarios.
fn check_always(measured: &Measured) {
    assert_eq!(measured.n_not_placed, 0, "every login gets a server");
    assert!(
        measured.n_retries > 0,
        "some clients must retry with another broker"
    );
    assert_eq!(
        measured.n_retries_elsewhere, 0,
        "a retry must get the same server"
    );
    assert_eq!(
        measured.n_on_draining, 0,
        "a draining server must get no session"
    );
    let asks = f64::from(measured.n_asks) / f64::from(measured.n_placed);
    assert!(asks <= 1.05, "a login needs {asks} calls to agents");
}

/// Checks the additional requirements for farms with at least a hundred servers.
fn check_large_farm(measured: &Measured) {
    check_always(measured);
    assert!(
        measured.longest_run <= 5,
        "{} successive logins on one server",
        measured.longest_run
    );
    assert!(
        measured.burst <= 0.30,
        "{} logins per core in 10 s",
        measured.burst
    );
    assert!(
        measured.slow_p99 <= 1.10,
        "the slowest logins take {} times as long as on an idle server",
        measured.slow_p99
    );
}

#[test]
fn lecture_on_100_servers_is_within_12_percent_of_ideal() {
    let policies = [Policy::Broker, Policy::Ideal];
    let pairs = compare(Scenario::Lecture, 100, 1..=2, policies);
    pairs
        .iter()
        .for_each(|[measured, _]| check_large_farm(measured));
    let excess = excess(&pairs);
    assert!(
        excess <= 0.12,
        "the worst server is {excess} above the ideal policy"
    );
}

#[test]
fn login_storm_on_100_servers_is_within_16_percent_of_ideal() {
    let policies = [Policy::Broker, Policy::Ideal];
    let pairs = compare(Scenario::Storm, 100, 1..=2, policies);
    pairs
        .iter()
        .for_each(|[measured, _]| check_large_farm(measured));
    let excess = excess(&pairs);
    assert!(
        excess <= 0.16,
        "the worst server is {excess} above the ideal policy"
    );
}

#[test]
fn naive_policy_has_10_times_higher_bursts_in_a_login_storm() {
    let policies = [Policy::Naive, Policy::Broker];
    for [naive, measured] in compare(Scenario::Storm, 100, 3..=3, policies) {
        check_large_farm(&measured);
        let times = naive.burst / measured.burst;
        assert!(
            times >= 10.0,
            "the bursts of the naive policy are only {times} times higher"
        );
    }
}

#[test]
fn draining_servers_get_no_sessions() {
    let policies = [Policy::Broker, Policy::Ideal];
    for [measured, _] in compare(Scenario::Drain, 100, 1..=1, policies) {
        check_large_farm(&measured);
    }
}

#[test]
fn servers_that_return_empty_fill_within_16_percent_of_ideal() {
    let policies = [Policy::Broker, Policy::Ideal];
    for (n_servers, seeds, limit) in [(10, 1..=8, 0.15), (100, 1..=2, 0.16)] {
        let pairs = compare(Scenario::Reboot, n_servers, seeds, policies);
        pairs
            .iter()
            .for_each(|[measured, _]| check_always(measured));
        let excess = excess(&pairs);
        println!("{n_servers} servers: excess {excess:.3}");
        assert!(
            excess <= limit,
            "the worst server is {excess} above the ideal policy"
        );
    }
}

#[test]
fn lecture_on_10_servers_is_within_18_percent_of_ideal() {
    let policies = [Policy::Broker, Policy::Ideal];
    let pairs = compare(Scenario::Lecture, 10, 1..=8, policies);
    let mean = |value: fn(&Measured) -> f64| {
        pairs
            .iter()
            .map(|[measured, _]| value(measured))
            .sum::<f64>()
            / pairs.len() as f64
    };
    pairs
        .iter()
        .for_each(|[measured, _]| check_always(measured));
    let (excess, burst, slow) = (excess(&pairs), mean(|m| m.burst), mean(|m| m.slow_p99));
    println!("excess {excess:.3}, burst {burst:.2}, slow {slow:.2}");
    assert!(
        excess <= 0.18,
        "the worst server is {excess} above the ideal policy"
    );
    assert!(burst <= 0.60, "{burst} logins per core in 10 s");
    assert!(
        slow <= 1.40,
        "the slowest logins take {slow} times as long as on an idle server"
    );
}

#[test]
fn login_storm_on_10_servers_is_within_10_percent_of_ideal() {
    let policies = [Policy::Broker, Policy::Ideal];
    let pairs = compare(Scenario::Storm, 10, 1..=8, policies);
    let excess = excess(&pairs);
    println!("excess {excess:.3}");
    assert!(
        excess <= 0.10,
        "the worst server is {excess} above the ideal policy"
    );
}

/// Each login looks at only half of these servers.
#[test]
fn login_storm_on_250_servers_is_within_16_percent_of_ideal() {
    let pairs = compare(Scenario::Storm, 250, 1..=1, [Policy::Broker, Policy::Ideal]);
    check_large_farm(&pairs[0][0]);
    let excess = excess(&pairs);
    println!("excess {excess:.3}");
    assert!(
        excess <= 0.16,
        "the worst server is {excess} above the ideal policy"
    );
}

mod before_release {
    use super::{Policy, Scenario, check_large_farm, compare, excess};

    #[test]
    #[ignore = "takes minutes, also with a release build; bench"]
    fn lecture_on_5000_servers_is_within_12_percent_of_ideal() {
        let policies = [Policy::Broker, Policy::Ideal];
        let pairs = compare(Scenario::Lecture, 5000, 1..=1, policies);
        check_large_farm(&pairs[0][0]);
        let excess = excess(&pairs);
        assert!(
            excess <= 0.12,
            "the worst server is {excess} above the ideal policy"
        );
    }
}
