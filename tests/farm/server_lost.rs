//! Logins while a replica or a server is lost: none fails, or waits for what is gone. And revocations
//! that a lost server misses.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use tests::binaries::binary;
use tests::lab::{Call, HostName, Lab, SERVICE, farm_user};
use tests::process::{Process, command, run};
use tests::wait::{Progress, now, wait_until};

use crate::mesh::{IDENTITY, program};
use crate::site::LabSite;

const KILLED: HostName = HostName::broker(1);
const OTHER: HostName = HostName::broker(2);
const LOST: HostName = HostName::server(2);

#[test]
#[ignore = "needs root and X2Go software"]
fn no_login_fails_or_waits_when_a_replica_or_server_is_lost() {
    // These users keep reservations from earlier logins, which they would wait for by default.
    let mut site = LabSite::open(&[("global", "other-server-after", "0")]);
    let mut users = Users::default();
    check_logins(&site, &mut users);
    check_reservations(&site);
    check_killed_replica(&mut site, &mut users);
    check_loss(&mut site, &mut users, |site| site.kill_agent(LOST));
    site.start_agent(LOST);
    check_recovery(&site, &mut users);
    let _services = follow_revocations(&site.lab, LOST);
    check_loss(&mut site, &mut users, |site| {
        site.lab.cut_off(LOST).unwrap();
    });
    let mut revoke = command(binary("x2gobroker-ca").unwrap());
    revoke.args(["revoke", "s3", "--dir"]);
    run(revoke.arg(site.lab.shared().join("ca"))).unwrap();
    site.lab.restore(LOST).unwrap();
    let begun = now();
    wait_until(|| {
        let learnt = site.agent(LOST).log_lines(&["using the new certificate"]);
        Progress::when(!learnt.is_empty(), || "it knows no revocation".to_owned())
    });
    println!("it knew the revocation after {:.1?}", begun.elapsed());
    assert!(begun.elapsed() < REVOCATION_TIMEOUT);
    check_recovery(&site, &mut users);
}

fn check_logins(site: &LabSite, users: &mut Users) {
    let brokers = site.lab.brokers();
    for broker in &brokers {
        let answer = site.caller.list(*broker, "alice").answer.unwrap();
        assert!(answer.granted, "{broker}: {answer:?}");
        let farm = answer.profile("farm").unwrap();
        assert_eq!(farm.option("name"), Some("Farm"), "{broker}: {answer:?}");
    }
    let logins = users.log_in(site, &brokers, 60);
    println!("alternating between the brokers: {}", logins.summary());
    // The three hosts are equal, so each gets a fair share.
    for server in site.lab.servers() {
        assert!((5..50).contains(&logins.at(server)), "{logins:?}");
        let kb = site.agent(server).rss_kb().unwrap();
        println!("agentd on {server}: {kb} KiB resident");
        assert!(kb <= 40 * 1024);
    }
}

/// A user with a reservation gets the same server through the other replica.
fn check_reservations(site: &LabSite) {
    for number in 380..400 {
        let user = farm_user(number);
        let calls = [KILLED, OTHER].map(|broker| site.caller.select(broker, &user, "farm"));
        let [first, second] = calls.each_ref().map(|call| call.server().unwrap());
        assert_eq!(first, second, "{user}");
    }
}

fn check_killed_replica(site: &mut LabSite, users: &mut Users) {
    let select = |site: &LabSite, broker| site.caller.select(broker, "alice", "farm");
    let reserved = select(site, KILLED).server().unwrap().to_owned();
    site.replica(KILLED).kill().unwrap();
    let next = select(site, OTHER);
    println!("the next request, through {OTHER}: {:.1?}", next.took);
    assert_eq!(next.server().unwrap(), reserved);
    // The dead replica's port refuses connections, so clients try the next address immediately.
    let closed = select(site, KILLED);
    println!("{KILLED} refuses after {:.1?}", closed.took);
    assert!(closed.answer.is_err(), "{closed:?}");
    let alone = users.log_in(site, &[OTHER], 40);
    println!("through {OTHER} alone: {}", alone.summary());

    let begun = now();
    site.start_replica(KILLED);
    site.wait_until_placing(KILLED);
    println!("{KILLED} serves again after {:.1?}", begun.elapsed());
    // After some seconds without a session, a request is another attempt, and gets another server.
    let reserved = select(site, OTHER).server().unwrap().to_owned();
    assert_eq!(select(site, KILLED).server().unwrap(), reserved);
}

/// Logs users in before, during and after the loss of `LOST`, which `lose` causes.
fn check_loss(site: &mut LabSite, users: &mut Users, lose: impl FnOnce(&mut LabSite)) {
    let brokers = site.lab.brokers();
    let before = users.log_in(site, &brokers, 60);
    println!("before:          {}", before.summary());
    assert!(before.at(LOST) > 0, "{before:?}");
    let n_left = |site: &LabSite, broker| {
        let left = ["member left", &format!("node={LOST}")];
        site.logged(broker, &left).len()
    };
    let left_before = brokers
        .iter()
        .map(|broker| (*broker, n_left(site, *broker)));
    let left_before: Vec<(HostName, usize)> = left_before.collect();

    lose(site);
    let begun = now();
    let mut during = Logins::default();
    let mut dropped = BTreeSet::new();
    while dropped.len() < brokers.len() && begun.elapsed() < DROP_TIMEOUT {
        users.log_in_next(site, &brokers, &mut during);
        for (broker, n_before) in &left_before {
            if n_left(site, *broker) > *n_before && dropped.insert(*broker) {
                println!("{broker} dropped the server after {:.1?}", begun.elapsed());
            }
        }
        // Interval between logins.
        thread::sleep(PACE);
    }
    println!("during the loss: {}", during.summary());
    let after = users.log_in(site, &brokers, 30);
    println!("after the drop:  {}", after.summary());
    for logins in [&during, &after] {
        assert_eq!(logins.at(LOST), 0, "{logins:?}");
        let waited = logins.slowest().saturating_sub(before.median());
        assert!(waited <= WAIT_TIMEOUT, "a login waited {waited:?} more");
    }
    assert_eq!(dropped.len(), brokers.len(), "a broker lists the server");
}

/// Starts the CA service, and the service that gets the list of revoked certificates for `host`.
fn follow_revocations(lab: &Lab, host: HostName) -> [Process; 2] {
    let ca = format!("{}/ca", Lab::SHARED);
    let serve = [&program("x2gobroker-ca"), "serve", "--dir", &ca];
    let mut ca = lab.start(KILLED, "root", "ca", &serve).unwrap();
    let ready = ["the CA service is ready"];
    ca.wait_for_log(&ready).unwrap();
    let address = format!("{}:7467\n", Lab::address(KILLED));
    let (folder, _) = IDENTITY.rsplit_once('/').unwrap();
    lab.write(host, "root", &format!("{IDENTITY}/ca-address"), &address)
        .unwrap();
    // As x2gobroker-join creates it.
    lab.exec(host, "root", &["chown", SERVICE, IDENTITY])
        .unwrap();
    let renew = [&program("x2gobroker-renew"), "--dir", folder];
    [ca, lab.start(host, "root", "renew", &renew).unwrap()]
}

/// Waits until every replica places sessions on `LOST` again.
fn check_recovery(site: &LabSite, users: &mut Users) {
    let begun = now();
    for broker in site.lab.brokers() {
        wait_until(|| {
            let logins = users.log_in(site, &[broker], 1);
            Progress::when(logins.at(LOST) > 0, || format!("{logins:?}"))
        });
        println!("used again by {broker} after {:.1?}", begun.elapsed());
    }
}

/// The farm users, who log in one after the other.
#[derive(Debug, Default)]
struct Users {
    n_logins: usize,
}

/// Results of successful logins.
#[derive(Debug, Default)]
struct Logins {
    took: Vec<Duration>,
    servers: BTreeMap<String, usize>,
}

impl Users {
    /// Logs in the next user, alternating between these replicas.
    fn log_in_next(&mut self, site: &LabSite, brokers: &[HostName], logins: &mut Logins) {
        self.n_logins += 1;
        let number = u32::try_from(1 + self.n_logins % N_USERS).unwrap();
        let broker = brokers[self.n_logins % brokers.len()];
        logins.add(&site.caller.select(broker, &farm_user(number), "farm"));
    }

    fn log_in(&mut self, site: &LabSite, brokers: &[HostName], count: usize) -> Logins {
        let mut logins = Logins::default();
        for _ in 0..count {
            self.log_in_next(site, brokers, &mut logins);
        }
        logins
    }
}

impl Logins {
    fn add(&mut self, call: &Call) {
        self.took.push(call.took);
        let server = call.server().unwrap().to_owned();
        *self.servers.entry(server).or_default() += 1;
    }

    /// Returns the number of users who were sent to `server`.
    fn at(&self, server: HostName) -> usize {
        let n_logins = self.servers.get(&server.to_string());
        n_logins.copied().unwrap_or(0)
    }

    fn median(&self) -> Duration {
        let mut sorted = self.took.clone();
        sorted.sort_unstable();
        sorted[sorted.len() / 2]
    }

    fn slowest(&self) -> Duration {
        self.took.iter().max().copied().unwrap_or_default()
    }

    fn summary(&self) -> String {
        let (median, slowest) = (self.median(), self.slowest());
        format!(
            "{:?}, p50 {median:.1?}, slowest {slowest:.1?}",
            self.servers
        )
    }
}

/// Fewer than there are, since some log in otherwise.
const N_USERS: usize = 370;
/// Twenty logins per second, as on a busy morning in a large farm.
const PACE: Duration = Duration::from_millis(50);
/// The longest extra delay of a login due to a dead server: 250 ms, and the rest for a busy machine.
/// Without a deadline, a login would wait for minutes.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The failure detector needs several missed gossip rounds.
const DROP_TIMEOUT: Duration = Duration::from_secs(120);
/// 10 s according to docs/guarantees.md; the rest is for a busy machine.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(60);
