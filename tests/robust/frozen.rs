//! Logins when programs are frozen, as by a snapshot of their virtual machines.

use std::thread;
use std::time::Duration;

use tests::wait::{Progress, now, wait_until};

use crate::small_farm::{Plan, SmallFarm, is_placed};

/// Longer than the agents wait for the replica's pings, and than gossip in tests hears nothing
/// before it declares a member dead.
const FROZEN: Duration = Duration::from_secs(12);

#[test]
fn replica_that_was_frozen_serves_at_once() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        ..Plan::ONE_SERVER
    });
    farm.daemon.signal("STOP").unwrap();
    thread::sleep(FROZEN);
    farm.daemon.signal("CONT").unwrap();
    let begun = now();
    for login in 0.. {
        farm.log_in(&format!("user{login}"));
        // Gossip hears the servers again after some rounds.
        if begun.elapsed() > Duration::from_secs(4) {
            break;
        }
    }
}

#[test]
fn login_waits_if_all_servers_are_slow() {
    let farm = SmallFarm::up(Plan {
        servers: &["s1", "s2"],
        ..Plan::ONE_SERVER
    });
    let signal = |name| farm.agents.iter().for_each(|it| it.signal(name).unwrap());
    signal("STOP");
    let answer = thread::scope(|scope| {
        let login = scope.spawn(|| farm.select("alice", "farm"));
        wait_until(|| {
            let missed = farm
                .daemon
                .log_lines(&["user=alice", "asking a server failed"]);
            Progress::when(missed.len() >= 2, || format!("{missed:?}"))
        });
        signal("CONT");
        login.join().unwrap()
    });
    assert!(is_placed(&answer), "{answer:?}");
}
