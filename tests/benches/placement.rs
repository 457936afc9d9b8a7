//! Time of a placement decision.
//!
//! `cargo bench -p tests --bench placement`.

use std::hint::black_box;
use std::process::ExitCode;
use std::time::Duration;

use broker::placement::{Context, Estimates, NewSession, Placement, PlacementKey, Server};
use proto::Username;
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, median, note};
use tests::bench::simulated_agents::Server as Simulated;
use tests::wait::now;

/// The limit of a decision among 500 servers.
const LIMIT: Duration = Duration::from_micros(50);
/// An odd number, so that the median is a measured value.
const N_ROUNDS: usize = 101;
const PER_ROUND: u32 = 50;

fn main() -> anyhow::Result<ExitCode> {
    headline(format!("one placement decision; {}", machine()));
    let mut targets = PerformanceTargets::new("the placement");
    for n_servers in [10, 100, 500, 5000] {
        for (what, factor) in [("normal load", 1.0), ("farm full", 3.0)] {
            let took = measure(n_servers, factor)?;
            let what = format!("{n_servers} servers, {what}");
            match n_servers {
                500 => targets.at_most(&what, took, LIMIT),
                _ => note(format!("{what}: {took:?}")),
            }
        }
    }
    Ok(targets.finish())
}

/// Measures decisions among servers whose CPU use is multiplied by `factor`.
fn measure(n_servers: usize, factor: f64) -> anyhow::Result<Duration> {
    let members = Simulated::many(n_servers, 25)?;
    let mut states: Vec<_> = members.iter().map(|member| member.state(1)).collect();
    for load in states.iter_mut().flat_map(|state| &mut state.load) {
        load.predicted = load.predicted.map(|cores| cores * factor);
    }
    let users = (0..PER_ROUND).filter_map(|n| Username::parse(&format!("user{n}")).ok());
    let users: Vec<Username> = users.collect();
    let estimates = Estimates::from_states(&Vec::from_iter(&states));
    let context = Context {
        estimates: &estimates,
        key: PlacementKey::new(*b"the bench's key."),
    };
    median(N_ROUNDS, || {
        let begun = now();
        for user in black_box(&users) {
            let server_at = |idx: usize| {
                let state = states.get(idx)?;
                Some(Server {
                    node: &members.get(idx)?.node,
                    state,
                    placed: Some(state.counts.reserved),
                    suspect: false,
                })
            };
            let session = NewSession {
                user,
                profile: None,
                preferred: &[],
            };
            let mut placement = Placement::begin(session, n_servers, server_at, context);
            black_box(placement.step());
        }
        Ok(begun.elapsed() / PER_ROUND)
    })
}
