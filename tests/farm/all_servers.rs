//! `x2golistsessions --all-servers` with the sessions of the whole farm, and session limits that
//! depend on it.

use serde_json::Value;
use tests::lab::{HostName, Lab};
use tests::wait::{Progress, now, wait_until};

use crate::forged_sessions::add_session;
use crate::mesh::operate_farm;
use crate::site::{BROKER, LabSite, Setup};

const S1: HostName = HostName::server(1);
const S2: HostName = HostName::server(2);
const LIMITS: &str = "sed -i 's/^\\[limit users\\]/&\\nalice=2/' /etc/x2go/x2goserver.conf";
const START: &[&str] = &[
    "env",
    "X2GO_CLIENT=10.77.0.20",
    "x2gostartagent",
    "800x600",
    "lan",
    "16m-jpeg-9",
    "unix-kde-depth_24",
    "us",
    "pc105/us",
    "0",
    "R",
    "TERMINAL",
];

#[test]
#[ignore = "needs root and X2Go software"]
fn users_list_their_sessions_on_all_servers_and_limits_count_them() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        ..Setup::default()
    });
    let (_, _here) = add_session(&site.lab, S1, "alice", 60);
    let (there_id, _there) = add_session(&site.lab, S2, "alice", 61);
    let list = |lab: &Lab, user: &str| {
        let listing = ["sh", "-c", "x2golistsessions --all-servers 2>&1"];
        without_ages(&lab.exec(S1, user, &listing).unwrap())
    };

    let (first, second) = wait_until(|| {
        let listing = list(&site.lab, "alice");
        match listing.split_once('\n') {
            Some((first, second)) if !second.is_empty() => {
                Progress::Ready((format!("{first}\n"), second.to_owned()))
            }
            _ => Progress::NotYet(listing),
        }
    });
    let original = ["/usr/bin/x2golistsessions"];
    let original = site.lab.exec(S1, "alice", &original).unwrap();
    assert_eq!(first, without_ages(&original));
    let fields: Vec<&str> = second.trim_end_matches('\n').split('|').collect();
    assert_eq!(fields.len(), 16, "{second}");
    assert_eq!(fields[..5], ["", &there_id, "61", "s2", "S"]);
    assert_eq!(fields[6], "", "no cookie");
    assert_eq!(list(&site.lab, "bob"), "");
    // X2Go Client lists sessions without arguments.
    let plain = site.lab.exec(S1, "alice", &["x2golistsessions"]).unwrap();
    assert_eq!(without_ages(&plain), first);

    let all = operate_farm(&site.lab, &["sessions", "--json"]);
    assert!(!all.contains("c0ffee"), "a cookie: {all}");
    let all: Vec<Value> = serde_json::from_str(&all).unwrap();
    let all: Vec<_> = all
        .iter()
        .map(|session| [&session["node"], &session["user"], &session["state"]])
        .collect();
    assert_eq!(
        all,
        [["s1", "alice", "suspended"], ["s2", "alice", "suspended"]]
    );

    site.lab.exec(S1, "root", &["sh", "-c", LIMITS]).unwrap();
    let refused = site.lab.exec(S1, "alice", START).unwrap_err();
    assert!(format!("{refused:#}").contains("LIMIT"), "{refused:#}");

    site.replica(BROKER).kill().unwrap();
    let begun = now();
    assert_eq!(list(&site.lab, "alice"), first);
    println!("listed without brokers after {:.2?}", begun.elapsed());
    site.kill_agent(S1);
    assert_eq!(list(&site.lab, "alice"), first);
}

/// Returns the lines of x2golistsessions with an empty field 13, which grows by the second.
pub(crate) fn without_ages(listing: &str) -> String {
    let line = |line: &str| {
        let mut fields: Vec<&str> = line.split('|').collect();
        if let Some(age) = fields.get_mut(12) {
            *age = "";
        }
        fields.join("|")
    };
    listing.split_inclusive('\n').map(line).collect()
}
