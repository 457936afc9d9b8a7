//! Mornings on random farms of unequal servers: how many new sessions end up on a server that lacks memory or cores?
//!
//! The simulation computes what each kernel would report. From there on, it runs the product's code: the agent's meter, the
//! message on the wire, and the broker's estimates and placement. The same logins are also placed by three baselines.
//! [`weeks`] does the same over several days.

mod farm;
mod host;
mod morning;
mod policy;
mod session;
mod week;
mod weeks;

use std::ops::Range;

use farm::Agents;
use morning::{Day, Morning};
use policy::{Policy, count_without_room};

/// A farm of each size for each seed.
#[derive(Clone, Debug)]
struct Farms {
    sizes: &'static [usize],
    /// The constants of the score were chosen with seeds below 3000.
    seeds: Range<u64>,
    /// The share of a farm's room that is taken after the last login.
    fill: f64,
    /// By how many percentage points the product may be worse than the best baseline.
    tolerance: f64,
}

/// Among so few farms, a single overfilled server can be two percentage points.
const FEW: Farms = Farms {
    sizes: &[3, 5, 7, 12],
    seeds: 3000..3008,
    fill: 0.75,
    tolerance: 2.0,
};

/// Some of these servers have cores for only a few sessions, whose single sizes only the oracle knows.
const FEW_CORES: [Day; 2] = [Day::FewCores, Day::FewCoresNewClass];
const FEW_CORES_TOLERANCE: f64 = 8.0;

impl Farms {
    /// Returns the percentage of new sessions without room, as the mean over the farms.
    fn percent_without_room(&self, day: Day, policy: Policy) -> f64 {
        let mut percentages = Vec::new();
        for seed in self.seeds.clone() {
            for &n_servers in self.sizes {
                let morning = Morning::draw(day, n_servers, self.fill, seed);
                let n_sessions = count_without_room(&morning, policy);
                percentages.push(100.0 * n_sessions as f64 / morning.logins.len() as f64);
            }
        }
        percentages.iter().sum::<f64>() / percentages.len() as f64
    }

    /// Prints a row of the table. Returns whether the product is within the tolerance.
    fn judge(&self, day: Day) -> bool {
        let brokers = |n_brokers| Policy::Broker(n_brokers, Agents::Current);
        let policies = [
            brokers(1),
            brokers(3),
            Policy::Oracle,
            Policy::Weighted,
            Policy::Fewest,
        ];
        let figures = policies.map(|policy| self.percent_without_room(day, policy));
        let cells = figures.map(|percent| format!("{percent:.1} %"));
        println!("| {day:?} | {} |", cells.join(" | "));
        let [one, three, oracle, weighted, _] = figures;
        one.max(three) <= oracle.min(weighted) + self.tolerance
    }
}

/// Fails unless the product is nearly as good as the oracle on each of these days.
#[track_caller]
fn check(farms: &Farms, days: &[Day]) {
    println!("{farms:?}\n| day | 1 broker | 3 brokers | oracle | weighted | fewest |");
    let missed = Vec::from_iter(days.iter().filter(|day| !farms.judge(**day)));
    assert!(missed.is_empty(), "worse than the oracle: {missed:?}");
}

#[test]
fn slow_arrivals_find_room() {
    check(&FEW, &[Day::Slow]);
}

#[test]
fn classes_that_grow_late_find_room() {
    check(
        &FEW,
        &[Day::NewClass, Day::KnownClass, Day::ClassInCommonProfile],
    );
}

#[test]
fn large_server_is_used() {
    check(
        &FEW,
        &[Day::OneLargeServer, Day::OneLargeServerInCommonProfile],
    );
}

#[test]
fn light_and_heavy_profiles_find_room() {
    check(&FEW, &[Day::LightAndHeavy]);
}

#[test]
fn jobs_and_suspended_sessions_keep_their_room() {
    check(&FEW, &[Day::Jobs, Day::Suspended]);
}

#[test]
fn servers_with_few_usable_cores_get_few_sessions() {
    check(
        &Farms {
            tolerance: FEW_CORES_TOLERANCE,
            ..FEW
        },
        &FEW_CORES,
    );
}

#[test]
fn simple_policies_overfill_servers() {
    for policy in [Policy::Weighted, Policy::Fewest] {
        let percent = FEW.percent_without_room(Day::NewClass, policy);
        assert!(percent > 10.0, "{policy:?}: {percent}");
    }
}

#[test]
fn servers_with_legacy_agents_do_not_attract_a_class() {
    let [mixed, earlier] = [Agents::HalfLegacy, Agents::Legacy]
        .map(|agents| FEW.percent_without_room(Day::KnownClass, Policy::Broker(3, agents)));
    println!("half of the agents updated: {mixed:.1} %; none: {earlier:.1} %");
    assert!(mixed <= earlier);
}

mod before_release {
    use super::{Day, FEW_CORES, FEW_CORES_TOLERANCE, Farms, check};

    #[test]
    #[ignore = "takes minutes, also with a release build; bench"]
    fn new_sessions_find_room_on_farms_of_3_to_500_servers() {
        let small = Farms {
            sizes: &[3, 4, 5, 7, 10, 20],
            seeds: 3000..3100,
            fill: 0.75,
            tolerance: 1.0,
        };
        let large = Farms {
            sizes: &[50, 100, 500],
            seeds: 3000..3003,
            ..small
        };
        check(&small, &Day::ALL);
        check(&large, &Day::ALL);
        check(
            &Farms {
                tolerance: FEW_CORES_TOLERANCE,
                ..small.clone()
            },
            &FEW_CORES,
        );
        // Only for comparison. This full, the unknown sizes of single sessions decide.
        let full = Farms {
            seeds: 3000..3030,
            fill: 0.85,
            ..small
        };
        println!("{full:?}");
        for day in Day::ALL {
            full.judge(day);
        }
    }
}
