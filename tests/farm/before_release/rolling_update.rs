//! A farm of the last released version is updated while users log in, in any order, and taken back again.

mod browsers;
mod locked_desktop;

use std::collections::BTreeMap;
use std::time::Duration;

use tests::lab::{Booted, HostName, Lab};
use tests::wait::{Progress, now, wait_until};

use self::browsers::Browsers;
use super::logins::{Seen, Users};
use crate::packaged_hosts::{
    ON_SERVER, boot, install, join_command, on_all, set_up, shell, start_x2goserver, system, up,
    update, wait_until_ready,
};
use crate::separate_accounts::assert_separate;
use crate::versions::{RELEASED, share_new, share_released};

const B1: HostName = HostName::broker(1);
const B2: HostName = HostName::broker(2);
const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn clients_and_browsers_go_on_during_an_update_of_servers_and_brokers_in_turn() {
    let lab = up(2, 2);
    let farm = Farm::of_released_version(&lab);
    let browsers = Browsers::start(&lab, &farm.hosts, "@all");
    let steps: [&[HostName]; 4] = [&[S1], &[B1], &[S2], &[B2]];
    let seen = browsers.log_in_during(|worker| farm.update_and_go_back(&steps, worker));
    seen.assert_unnoticed();
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn desktops_go_on_during_an_update_of_a_host_that_is_ca_broker_and_server() {
    let lab = up(2, 2);
    let farm = Farm::of_released_version(&lab);
    let first = &farm.hosts[&B1];
    let [_, released] = &farm.packages;
    start_x2goserver(first);
    install(first, released, ON_SERVER);
    for role in ["agent", "operator"] {
        let options = format!("--role {role} --node broker1");
        shell(first, &join_command(first, &options));
    }
    wait_until_ready(first, "broker1");
    // As docs/install.md asks for such a host.
    shell(first, "x2gobroker-setup --separate-accounts");
    assert_separate(first);
    let browsers = Browsers::start(&lab, &farm.hosts, "broker1");
    let steps: [&[HostName]; 4] = [&[B1], &[B2], &[S1], &[S2]];
    let seen = browsers.log_in_during(|worker| farm.update_and_go_back(&steps, worker));
    seen.assert_unnoticed();
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn update_of_all_hosts_at_once_interrupts_logins_only_for_seconds() {
    let seen =
        Farm::of_released_version(&up(2, 2)).update_and_go_back(&[&[B1, B2, S1, S2]], &mut || {});
    assert!(seen.longest_gap < LONGEST_GAP, "{seen:#?}");
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Update,
    Downgrade,
}

struct Farm<'a> {
    hosts: BTreeMap<HostName, Booted<'a>>,
    users: Users,
    /// The folders with the packages of this version, and of the released one.
    packages: [String; 2],
}

impl<'a> Farm<'a> {
    fn of_released_version(lab: &'a Lab) -> Self {
        let released = share_released(lab);
        let system = system("ready-12");
        let hosts = BTreeMap::from([B1, B2, S1, S2].map(|name| (name, boot(lab, name, &system))));
        set_up(
            &released,
            &[&hosts[&B1], &hosts[&B2]],
            &[&hosts[&S1], &hosts[&S2]],
        );
        Self {
            hosts,
            users: Users::with_sessions(lab),
            packages: [share_new(lab), released],
        }
    }

    /// Updates the hosts of each step at once. Then goes back, in the same order.
    fn update_and_go_back(&self, steps: &[&[HostName]], after_step: &mut dyn FnMut()) -> Seen {
        let install_everywhere = |direction| {
            for step in steps {
                let begun = now();
                let updated = Vec::from_iter(step.iter().map(|name| &self.hosts[name]));
                on_all(&updated, |host| self.replace_packages(host, direction));
                println!(
                    "{}: {direction:?} after {:.0?}",
                    names(step),
                    begun.elapsed()
                );
                self.users.work_for(BETWEEN_STEPS);
                after_step();
            }
            let versions = self.hosts.values().map(|host| {
                // On a busy machine, a check can miss its deadline.
                let found = wait_until(|| match shell(host, "x2gobrokerctl doctor || :") {
                    late if late.contains("does not end") => Progress::NotYet(late),
                    found => Progress::Ready(found),
                });
                assert!(found.ends_with("No problems found.\n"), "{found}");
                assert_eq!(shell(host, "systemctl --failed --no-legend"), "");
                shell(host, "x2gobrokerctl --version")
            });
            Vec::from_iter(versions)
        };
        let seen = self.users.log_in_during(|| {
            let [new, old] = [Direction::Update, Direction::Downgrade].map(install_everywhere);
            let is_new = |version: &String| !version.contains(RELEASED);
            assert!(new.iter().all(is_new), "{new:?}");
            assert!(!old.iter().any(is_new), "{old:?}");
        });
        let order = steps.iter().map(|step| names(step));
        println!("{}: {seen}", order.collect::<Vec<_>>().join(", "));
        seen
    }

    /// On a broker that is also a server, the accounts must stay separate.
    fn replace_packages(&self, host: &Booted<'_>, direction: Direction) {
        let [new, released] = &self.packages;
        match direction {
            Direction::Update => update(host, new),
            Direction::Downgrade => update(host, released),
        }
        let identities = ["ls", "/etc/x2go/pki/agent", "/etc/x2go/pki/broker"];
        if host.exec(&identities).is_ok() {
            assert_separate(host);
        }
    }
}

fn names(hosts: &[HostName]) -> String {
    let names = hosts.iter().map(ToString::to_string);
    names.collect::<Vec<_>>().join(" and ")
}

/// Longer than ten rounds of gossip. After these, replicas decide which hosts have no agent.
const BETWEEN_STEPS: Duration = Duration::from_secs(20);

/// The downtime if all hosts are updated at once.
const LONGEST_GAP: Duration = Duration::from_secs(30);
