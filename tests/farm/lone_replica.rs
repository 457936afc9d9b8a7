//! A replica that starts while it can't reach any other member.

use std::time::Duration;

use tests::lab::HostName;
use tests::wait::{Progress, now, wait_for, wait_until};

use crate::mesh::{STATE, program};
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn replica_that_starts_alone_waits_for_the_agents_that_it_knows() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        open: true,
        ..Setup::default()
    });
    site.wait_until_placing(BROKER);
    wait_until(|| {
        let saved = site.script(BROKER, &format!("cat {STATE}/servers || true"));
        let has_both = ["s1", "s2"].iter().all(|name| saved.contains(name));
        Progress::when(has_both, || format!("saved: {saved}"))
    });
    site.replica(BROKER).kill().unwrap();
    for server in site.lab.servers() {
        site.lab.cut_off(server).unwrap();
    }
    site.start_replica(BROKER);
    let listening = ["listening for HTTP"];
    site.replica(BROKER).wait_for_log(&listening).unwrap();
    let selected = |site: &LabSite| {
        let call = site.caller.select(BROKER, "alice", "farm");
        let server = call.server().unwrap().to_owned();
        Progress::when(["s1", "s2"].contains(&&*server), || server)
    };
    let handed_out = wait_for(WATCHED_FOR, || selected(&site));
    assert!(
        handed_out.is_err(),
        "a server was selected without its agent"
    );

    for server in site.lab.servers() {
        site.lab.restore(server).unwrap();
    }
    let begun = now();
    wait_until(|| selected(&site));
    println!("a server was selected after {:.1?}", begun.elapsed());
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn new_broker_refuses_clients_until_it_has_reached_the_farm() {
    let mut site = LabSite::up(Setup {
        brokers: 2,
        servers: 1,
        ssh: true,
        ..Setup::default()
    });
    let others = [HostName::broker(2), HostName::server(1)];
    site.replica(BROKER).kill().unwrap();
    site.script(BROKER, &format!("rm -f {STATE}/servers {STATE}/sessions"));
    for host in others {
        site.lab.cut_off(host).unwrap();
    }
    site.start_replica(BROKER);
    site.wait_until_logged(BROKER, &["refuses clients until another member"]);
    let ssh = program("x2gobroker-ssh");
    let ask = format!(
        "curl -so /dev/null {BROKER}:8080/plain/; echo $?; {ssh} --task listsessions >/dev/null 2>&1; echo $?"
    );
    let exit_codes = || site.lab.exec(BROKER, "alice", &["sh", "-c", &ask]).unwrap();
    assert_eq!(exit_codes(), "7\n69\n");

    site.lab.restore(HostName::server(1)).unwrap();
    wait_until(|| Progress::when(exit_codes() == "0\n0\n", exit_codes));
}

/// Longer than a replica waits until hosts without a known agent count as hosts that have none.
const WATCHED_FOR: Duration = Duration::from_secs(20);
