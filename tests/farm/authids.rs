//! AUTHIDs with replicas whose clocks differ: each is valid once, on any replica, also after the one that
//! issued it was killed.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use broker::auth::authid::{Draft, begin};
use broker::config::Mechanism;
use pki::Identity;
use proto::BrokerUser;
use runtime::Clock;
use tests::lab::{CLIENT_HOST, HostName, Lab};
use tests::wait::{Progress, now, wait_until};

use crate::mesh::IDENTITY;
use crate::requests::{REFUSAL, USED_BEFORE, granted, list, log_in, select, status};
use crate::site::{LabSite, Setup};

const B1: HostName = HostName::broker(1);
const B2: HostName = HostName::broker(2);
const B3: HostName = HostName::broker(3);

#[test]
#[ignore = "needs root and X2Go software"]
fn authids_work_once_on_any_replica() {
    let mut site = LabSite::up(Setup {
        brokers: 3,
        servers: 3,
        settings: &[REFUSAL],
        clocks: &[(B2, 60), (B3, -30)],
        ..Setup::default()
    });
    check_clocks(&site);
    check_replay_is_refused(&site, B1, [B2, B3]);
    check_replay_is_refused(&site, B2, [B1, B3]);
    check_replay_is_refused(&site, B3, [B1, B2]);
    check_replica_needs_the_authservice(&site);
    check_killed_replica(&mut site);
}

/// The timestamps in the logs prove that the clocks differ.
fn check_clocks(site: &LabSite) {
    let dates = [B1, B2, B3].map(|broker| clock_of(site, broker));
    println!("seconds of the hour as logged: {dates:?}");
    let ahead = |of: usize, to: usize| (3600 + dates[of] - dates[to]) % 3600;
    assert!((50..75).contains(&ahead(1, 0)), "{dates:?}");
    assert!((15..40).contains(&ahead(0, 2)), "{dates:?}");
}

/// A replica can sign AUTHIDs for any user with its own key, but agents do not accept them.
fn check_replica_needs_the_authservice(site: &LabSite) {
    let answer_to = |authid: &str| site.ask(B1, &select("alice", authid)).answer.unwrap().text;
    let words = [
        "refused to act for a user",
        "no proof that alice has logged in",
    ];
    // A busy machine may not answer in the 250 ms that a replica waits for an agent.
    wait_until(|| {
        let answer = answer_to(&signed(&identity(site, B1)));
        assert!(answer.contains("no-X2Go-Server-available"), "{answer}");
        let servers = site.lab.servers().into_iter();
        let refusals = servers.flat_map(|server| site.agent(server).log_lines(&words));
        Progress::when(refusals.count() > 0, || answer)
    });
    wait_until(|| {
        let answer = answer_to(&log_in(site, B1, "alice"));
        Progress::when(answer.contains("SERVER:s"), || answer)
    });
}

/// AUTHIDs stay valid after the replica that issued them was killed.
fn check_killed_replica(site: &mut LabSite) {
    let n_checked = |site: &LabSite| ["carol", "bob"].map(|user| site.n_passwords_checked(user));
    let before = n_checked(site);
    let mut authid = log_in(site, B1, "carol");
    let mut turn = 0;
    // Each answer contains the AUTHID for the next request.
    let mut send_requests =
        |site: &LabSite, brokers: &[HostName], n: usize, authid: &mut String| {
            for _ in 0..n {
                turn += 1;
                let broker = brokers[turn % brokers.len()];
                let form = match turn % 2 {
                    0 => list("carol", "", authid),
                    _ => select("carol", authid),
                };
                *authid = granted(&site.ask(broker, &form)).unwrap();
            }
        };
    send_requests(site, &[B1, B2, B3], 30, &mut authid);

    // Issued by the first replica, and not used before that replica is killed.
    let bobs = log_in(site, B1, "bob");
    authid = granted(&site.ask(B1, &select("carol", &authid))).unwrap();
    site.replica(B1).kill().unwrap();
    let killed = now();
    send_requests(site, &[B2, B3], 1, &mut authid);
    println!("first answer {:.1?} after SIGKILL", killed.elapsed());
    send_requests(site, &[B2, B3], 29, &mut authid);

    // After a restart the replica still accepts unused AUTHIDs that it issued before.
    site.start_replica(B1);
    let form = [("task", "testcon"), ("user", "bob"), ("authid", &*bobs)];
    wait_until(|| {
        let call = site.ask(B1, &form);
        Progress::when(status(&call) == 200, || format!("{call:?}"))
    });
    granted(&site.ask(B1, &select("bob", &bobs))).unwrap();
    send_requests(site, &[B1, B2, B3], 30, &mut authid);
    let after = n_checked(site);
    assert_eq!(after, before.map(|n_before| n_before + 1));
}

/// Uses an AUTHID at one replica, and waits until the others refuse it.
fn check_replay_is_refused(site: &LabSite, broker: HostName, others: [HostName; 2]) {
    let authid = log_in(site, broker, "alice");
    granted(&site.ask(broker, &list("alice", "", &authid))).unwrap();
    let used = now();
    let at_once = site.ask(broker, &list("alice", "", &authid));
    assert_eq!(status(&at_once), 401);
    site.wait_until_logged(broker, &[USED_BEFORE]);
    for other in others {
        // testcon does not consume the AUTHID, so this loop can't cause the refusal itself.
        let form = [("task", "testcon"), ("user", "alice"), ("authid", &*authid)];
        wait_until(|| {
            let call = site.ask(other, &form);
            Progress::when(status(&call) == 401, || format!("{call:?}"))
        });
        println!(
            "used at {broker}, refused at {other} {:.2?} later",
            used.elapsed()
        );
        let replayed = site.ask(other, &select("alice", &authid));
        assert_eq!(status(&replayed), 401, "{other}");
    }
}

/// Returns an AUTHID of alice at the client host.
fn signed(identity: &Identity) -> String {
    let now = runtime::milliseconds(Clock::system().since_epoch());
    let alice = BrokerUser::parse("alice").unwrap();
    let client = Lab::address(CLIENT_HOST).into();
    let timeout = Duration::from_secs(36_000);
    let facts = begin(Some(&alice), client, now, timeout).unwrap();
    let draft = Draft::new(facts, MAIN, &Mechanism::Pam).unwrap();
    draft.sign(identity).unwrap().expose().to_owned()
}

fn identity(site: &LabSite, host: HostName) -> Identity {
    let folder = site.lab.outside_path(host, IDENTITY).unwrap();
    // The key file must belong to the user who reads it.
    let own = tempfile::tempdir().unwrap();
    for name in ["leaf.crt", "leaf.key", "roots.pem"] {
        let copy = own.path().join(name);
        fs::write(&copy, fs::read(folder.join(name)).unwrap()).unwrap();
        fs::set_permissions(copy, fs::Permissions::from_mode(0o600)).unwrap();
    }
    pki::load_identity(own.path(), &Clock::system()).unwrap()
}

/// Returns the time of the replica's last log line, in seconds of the hour.
fn clock_of(site: &LabSite, broker: HostName) -> u32 {
    let _ = site.ask(broker, &list("nobody-here", "", "y"));
    let lines = site.logged(broker, &["access denied"]);
    let line = lines.last().unwrap();
    // 2026-11-22T13:45:15.…Z
    let two = |at: usize| line[at..at + 2].parse::<u32>().unwrap();
    two(14) * 60 + two(17)
}

/// The name of the main broker is empty.
const MAIN: &str = "";
