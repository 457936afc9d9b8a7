//! A farm of the last released version is updated while users log in, in any order, and taken back again.

use std::collections::BTreeMap;
use std::time::Duration;

use tests::lab::HostName;
use tests::wait::now;

use super::logins::{Seen, Users};
use crate::packaged_hosts::{boot, on_all, ready_system, set_up, share, shell, up, update};
use crate::versions::{candidate, released};

const B1: HostName = HostName::broker(1);
const B2: HostName = HostName::broker(2);
const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);

#[test]
#[ignore = "needs a release, and builds the previous one"]
fn users_do_not_notice_an_update_of_the_brokers_and_then_the_servers() {
    update_farm(&[&[B1], &[B2], &[S1], &[S2]]).assert_unnoticed();
}

#[test]
#[ignore = "needs a release, and builds the previous one"]
fn users_do_not_notice_an_update_of_the_servers_and_then_the_brokers() {
    update_farm(&[&[S1], &[S2], &[B1], &[B2]]).assert_unnoticed();
}

#[test]
#[ignore = "needs a release, and builds the previous one"]
fn users_do_not_notice_an_update_of_brokers_and_servers_in_turn() {
    update_farm(&[&[B1], &[S1], &[B2], &[S2]]).assert_unnoticed();
}

#[test]
#[ignore = "needs a release, and builds the previous one"]
fn update_of_all_hosts_at_once_interrupts_logins_only_for_seconds() {
    let seen = update_farm(&[&[B1, B2, S1, S2]]);
    assert!(seen.longest_gap < LONGEST_GAP, "{seen:#?}");
}

/// Sets up a farm of the released version, and updates the hosts of each step at once. Then goes back, in the
/// same order.
fn update_farm(steps: &[&[HostName]]) -> Seen {
    let lab = up(2, 2);
    let released = share(&lab, "released", &released());
    let new = share(&lab, "new", &candidate());
    let system = ready_system();
    let hosts = [B1, B2, S1, S2].map(|name| (name, boot(&lab, name, &system)));
    let hosts = BTreeMap::from(hosts);
    set_up(
        &released,
        &[&hosts[&B1], &hosts[&B2]],
        &[&hosts[&S1], &hosts[&S2]],
    );
    let users = Users::with_sessions(&lab);
    let install_everywhere = |packages: &str| {
        for step in steps {
            let begun = now();
            let updated = Vec::from_iter(step.iter().map(|name| &hosts[name]));
            on_all(&updated, |host| update(host, packages));
            println!("{}: {packages} after {:.0?}", names(step), begun.elapsed());
            users.work_for(BETWEEN_STEPS);
        }
        let versions = hosts.values().map(|host| {
            let found = shell(host, "x2gobrokerctl doctor || :");
            assert!(found.ends_with("No problems found.\n"), "{found}");
            assert_eq!(shell(host, "systemctl --failed --no-legend"), "");
            shell(host, "x2gobrokerctl --version")
        });
        Vec::from_iter(versions)
    };
    let seen = users.log_in_during(|| {
        let [new, old] = [&new, &released].map(|packages| install_everywhere(packages));
        assert!(
            new.iter()
                .all(|version| version.contains(env!("CARGO_PKG_VERSION"))),
            "{new:?}"
        );
        assert!(old.iter().all(|version| !new.contains(version)), "{old:?}");
    });
    let order = steps.iter().map(|step| names(step));
    println!("{}: {seen}", order.collect::<Vec<_>>().join(", "));
    seen
}

fn names(hosts: &[HostName]) -> String {
    let names = hosts.iter().map(ToString::to_string);
    names.collect::<Vec<_>>().join(" and ")
}

/// Longer than ten rounds of gossip. After these, replicas decide which hosts have no agent.
const BETWEEN_STEPS: Duration = Duration::from_secs(20);

/// The downtime if all hosts are updated at once.
const LONGEST_GAP: Duration = Duration::from_secs(30);
