//! Farms of 100 to 5,000 servers with 10,000 sessions: start, cost at rest, logins and restarts.
//!
//! `cargo bench -p tests --bench scale`, or with some sizes: `-- 100 500`. Real replicas and one real
//! agent; this process simulates the other servers and the clients, and needs about as much CPU time as
//! a replica. Prints how long a replica needs to know all servers, CPU time and memory of a replica and
//! the agent at rest, and latencies and CPU time of 1,000 logins in 10 s. With 1,000 servers, it also restarts all
//! agents within a minute while users log in. With 500, half of them fall silent at once.

use std::collections::HashMap;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use pki::Role;
use proto::{Load, NodeId};
use tests::bench::https::HttpsClient;
use tests::bench::load::{Answers, Endpoint};
use tests::bench::performance_targets::{
    PerformanceTargets, headline, machine, max_open_files, mb, ms, note,
};
use tests::bench::simulated_agents::{Server, SimulatedAgents, profile_of_all, request, user};
use tests::process::{Process, own_cpu};
use tests::site::{LoopbackSite, Replica};
use tests::wait::now;

const SIZES: [usize; 4] = [100, 500, 1000, 5000];
const N_SESSIONS: usize = 10_000;
/// Smaller farms have fewer sessions.
const MAX_OF_SERVER: usize = 100;
const N_REPLICAS: usize = 3;

fn main() -> anyhow::Result<ExitCode> {
    let sizes: Vec<usize> = std::env::args()
        .filter_map(|arg| arg.parse().ok())
        .collect();
    let sizes = if sizes.is_empty() {
        SIZES.into()
    } else {
        sizes
    };
    headline(machine());
    let mut targets = PerformanceTargets::new("large farms");
    let n_replicas = n_replicas(sizes.iter().copied().max().unwrap_or(0))?;
    let mut cpu_of_login = HashMap::new();
    for n_servers in sizes {
        cpu_of_login.insert(n_servers, measure(n_servers, n_replicas, &mut targets)?);
    }
    if let Some(small) = cpu_of_login.get(&500)
        && let Some(large) = cpu_of_login.get(&5000)
    {
        headline("5000 servers, compared with 500");
        targets.at_most_times("CPU time of a login", *large, *small, 1.3);
    }
    Ok(targets.finish())
}

/// Returns the number of replicas that the limit of open files allows in the largest farm. All farms get the
/// same, so that they can be compared.
fn n_replicas(n_servers: usize) -> anyhow::Result<usize> {
    // Each server has a listener, and a connection of each replica.
    let n_open = |n_replicas: usize| u64::try_from(n_servers * (1 + n_replicas) + 1000);
    let limit = max_open_files()?;
    let wanted = n_open(N_REPLICAS)?;
    ensure!(limit >= n_open(1)?, "run: ulimit -n {wanted}");
    Ok(if limit < wanted { 1 } else { N_REPLICAS })
}

/// Returns the CPU time that replicas need for a login.
fn measure(
    n_servers: usize,
    n_replicas: usize,
    targets: &mut PerformanceTargets,
) -> anyhow::Result<Duration> {
    headline(format!("{n_servers} servers, {n_replicas} broker(s)"));
    let site = LoopbackSite::create();
    let mut servers = Server::many(n_servers, MAX_OF_SERVER.min(N_SESSIONS / n_servers))?;
    for server in &mut servers {
        server.load = Some(LOAD);
    }
    let profiles = profile_of_all(&servers);
    let mut simulated = SimulatedAgents::start(&site, servers)?;
    let mut replicas: Vec<Replica> = Vec::new();
    for number in 1..=n_replicas {
        let seeds: Vec<_> = replicas.iter().map(|replica| replica.mesh).collect();
        let node = format!("broker{number}");
        let config = site.replica(&node, &seeds).in_lan();
        replicas.push(site.https_replica(&node, config, &profiles));
    }
    let began = now();
    for replica in &replicas {
        simulated.gossip_with(replica.mesh, Role::Broker);
    }
    for replica in &replicas {
        replica.wait_for_servers(n_servers);
    }
    let joined = began.elapsed();
    let node = NodeId::parse("real-server")?;
    let seeds: Vec<_> = replicas.iter().map(|replica| replica.mesh).collect();
    let server = site.fast_server(node.as_str(), site.agent(node.as_str(), &seeds).in_lan());
    simulated.gossip_with_agent(server.mesh, &node);
    let endpoints = replicas.iter_mut().map(|replica| site.endpoint(replica));
    let endpoints = endpoints.collect::<anyhow::Result<_>>()?;

    thread::sleep(SETTLE);
    let first = &replicas.first().context("no broker")?.process;
    let at_rest = cost_at_rest(first, &server.agent)?;
    // A replica follows every agent, so its cost grows with the farm. These limits leave a margin above the
    // figures in docs/performance.md, and detect regressions.
    match n_servers {
        500 => {
            targets.at_most_mb("memory of a broker", first.rss_kb()?, 80);
            targets.at_most_mb("memory of an agent", server.agent.rss_kb()?, 25);
        }
        1000 => {
            targets.at_most("all servers are known", joined, Duration::from_secs(10));
            targets.at_most_mb("memory of a broker", first.rss_kb()?, 120);
            targets.at_most_n("percent of a core at rest", at_rest.div_ceil(10), 10);
        }
        5000 => {
            note(format!("all servers are known after {joined:.1?}"));
            targets.at_most_mb("memory of a broker", first.rss_kb()?, 470);
            targets.at_most_n("percent of a core at rest", at_rest.div_ceil(10), 35);
        }
        _ => note(format!("all servers are known after {joined:.1?}")),
    }

    let clients = Clients {
        replicas: &replicas,
        endpoints,
    };
    headline("1,000 logins in 10 s");
    let logins = clients.log_in(0..N_LOGINS, Duration::from_millis(10))?;
    targets.at_most_n("errors", logins.n_refused, 0);
    let also_at_rest = logins.took * u32::try_from(at_rest * n_replicas)? / 1000;
    let cpu_of_login = logins.cpu.saturating_sub(also_at_rest) / u32::try_from(N_LOGINS)?;
    note(format!("CPU time of a login: {}", ms(cpu_of_login)));
    let most = N_SESSIONS / n_servers + logins.of_servers.values().max().unwrap_or(&0);
    let percent = most * n_servers * 100 / (N_SESSIONS + N_LOGINS);
    if n_servers == 500 {
        let p99 = logins.answers.quantile(990);
        targets.at_most("p99 of the logins", p99, Duration::from_millis(50));
        let what = "sessions of the fullest server, in percent of the average";
        targets.at_most_n(what, percent, 110);

        headline("half of the servers fall silent at once");
        simulated.silence_half();
        let logins = clients.log_in(N_LOGINS..N_LOGINS + 400, Duration::from_millis(10))?;
        targets.at_most_n("errors", logins.n_refused, 0);
    }
    if n_servers == 1000 {
        headline("all agents restart within a minute");
        simulated.restart_all(Duration::from_secs(60));
        let users = N_LOGINS..N_LOGINS + 650;
        let logins = clients.log_in(users, Duration::from_millis(100))?;
        targets.at_most_n("errors", logins.n_refused, 0);
    }
    let memory = mb(first.rss_kb()?);
    note(format!("memory of a broker at the end: {memory}"));
    Ok(cpu_of_login)
}

/// Prints the cost of a replica and an agent. Returns that of the replica, in permille of a core.
fn cost_at_rest(replica: &Process, agent: &Process) -> anyhow::Result<usize> {
    let began = now();
    let cpu = || anyhow::Ok((replica.cpu()?, agent.cpu()?, own_cpu()?));
    let before = cpu()?;
    thread::sleep(REST);
    let (after, took) = (cpu()?, began.elapsed());
    let of_replica = permille(after.0 - before.0, took);
    let of_agent = permille(after.1 - before.1, took);
    let of_simulation = permille(after.2 - before.2, took);
    let percent = |permille: usize| format!("{}.{} % of a core", permille / 10, permille % 10);
    let (replica, agent) = (mb(replica.rss_kb()?), mb(agent.rss_kb()?));
    note(format!(
        "broker at rest: {}, {replica}",
        percent(of_replica)
    ));
    note(format!("agent at rest: {}, {agent}", percent(of_agent)));
    note(format!("simulation: {}", percent(of_simulation)));
    Ok(of_replica)
}

fn permille(cpu: Duration, of: Duration) -> usize {
    usize::try_from(cpu.as_millis() * 1000 / of.as_millis().max(1)).unwrap_or(usize::MAX)
}

/// Clients of all replicas.
struct Clients<'a> {
    replicas: &'a [Replica],
    endpoints: Vec<Endpoint>,
}

struct Logins {
    answers: Answers,
    took: Duration,
    /// The CPU time of all replicas meanwhile.
    cpu: Duration,
    /// Users who got no server.
    n_refused: usize,
    of_servers: HashMap<String, usize>,
}

impl Clients<'_> {
    /// Logs in users without a session at fixed times, each with a new connection. Latencies count from
    /// these times.
    fn log_in(&self, users: std::ops::Range<usize>, every: Duration) -> anyhow::Result<Logins> {
        let (began, cpu) = (now(), self.cpu()?);
        let client = |first: usize| {
            let mut logins = Vec::new();
            for (idx, user) in users.clone().enumerate().skip(first).step_by(N_CLIENTS) {
                let due = every * u32::try_from(idx).unwrap_or(u32::MAX);
                thread::sleep(due.saturating_sub(began.elapsed()));
                let server = self.server_for(user).unwrap_or_else(|error| {
                    note(format!("user {user}: {error:#}"));
                    String::new()
                });
                logins.push((began.elapsed().saturating_sub(due), server));
            }
            logins
        };
        let logins = thread::scope(|scope| {
            let client = &client;
            let clients: Vec<_> = (0..N_CLIENTS)
                .map(|first| scope.spawn(move || client(first)))
                .collect();
            let logins = clients.into_iter().map(|client| client.join().ok());
            logins.collect::<Option<Vec<_>>>()
        });
        let logins = logins.context("a client panicked")?.concat();
        let took = began.elapsed();
        let [of_replicas, of_others] = self.cpu()?;
        let [replicas_before, others_before] = cpu;
        let mut of_servers: HashMap<String, usize> = HashMap::new();
        let mut latencies = Vec::new();
        for (latency, server) in logins {
            latencies.push(latency);
            *of_servers.entry(server).or_default() += 1;
        }
        let n_refused = of_servers.remove("").unwrap_or(0);
        let answers = Answers::of(latencies, took);
        note(format!(
            "{} logins in {took:.1?}: p50 {}, p90 {}, p99 {}; {} servers took them, at most {} each",
            answers.count(),
            ms(answers.p50()),
            ms(answers.quantile(900)),
            ms(answers.quantile(990)),
            of_servers.len(),
            of_servers.values().max().unwrap_or(&0),
        ));
        note(format!(
            "CPU time per second: {} ms of all brokers, {} ms of clients and simulation",
            permille(of_replicas - replicas_before, took),
            permille(of_others - others_before, took),
        ));
        Ok(Logins {
            answers,
            took,
            cpu: of_replicas - replicas_before,
            n_refused,
            of_servers,
        })
    }

    /// Logs a user in, and returns the name of the server.
    fn server_for(&self, number: usize) -> anyhow::Result<String> {
        let endpoint = self.endpoints.get(number % self.endpoints.len());
        let mut connection = HttpsClient::connect(endpoint.context("no broker")?)?;
        let answer = connection.send(&request("selectsession", &user(N_SESSIONS + number)))?;
        let text = String::from_utf8_lossy(answer);
        let server = text.lines().find(|line| line.starts_with("SERVER:srv"));
        let server = server.with_context(|| format!("no server: {text}"))?;
        Ok(server.to_owned())
    }

    /// Returns the CPU time of all replicas, and of this process.
    fn cpu(&self) -> anyhow::Result<[Duration; 2]> {
        let of_replicas = self.replicas.iter().map(|replica| replica.process.cpu());
        Ok([of_replicas.sum::<anyhow::Result<Duration>>()?, own_cpu()?])
    }
}

/// The same for all servers, so that each should get the same number of sessions.
const LOAD: Load = Load {
    cores: 32,
    mhz: 2900,
    memory_total_mb: 128_000,
    memory_used_mb: 40_000,
    predicted: Some(10.0),
    load1: 10.0,
    load5: 10.0,
    pressure_cpu: Some(0.0),
    pressure_memory: Some(0.0),
    busy: None,
};
const N_LOGINS: usize = 1000;
const N_CLIENTS: usize = 24;
/// The gossip connections of the start have closed by then.
const SETTLE: Duration = Duration::from_secs(15);
const REST: Duration = Duration::from_secs(10);
