//! A replica that starts while it can't reach any other member.

use std::time::Duration;

use tests::wait::{Progress, now, wait_for, wait_until};

use crate::mesh::STATE;
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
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

/// Longer than a replica waits until hosts without a known agent count as hosts that have none.
const WATCHED_FOR: Duration = Duration::from_secs(20);
