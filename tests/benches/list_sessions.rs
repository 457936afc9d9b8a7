//! Response time of `listsessions` with thirty session profiles of thirty hosts each.
//!
//! `cargo bench -p tests --bench list_sessions`. One real `x2gobroker-daemon` with HTTPS, and
//! thirty simulated X2Go servers with twenty sessions each. Each user has a session on one of the
//! servers, so the replica must check all hosts of each profile.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use pki::Role;
use tests::bench::DESKTOP_OPTIONS;
use tests::bench::performance_targets::{PerformanceTargets, headline, machine};
use tests::bench::simulated_agents::{Server, SimulatedAgents, request, user};
use tests::site::{BROKER, LoopbackSite};
use tests::wait::{Progress, wait_until};

/// The limit of the median with one client.
const P50: Duration = Duration::from_millis(2);
/// The limit of the median with one client, as a multiple of that of a bare handler.
const TIMES_BARE: u32 = 4;
const N_PROFILES: usize = 30;
const N_HOSTS: usize = 30;

fn main() -> anyhow::Result<ExitCode> {
    headline(format!(
        "listsessions over keep-alive HTTPS, {N_PROFILES} profiles of {N_HOSTS} hosts; {}",
        machine()
    ));
    let site = LoopbackSite::create();
    let servers = Server::many(N_HOSTS, N_SESSIONS)?;
    let mut replica = site.https_replica(BROKER, site.replica(BROKER, &[]), &profiles(&servers));
    let endpoint = site.endpoint(&mut replica)?;
    let mut simulated = SimulatedAgents::start(&site, servers)?;
    simulated.gossip_with(replica.mesh, Role::Broker);
    replica.wait_for_servers(N_HOSTS);
    // Each user has one session.
    let last = N_HOSTS * N_SESSIONS - 1;
    wait_until(|| {
        let requests = [list(last)];
        Progress::retry(endpoint.send_each(&requests, has_session).map(drop))
    });

    let mut targets = PerformanceTargets::new("listsessions");
    let users: Vec<Vec<u8>> = (0..=last).map(list).collect();
    let bare = site.bare_handler(&endpoint, &list(last))?;
    for n_clients in [1, 8] {
        let cpu = || replica.process.cpu();
        let [answers, reference] = endpoint.compare(&bare, n_clients, &users, is_complete, cpu)?;
        if n_clients == 1 {
            targets.at_most("p50 with 1 client", answers.p50(), P50);
            let limit = TIMES_BARE * reference.p50();
            targets.at_most("p50 compared with bare", answers.p50(), limit);
        }
    }
    Ok(targets.finish())
}

fn profiles(servers: &[Server]) -> String {
    let hosts: Vec<&str> = servers.iter().map(|server| server.node.as_str()).collect();
    let hosts = hosts.join(",");
    let profiles = (0..N_PROFILES).map(|number| {
        format!(
            "[profile{number:02}]\nname=Profile {number}\nhost={hosts}\nuser=BROKER_USER\n\
             usebrokerpass=true\nexport=\nkbdtype=auto\n{DESKTOP_OPTIONS}\n"
        )
    });
    profiles.collect()
}

fn list(number: usize) -> Vec<u8> {
    request("listsessions", &user(number))
}

fn has_session(answer: &[u8]) -> anyhow::Result<()> {
    let text = String::from_utf8_lossy(answer);
    ensure!(text.contains("\nstatus="), "no session: {text}");
    is_complete(answer)
}

fn is_complete(answer: &[u8]) -> anyhow::Result<()> {
    ensure!(
        answer.ends_with(b"END_USER_SESSIONS\n"),
        "the list is incomplete: {}",
        String::from_utf8_lossy(answer)
    );
    Ok(())
}
const N_SESSIONS: usize = 20;
