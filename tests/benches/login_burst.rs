//! A burst of logins with autologin: 1,000 users within 20 s at one broker.
//!
//! `cargo bench -p tests --bench login_burst`. Needs root: it creates `pam_unix` accounts in its own namespaces.
//! Users arrive at a fixed rate, however slowly the broker answers. Each sends `listsessions` with a password and
//! `selectsession` with the AUTHID, on new connections, as X2Go Client does. The agents are the real programs. Their
//! setuid helper writes each key to the user's home directory. No desktop starts: the bench only adds the session to
//! the server's database.
//!
//! `X2GOBROKER_USERS` sets another number of users.

use std::fs;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use runtime::locked;
use tests::bench::load::Answers;
use tests::bench::pam::{self, Proofs};
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, ms, note};
use tests::binaries;
use tests::http::HttpClient;
use tests::lab::{SERVICE, password};
use tests::plain::{PlainAnswer, list_sessions};
use tests::process::{Process, command, run};
use tests::session_db::SessionDatabase;
use tests::site::{BROKER, LoopbackSite, PROFILES_FILE};
use tests::wait::{Progress, now, wait_until};

fn main() -> anyhow::Result<ExitCode> {
    let n_users = match std::env::var("X2GOBROKER_USERS") {
        Ok(number) => number.parse().context("X2GOBROKER_USERS is no number")?,
        Err(_) => N_USERS,
    };
    if pam::is_in_sandbox() {
        return measure(n_users);
    }
    if !pam::can_create_sandbox() {
        headline("skipped: a burst of logins, which needs root");
        return Ok(ExitCode::SUCCESS);
    }
    // One more user finds out when the farm is ready.
    pam::run_in_sandbox(n_users + 1)
}

fn measure(n_users: u32) -> anyhow::Result<ExitCode> {
    headline(format!(
        "{n_users} logins with autologin in {BURST:?}, {N_SERVERS} servers; {}",
        machine()
    ));
    pam::create_homes(n_users + 1)?;
    run(command("install")
        .args(["-g", SERVICE, "-m", "4750"])
        .arg(binaries::binary("x2gobroker-agent")?)
        .arg(HELPER))?;
    let site = LoopbackSite::create();
    let names = Vec::from_iter((1..=N_SERVERS).map(|number| format!("s{number}")));
    let hosts = names.join(",");
    let profile = format!("[farm]\ncommand=TERMINAL\nbroker-session-autologin=yes\nhost={hosts}\n");
    site.write(PROFILES_FILE, &profile);
    let config = site
        .replica(BROKER, &[])
        .in_lan()
        .set("global", "keep-history", "7d")
        .set("global", "autologin-key-type", "ecdsa");
    let (replica, _authservice) = site.start_with_authservice(BROKER, config, Proofs::Signed)?;
    let start = |node: String| Server::start(&site, node, replica.mesh);
    let farm = Farm {
        broker: replica.http,
        servers: names.into_iter().map(start).collect::<Result<_, _>>()?,
    };
    replica.wait_for_servers(N_SERVERS);
    wait_until(|| Progress::retry(farm.log_in(n_users + 1)));

    let (cpu_before, begun) = (replica.process.cpu()?, now());
    let logins = farm.burst(n_users);
    let (cpu, took) = (replica.process.cpu()? - cpu_before, begun.elapsed());
    let errors = Vec::from_iter(logins.iter().filter_map(|login| login.as_ref().err()));
    for error in errors.iter().take(MAX_ERRORS_SHOWN) {
        note(format!("{error:#}"));
    }
    let served = || logins.iter().flatten();
    let listed = Answers::of(served().map(|took| took.list).collect(), took);
    let selected = Answers::of(served().map(|took| took.select).collect(), took);
    for (task, answers) in [("listsessions", &listed), ("selectsession", &selected)] {
        note(format!(
            "{task}: p50 {}, p99 {}, slowest {}",
            ms(answers.p50()),
            ms(answers.quantile(990)),
            ms(answers.quantile(1000))
        ));
    }
    note(format!(
        "CPU time of the broker per login: {}",
        ms(cpu / n_users.max(1))
    ));
    let mut targets = PerformanceTargets::new("a burst of logins");
    targets.at_most_n("users without a server or a key", errors.len(), 0);
    targets.at_most("p99 of selectsession", selected.quantile(990), MAX_P99);
    Ok(targets.finish())
}

/// The broker's address for clients, and the servers.
#[derive(Debug)]
struct Farm {
    broker: SocketAddr,
    servers: Vec<Server>,
}

/// The durations of the two requests of a login.
#[derive(Debug)]
struct Took {
    list: Duration,
    select: Duration,
}

impl Farm {
    /// Logs the users 1 to `n_users` in, evenly spread over [`BURST`].
    fn burst(&self, n_users: u32) -> Vec<anyhow::Result<Took>> {
        let begun = now();
        thread::scope(|scope| {
            let arrive = |number: u32| {
                let arrival = BURST * (number - 1) / n_users;
                thread::sleep(arrival.saturating_sub(begun.elapsed()));
                scope.spawn(move || self.log_in(number))
            };
            let clients = Vec::from_iter((1..=n_users).map(arrive));
            let results = clients.into_iter().map(|client| client.join().ok());
            results
                .map(|result| result.context("a client panicked")?)
                .collect()
        })
    }

    /// Fails unless the user gets a server and a private key, and has a public key in the key file.
    fn log_in(&self, number: u32) -> anyhow::Result<Took> {
        let user = pam::user(number);
        let (password, begun) = (password(&user), now());
        let listed = list_sessions(&mut HttpClient::new(self.broker), &user, &password)?;
        let list = begun.elapsed();
        let authid = listed.authid.as_ref();
        let authid = authid.with_context(|| format!("{user} is refused: {}", listed.text))?;
        let fields = [
            ("task", "selectsession"),
            ("sid", "farm"),
            ("user", &user),
            ("password", &password),
            ("authid", authid),
            ("login", &user),
        ];
        let response = HttpClient::new(self.broker).post_form("/plain/", &fields)?;
        let select = begun.elapsed() - list;

        let answer = PlainAnswer::parse(&response);
        let name = answer.server.map(|(name, _)| name).unwrap_or_default();
        let server = self.servers.iter().find(|server| server.node == name);
        let server = server.with_context(|| format!("{user} gets no server, but {name:?}"))?;
        let has_key = answer.text.contains("BEGIN OPENSSH PRIVATE KEY");
        ensure!(has_key, "{user} gets no key for {name}");
        let file = format!("{}/.x2go/authorized_keys", pam::home(&user));
        let keys = fs::read_to_string(&file).with_context(|| format!("reading {file}"))?;
        ensure!(keys.contains("ecdsa-sha2-nistp256"), "{file} has no key");
        locked(&server.sessions).run(&user, u16::try_from(FIRST_DISPLAY + number)?)?;
        Ok(Took { list, select })
    }
}

/// An agent that runs as the service account, and its session database.
#[derive(Debug)]
struct Server {
    node: String,
    sessions: Mutex<SessionDatabase>,
    _agent: Process,
}

impl Server {
    fn start(site: &LoopbackSite, node: String, seed: SocketAddr) -> anyhow::Result<Self> {
        let sessions = SessionDatabase::create(&site.session_database(&node), &node)?;
        let config = site
            .agent(&node, &[seed])
            .in_lan()
            .set("require_login_proof", true)
            .set("capacity_mhz", 20_000)
            .set("agent_program", HELPER);
        let own_files = [format!("agent-{node}"), format!("{node}-state")];
        let mut agentd = site.as_service(&site.agentd(&node, &config), &own_files)?;
        let mut agent = site.start(&node, &mut agentd);
        agent.wait_for_log(&["agent started"])?;
        Ok(Self {
            node,
            sessions: Mutex::new(sessions),
            _agent: agent,
        })
    }
}

const N_USERS: u32 = 1000;
const BURST: Duration = Duration::from_secs(20);
/// A hundred desktops on each.
const N_SERVERS: usize = 10;
/// A longer delay would disturb users.
const MAX_P99: Duration = Duration::from_millis(500);
/// The installed setuid helper.
const HELPER: &str = "/run/x2gobroker-agent";
const FIRST_DISPLAY: u32 = 50;
const MAX_ERRORS_SHOWN: usize = 5;
