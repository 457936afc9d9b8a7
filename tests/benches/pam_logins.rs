//! Rate of logins with PAM, and their latency while other users enter wrong passwords.
//!
//! `cargo bench -p tests --bench pam_logins`. Also measures x2gobroker 0.0.4.3 if its Debian packages
//! are installed. Needs root: it creates `pam_unix` accounts in its own namespaces. A login is one
//! `listsessions` with a password over keep-alive HTTP. The passwords are hashed with few rounds, so
//! that the bench measures the brokers and not crypt(3).
//!
//! The CPU time of a login is compared with that of `only_pam.c`, which is started for each password.
//!
//! The cost of proofs is measured with `selectsession`: one broker has an authservice that signs proofs
//! and an agent that checks them, another one has neither.

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tests::bench::load::Answers;
use tests::bench::pam::{self, Proofs};
use tests::bench::performance_targets::{PerformanceTargets, headline, machine, ms, note};
use tests::http::HttpClient;
use tests::lab::{SERVICE, password};
use tests::plain::{list_sessions, select_session};
use tests::process::{Process, command, own_cpu, own_cpu_of_children, run};
use tests::site::{LoopbackSite, PROFILES_FILE, Replica, Server};
use tests::wait::{Progress, now, wait_until};

fn main() -> anyhow::Result<ExitCode> {
    if pam::is_in_sandbox() {
        return measure();
    }
    if !pam::can_create_sandbox() {
        headline("skipped: logins with PAM, which need root");
        return Ok(ExitCode::SUCCESS);
    }
    pam::run_in_sandbox(N_USERS)
}

fn measure() -> anyhow::Result<ExitCode> {
    headline(format!("logins with PAM; {}", machine()));
    let site = LoopbackSite::create();
    site.write(PROFILES_FILE, PROFILES);
    let only_pam = site.path("only_pam");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/only_pam.c");
    run(command("cc")
        .args([source, "-O2", "-lpam", "-o"])
        .arg(&only_pam))?;
    let mut targets = PerformanceTargets::new("logins with PAM");
    let mut broker = Broker::start(&site, Proofs::Signed)?;
    for n_clients in [1, 8, 32] {
        let answers = broker.print_rate(n_clients)?;
        if n_clients == 32 {
            let p99 = answers.quantile(990);
            targets.at_least_per_second("logins with 32 clients", answers.per_second(), 9.0);
            targets.at_most("their p99", p99, Duration::from_millis(3200));
        }
    }
    compare_with_pam(&broker, &only_pam, &mut targets)?;
    let logins = broker.print_logins_during_failures()?;
    let slowest = logins.quantile(1000);
    targets.at_most("slowest login during failures", slowest, MAX_DELAY);
    let _server = broker.start_server(&site, Proofs::Signed)?;
    let mut without = Broker::start(&site, Proofs::None)?;
    let _other_server = without.start_server(&site, Proofs::None)?;
    let [with, without] = compare(&broker, &without)?;
    note(format!(
        "{with:.1} selected sessions per second with proofs, {without:.1} without"
    ));
    targets.at_least_per_second("logins with proofs", with, 0.9 * without);
    headline("x2gobroker 0.0.4.3");
    if Path::new(ORIGINAL).exists() {
        let original = Broker::start_original(&site)?;
        for n_clients in [1, 8, 32] {
            original.print_rate(n_clients)?;
        }
        original.print_logins_during_failures()?;
    } else {
        note("not measured; needs the packages x2gobroker-daemon and x2gobroker-authservice");
    }
    Ok(targets.finish())
}

/// Compares the CPU time of logins with that of processes that only call PAM. They run in turns,
/// so that other work of this machine affects both.
fn compare_with_pam(
    broker: &Broker,
    only_pam: &Path,
    targets: &mut PerformanceTargets,
) -> anyhow::Result<()> {
    let mut of_login = Duration::ZERO;
    let mut of_pam = Duration::ZERO;
    for _ in 0..N_TURNS {
        let before = broker.cpu()?;
        let n_logins = u32::try_from(broker.logins(N_AT_ONCE, TURN)?.count())?;
        of_login += (broker.cpu()? - before) / (n_logins * N_TURNS);
        let before = own_cpu()? + own_cpu_of_children()?;
        let checks = repeat(N_AT_ONCE, TURN, |user, password| {
            move || {
                let status = command(only_pam).args([&user, &password]).status()?;
                ensure!(status.success(), "PAM has refused {user}");
                Ok(())
            }
        })?;
        let n_checks = u32::try_from(checks.count())?;
        of_pam += (own_cpu()? + own_cpu_of_children()? - before) / (n_checks * N_TURNS);
    }
    let what = "CPU time of a login, compared with PAM alone";
    // A margin above the figure in docs/performance.md.
    targets.at_most_times(what, of_login, of_pam, 1.45);
    Ok(())
}

/// Runs clients with different users, which log in repeatedly for a `time`. `client` gets name and password, and
/// returns the function for one login.
fn repeat<F: FnMut() -> anyhow::Result<()>>(
    n_clients: u32,
    time: Duration,
    client: impl Fn(String, String) -> F + Sync,
) -> anyhow::Result<Answers> {
    let begun = now();
    let run_client = |user: String| {
        let mut log_in = client(user.clone(), password(&user));
        let mut took = Vec::new();
        while begun.elapsed() < time {
            let sent = now();
            log_in()?;
            took.push(sent.elapsed());
        }
        anyhow::Ok(took)
    };
    let latencies = thread::scope(|scope| {
        let run_client = &run_client;
        let clients: Vec<_> = (1..=n_clients)
            .map(|number| scope.spawn(move || run_client(pam::user(number))))
            .collect();
        let mut all = Vec::new();
        for client in clients {
            all.extend(client.join().ok().context("a client panicked")??);
        }
        anyhow::Ok(all)
    })?;
    Ok(Answers::of(latencies, begun.elapsed()))
}

/// Returns the logins per second at each broker, measured in turns, so that other
/// work of this machine affects both.
fn compare(first: &Broker, second: &Broker) -> anyhow::Result<[f64; 2]> {
    let mut rates = [0.0; 2];
    for _ in 0..N_TURNS {
        for (rate, broker) in rates.iter_mut().zip([first, second]) {
            *rate += broker.logins(N_AT_ONCE, TURN)?.per_second() / f64::from(N_TURNS);
        }
    }
    Ok(rates)
}

/// A running broker with its authservice.
#[derive(Debug)]
struct Broker {
    replica: Replica,
    authservice: Process,
    /// The only server that has an agent. If there is one, each login selects a session.
    server: Option<&'static str>,
}

impl Broker {
    fn start(site: &LoopbackSite, proofs: Proofs) -> anyhow::Result<Self> {
        let node = match proofs {
            Proofs::Signed => "broker1",
            Proofs::None => "broker2",
        };
        let config = site.replica(node, &[]);
        let (replica, authservice) = site.start_with_authservice(node, config, proofs)?;
        let broker = Self {
            replica,
            authservice,
            server: None,
        };
        broker.wait_until_up();
        Ok(broker)
    }

    /// Starts x2gobroker 0.0.4.3 with its default configuration and our profiles.
    fn start_original(site: &LoopbackSite) -> anyhow::Result<Self> {
        for folder in ["/var/lib/x2gobroker", "/var/log/x2gobroker"] {
            run(command("mount").args(["-t", "tmpfs", "x2gobroker", folder]))?;
        }
        let start = |name: &str, arguments: &[&str]| {
            // Its modules belong to the Python of the system.
            let mut python = command("/usr/bin/python3");
            python.env("X2GOBROKER_CONFIG", "/dev/null");
            python.env("X2GOBROKER_SESSIONPROFILES", site.path(PROFILES_FILE));
            site.start(name, python.args(arguments))
        };
        let service = ["/usr/sbin/x2gobroker-authservice", "-g", SERVICE];
        let daemon = [ORIGINAL, "--drop-privileges", "--bind", ORIGINAL_ADDRESS];
        let http = ORIGINAL_ADDRESS.parse()?;
        let broker = Self {
            authservice: start("original-auth", &service),
            replica: Replica {
                process: start("original", &daemon),
                mesh: http,
                http,
            },
            server: None,
        };
        broker.wait_until_up();
        Ok(broker)
    }

    /// Starts the agent of the only server, and waits until it gets sessions.
    fn start_server(&mut self, site: &LoopbackSite, proofs: Proofs) -> anyhow::Result<Server> {
        let node = match proofs {
            Proofs::Signed => "s1",
            Proofs::None => "s2",
        };
        let config = site.agent(node, &[self.replica.mesh]);
        let server = site.fast_server(
            node,
            config.set("require_login_proof", proofs == Proofs::Signed),
        );
        self.server = Some(node);
        self.wait_until_up();
        Ok(server)
    }

    fn wait_until_up(&self) {
        wait_until(|| {
            let first = pam::user(1);
            Progress::retry(self.log_in(&mut self.client(), &first, &password(&first)))
        });
    }

    fn client(&self) -> HttpClient {
        HttpClient::new(self.replica.http)
    }

    fn log_in(&self, client: &mut HttpClient, user: &str, password: &str) -> anyhow::Result<()> {
        let answer = match self.server {
            Some(server) => {
                let answer = select_session(client, user, password, "farm")?;
                let selected = answer.server.as_ref().map(|(name, _)| name.as_str());
                ensure!(selected == Some(server), "{}", answer.text);
                answer
            }
            None => list_sessions(client, user, password)?,
        };
        ensure!(answer.granted, "{user}: {} {}", answer.status, answer.text);
        Ok(())
    }

    /// Runs `n_clients` clients with different users, which log in repeatedly for a `time`.
    fn logins(&self, n_clients: u32, time: Duration) -> anyhow::Result<Answers> {
        repeat(n_clients, time, |user, password| {
            let mut client = self.client();
            move || self.log_in(&mut client, &user, &password)
        })
    }

    /// Measures logins with this number of clients.
    fn print_rate(&self, n_clients: u32) -> anyhow::Result<Answers> {
        let before = self.cpu()?;
        let answers = self.logins(n_clients, ROUND)?;
        let cpu = (self.cpu()? - before) / u32::try_from(answers.count())?.max(1);
        note(format!(
            "{n_clients:2} clients: {:5.1} logins per second, p50 {}, p99 {}, CPU per login {}",
            answers.per_second(),
            ms(answers.p50()),
            ms(answers.quantile(990)),
            ms(cpu)
        ));
        Ok(answers)
    }

    /// Returns the CPU time used by the broker so far, including its PAM processes. On a busy
    /// machine, this is more meaningful than the rates.
    fn cpu(&self) -> anyhow::Result<Duration> {
        let children = self.authservice.cpu_of_children()?;
        Ok(self.replica.process.cpu()? + self.authservice.cpu()? + children)
    }

    /// One client logs in repeatedly while another one sends wrong passwords. pam_unix delays the
    /// answer to each wrong password by two seconds.
    fn print_logins_during_failures(&self) -> anyhow::Result<Answers> {
        let done = AtomicBool::new(false);
        let (answers, n_wrong) = thread::scope(|scope| {
            let wrong = scope.spawn(|| {
                // A different user each time, because the broker delays repeated failures of one
                // user without calling PAM.
                for (n_wrong, number) in (33..=N_USERS).enumerate() {
                    if done.load(Ordering::Relaxed) {
                        return n_wrong;
                    }
                    let user = pam::user(number);
                    let _ = self.log_in(&mut self.client(), &user, "wrong");
                }
                usize::MAX
            });
            let answers = self.logins(1, ROUND);
            done.store(true, Ordering::Relaxed);
            (answers, wrong.join())
        });
        let (answers, n_wrong) = (answers?, n_wrong.ok().context("a client panicked")?);
        note(format!(
            "1 client during {n_wrong} logins with wrong passwords: p50 {}, p99 {}, slowest {}",
            ms(answers.p50()),
            ms(answers.quantile(990)),
            ms(answers.quantile(1000))
        ));
        Ok(answers)
    }
}

const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL

[farm]
name=Farm
host=s1,s2,s3
";
const ORIGINAL: &str = "/usr/bin/x2gobroker-daemon";
/// The sandbox has its own network, so the port is free.
const ORIGINAL_ADDRESS: &str = "127.0.0.1:8080";
/// 32 users who log in, and the users with wrong passwords.
const N_USERS: u32 = 80;
const ROUND: Duration = Duration::from_secs(5);
/// Enough clients to keep the cores of a small machine busy.
const N_AT_ONCE: u32 = 8;
/// Turns of each side of a comparison. They are short, since the speed of a shared machine changes within seconds.
const N_TURNS: u32 = 12;
const TURN: Duration = Duration::from_secs(1);
/// A longer delay would disturb users.
const MAX_DELAY: Duration = Duration::from_millis(500);
