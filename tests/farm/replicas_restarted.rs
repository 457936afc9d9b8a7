//! Logins while systemd restarts the replicas one after the other.
//!
//! Each once by default; set `X2GOBROKER_ROUNDS=10` for more.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tests::lab::{Booted, Caller, HostName, farm_user};

use crate::site::LabSite;
use crate::units::{DAEMON, install_units, start};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn users_do_not_notice_restarts_of_replicas() {
    let mut mesh = LabSite::open(&[]);
    let brokers = mesh.lab.brokers();
    for broker in &brokers {
        mesh.replica(*broker).terminate().unwrap();
        let ended = mesh.replica(*broker).wait_exit().unwrap();
        assert_eq!(ended.code(), Some(0));
        install_units(&mesh.lab, *broker);
        let configure = ["sh", "-ec", CONFIGURE];
        mesh.lab.exec(*broker, "root", &configure).unwrap();
    }
    let booted = brokers.iter().map(|broker| {
        let booted = mesh.lab.boot(*broker).unwrap();
        start(&booted, &[DAEMON]);
        booted
    });
    let booted: Vec<Booted<'_>> = booted.collect();

    let done = AtomicBool::new(false);
    let (restarted, logins) = thread::scope(|scope| {
        let logins = scope.spawn(|| log_in_until(&done, &mesh.caller, &brokers));
        let mut replicas = (0..rounds()).flat_map(|_| &booted);
        // Type=notify: returns once the replica serves clients.
        let restart = ["systemctl", "restart", DAEMON];
        let restarted = replicas.try_for_each(|replica| replica.exec(&restart).map(drop));
        done.store(true, Ordering::Relaxed);
        (restarted, logins.join().unwrap())
    });
    println!("{logins:?}");
    let journals = || booted.iter().map(|replica| replica.journal(DAEMON));
    restarted.unwrap_or_else(|error| panic!("{error:#}\n{:?}", Vec::from_iter(journals())));
    let failures = &logins.failures;
    assert!(
        failures.is_empty(),
        "{failures:#?}\n{:?}",
        Vec::from_iter(journals())
    );
    let n_refused = logins.n_refused;
    assert!(n_refused > 0, "no login came while a broker was down");
}

#[derive(Debug, Default)]
struct Logins {
    servers: BTreeMap<String, usize>,
    /// Connections that a stopped replica refused, so that the next address was used.
    n_refused: usize,
    failures: Vec<String>,
}

/// Logs in one user after the other, each through the first address that accepts the connection.
fn log_in_until(done: &AtomicBool, caller: &Caller, brokers: &[HostName]) -> Logins {
    let mut logins = Logins::default();
    for number in (1..=N_USERS).cycle() {
        if done.load(Ordering::Relaxed) {
            break;
        }
        let user = farm_user(number);
        let first = number as usize % brokers.len();
        let addresses = brokers.iter().cycle().skip(first).take(brokers.len());
        let mut error = "no address accepts connections".to_owned();
        for broker in addresses {
            let call = caller.select(*broker, &user, "farm");
            match call.server() {
                Ok(server) if server.starts_with('s') => {
                    *logins.servers.entry(server.to_owned()).or_default() += 1;
                    error.clear();
                }
                Ok(server) => error = format!("{user} was sent to {server} by {broker}"),
                Err(refused) if format!("{refused:#}").contains("refused") => {
                    logins.n_refused += 1;
                    continue;
                }
                Err(other) => error = format!("{user}, {broker}: {other:#}"),
            }
            break;
        }
        if !error.is_empty() {
            logins.failures.push(error);
        }
    }
    logins
}

/// Returns how often each replica is restarted.
fn rounds() -> u32 {
    let rounds = std::env::var("X2GOBROKER_ROUNDS").ok();
    rounds.map_or(1, |rounds| rounds.parse().unwrap())
}

/// Moves the configuration to the paths of the package.
const CONFIGURE: &str = "
    install -m 644 /etc/x2go/broker/x2gobroker.conf /etc/x2go
    printf '[daemon]\\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\\n' >/etc/x2go/broker/defaults.conf";
const N_USERS: u32 = 390;
