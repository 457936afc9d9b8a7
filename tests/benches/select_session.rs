//! Response time and rate of `selectsession`.
//!
//! `cargo bench -p tests --bench select_session`. Real processes on the loopback interface: one
//! `x2gobroker-daemon` with HTTPS, and three `x2gobroker-agentd` with SQLite session databases. For
//! each request the replica calls one agent (`Admit`, over mutual TLS).
//!
//! * *first*: new users. The replica ranks the servers and the agent reserves a session. Each user
//!   logs in once, so their number is limited to what three servers accept at a time.
//! * *again*: half of the users have a reservation, the others a suspended session, and all log in
//!   repeatedly. This happens when clients restart, or in the morning when users resume yesterday's
//!   sessions. The agent checks whether its session database has changed, then confirms the
//!   reservation or returns the session record.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, mb, ms, note};
use tests::bench::simulated_agents::request;
use tests::site::{BROKER, LoopbackSite, Server};
use tests::wait::{Progress, wait_until};

/// The limit of the median with one client.
const P50: Duration = Duration::from_millis(2);
/// The minimum rate with eight clients on two cores.
const PER_SECOND: f64 = 1000.0;
/// The memory limit of an agent at the end.
const AGENT_MB: u64 = 25;

fn main() -> anyhow::Result<ExitCode> {
    headline(format!(
        "selectsession over keep-alive HTTPS, one broker and three agents; {}",
        machine()
    ));
    let site = LoopbackSite::create();
    let mut replica = site.https_replica(BROKER, site.replica(BROKER, &[]), PROFILES);
    let endpoint = site.endpoint(&mut replica)?;
    let servers =
        SERVERS.map(|server| site.fast_server(server, site.agent(server, &[replica.mesh])));
    let resuming = suspend_sessions(&servers)?;
    replica.wait_for_servers(servers.len());
    // The first three users have their sessions on different servers. Once all can resume them, the
    // replica is connected to all agents.
    let first = resuming.get(..servers.len()).context("too few users")?;
    wait_until(|| Progress::retry(endpoint.send_each(first, is_resumed).map(drop)));

    let mut targets = PerformanceTargets::new("selectsession");
    let mut users = users("new", N_NEW_USERS);
    let first = endpoint.send_each(&users, is_placed)?;
    note(format!(
        "first: p50 {}, p99 {}",
        ms(first.p50()),
        ms(first.quantile(990))
    ));
    targets.at_most("first, p50 with 1 client", first.p50(), P50);
    users.extend(resuming);
    let bare = site.bare_handler(&endpoint, &select("new000"))?;
    for n_clients in [1, 2, 4, 8] {
        let cpu = || {
            let of_agents = servers.iter().map(|server| server.agent.cpu());
            anyhow::Ok(replica.process.cpu()? + of_agents.sum::<anyhow::Result<Duration>>()?)
        };
        let [again, _bare] = endpoint.compare(&bare, n_clients, &users, is_placed, cpu)?;
        if n_clients == 1 {
            targets.at_most("again, p50 with 1 client", again.p50(), P50);
        }
        if n_clients == 8 {
            targets.at_least_per_second("again, 8 clients", again.per_second(), PER_SECOND);
        }
    }

    headline("resident memory at the end");
    note(format!("broker: {}", mb(replica.process.rss_kb()?)));
    for Server { agent, .. } in &servers {
        targets.at_most_mb(
            &format!("agent {}", agent.name()),
            agent.rss_kb()?,
            AGENT_MB,
        );
    }
    Ok(targets.finish())
}

/// Creates users with one suspended session each, distributed over all servers. Returns their
/// requests.
fn suspend_sessions(servers: &[Server]) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut requests = Vec::new();
    for (number, server) in (0..N_RESUMING).zip(servers.iter().cycle()) {
        let user = format!("old{number:03}");
        let display = 50 + number / u16::try_from(servers.len())?;
        let id = server.sessions.run(&user, display)?;
        server.sessions.suspend(&id)?;
        requests.push(select(&user));
    }
    Ok(requests)
}

fn users(kind: &str, count: u16) -> Vec<Vec<u8>> {
    (0..count)
        .map(|number| select(&format!("{kind}{number:03}")))
        .collect()
}

fn select(user: &str) -> Vec<u8> {
    request("selectsession", user)
}

fn is_resumed(answer: &[u8]) -> anyhow::Result<()> {
    contains(answer, "SESSION_INFO:")
}

/// All server names begin with "s".
fn is_placed(answer: &[u8]) -> anyhow::Result<()> {
    contains(answer, "SERVER:s")
}

fn contains(answer: &[u8], wanted: &str) -> anyhow::Result<()> {
    let mut parts = answer.windows(wanted.len());
    let is_there = parts.any(|bytes| bytes == wanted.as_bytes());
    ensure!(
        is_there,
        "no {wanted} in {}",
        String::from_utf8_lossy(answer)
    );
    Ok(())
}

const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER
usebrokerpass=true

[farm]
name=Farm
host=s1,s2,s3
";
/// Fewer than three servers accept at a time.
const N_NEW_USERS: u16 = 60;
const N_RESUMING: u16 = 60;
