//! Random weeks of desktops. `X2GOBROKER_SEED` selects them, and `X2GOBROKER_DAYS` is the number of resumes in each.

use tests::soak;

use crate::packaged_hosts::up;
use crate::week::host::Host;
use crate::week::live;
use crate::week::plan::{Environment, random_client, random_steps};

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

fn live_weeks(debian: u8) {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let seed = setting("X2GOBROKER_SEED", 1);
    println!("X2GOBROKER_SEED={seed}");
    let mut rng = fastrand::Rng::with_seed(100 * seed + u64::from(debian));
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
