//! Random weeks of desktops. `X2GOBROKER_SEED` selects them, and `X2GOBROKER_DAYS` is the number of resumes in each.

use fastrand::Rng;
use tests::lab::{Lab, Plan, System};
use tests::{binaries, soak};

use crate::packaged_hosts::up;
use crate::week::host::Host;
use crate::week::live;
use crate::week::plan::{ClientKind, Environment, random_client, random_steps};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn desktops_survive_on_debian_12() {
    live_weeks(12);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn desktops_survive_on_debian_13() {
    live_weeks(13);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn applications_survive() {
    live_weeks_from_a_browser([Environment::Application, Environment::Published]);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sessions_of_kdrive_survive() {
    live_weeks_from_a_browser([Environment::MateOnKDrive, Environment::ApplicationOnKDrive]);
}

fn live_weeks(debian: u8) {
    let mut rng = generator(debian);
    let lab = up(1, 0);
    let host = Host::set_up(&lab, debian);
    for (user, environment) in [
        ("alice", Environment::Xfce),
        ("bob", Environment::MateWithoutIcons),
        ("carol", Environment::Mate),
    ] {
        let steps = random_steps(&mut rng, setting("X2GOBROKER_DAYS", soak::size(2, 10)));
        live(&host, user, environment, random_client(&mut rng), &steps);
    }
}

/// X2Go Client needs Debian 13 for KDrive.
fn live_weeks_from_a_browser(environments: [Environment; 2]) {
    let mut rng = generator(13);
    let plan = Plan {
        brokers: 1,
        servers: 0,
        system: System::Debian13,
    };
    let lab = Lab::up_with_client(plan, System::Debian13, &binaries::folder().unwrap()).unwrap();
    let host = Host::set_up(&lab, 13);
    for (user, environment) in ["alice", "bob"].into_iter().zip(environments) {
        let steps = random_steps(&mut rng, setting("X2GOBROKER_DAYS", soak::size(3, 30)));
        live(
            &host,
            user,
            environment,
            ClientKind::Browser([900, 640]),
            &steps,
        );
    }
}

fn generator(debian: u8) -> Rng {
    let seed = setting("X2GOBROKER_SEED", 1);
    println!("X2GOBROKER_SEED={seed}");
    Rng::with_seed(100 * seed + u64::from(debian))
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}
