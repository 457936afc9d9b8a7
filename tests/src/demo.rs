//! The demo (`cargo xtask demo`): the real programs in a small farm on this machine.
//!
//! The demo simulates the clients, and writes the session databases as x2goserver would. A line with ✓
//! is a check that passed. If a check fails (✗), the exit code is 1.

mod desktop;
mod steps;

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use crate::binaries::binary;
use crate::http::HttpClient;
use crate::plain::{PlainAnswer, list_sessions, select_session};
use crate::process::{Process, command, run};
use crate::site::{LoopbackSite, PROFILES_FILE, Replica, Server};
use crate::wait::{Progress, now, wait_for};

/// The running farm, and the results of earlier steps.
struct Demo {
    replicas: Vec<Replica>,
    servers: Vec<Server>,
    /// All sessions that the demo has written into the databases of the servers.
    sessions: Vec<Session>,
    /// The median time of a login while all programs run.
    usual: Duration,
    n_logins: u16,
    n_checks: usize,
    n_failed: usize,
    _cleaner: Process,
    // Dropped last: the programs use its files.
    site: LoopbackSite,
}

#[derive(Clone)]
struct Session {
    user: String,
    /// The index of the server.
    server: usize,
    id: String,
}

/// The answer of a replica to `selectsession`.
struct Selected {
    /// The index of the server, if there is one.
    server: Option<usize>,
    took: Duration,
    answer: PlainAnswer,
}

/// Runs the demo. With the option `--once` it ends after the last step, and `--desktop` selects the one with desktops.
pub fn main() -> ExitCode {
    let once = std::env::args().any(|word| word == "--once");
    if std::env::args().any(|word| word == "--desktop") {
        return desktop::main(once);
    }
    let begun = now();
    println!("{}", steps::INTRODUCTION);
    let mut demo = Demo::start();
    steps::show(&mut demo);
    let (n_checks, n_failed) = (demo.n_checks, demo.n_failed);
    let took = begun.elapsed();
    println!("\n{n_checks} checks took {took:.1?}. {n_failed} of them failed.");
    if !once {
        demo.print_tour();
        loop {
            std::thread::park();
        }
    }
    ExitCode::from(u8::from(n_failed > 0))
}

impl Demo {
    /// Starts all programs. Each chooses free ports.
    fn start() -> Self {
        let site = LoopbackSite::create();
        let cleaner = remove_at_the_end(&site.path(""));
        let hosts = SERVERS.iter().zip(FIRST_SSH_PORT..);
        let hosts: Vec<String> = hosts
            .map(|(name, port)| format!("{name} (127.0.0.1:{port})"))
            .collect();
        let profile = "[farm]\nname=Farm\ncommand=sh\nuser=BROKER_USER\nusebrokerpass=true\n";
        site.write(
            PROFILES_FILE,
            &format!("{profile}host={}\n", hosts.join(",")),
        );
        let mut demo = Self {
            replicas: Vec::new(),
            servers: Vec::new(),
            sessions: Vec::new(),
            usual: Duration::ZERO,
            n_logins: 0,
            n_checks: 0,
            n_failed: 0,
            _cleaner: cleaner,
            site,
        };
        for name in REPLICAS {
            let replica = demo.start_replica(name);
            demo.replicas.push(replica);
        }
        for name in SERVERS {
            let config = demo.site.agent(name, &demo.seeds());
            let server = demo.site.start_server(name, &config);
            demo.servers.push(server);
        }
        demo
    }

    fn start_replica(&self, name: &str) -> Replica {
        let config = self.site.replica(name, &self.seeds());
        let config = self.site.write(&format!("{name}.conf"), &config);
        self.site
            .start_replica(name, &mut self.site.daemon(&config))
    }

    fn seeds(&self) -> Vec<SocketAddr> {
        self.replicas.iter().map(|replica| replica.mesh).collect()
    }

    /// Prints the result of a check.
    fn check(&mut self, passed: bool, text: &str) {
        self.n_checks += 1;
        if passed {
            println!("   ✓ {text}");
            return;
        }
        self.n_failed += 1;
        println!("   ✗ {text}");
        for process in self.processes() {
            println!("{}", process.diagnostics());
        }
    }

    /// Waits until `probe` succeeds. Prints how long it took, or why it failed.
    fn check_soon(&mut self, text: &str, mut probe: impl FnMut(&mut Self) -> Progress<()>) {
        let begun = now();
        let waited = wait_for(WAIT_TIMEOUT, || probe(self));
        match waited {
            Ok(()) => self.check(true, &format!("{text} after {:.1?}", begun.elapsed())),
            Err(error) => self.check(false, &format!("{text}: {error}")),
        }
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        let replicas = self.replicas.iter().map(|replica| &replica.process);
        replicas.chain(self.servers.iter().map(|server| &server.agent))
    }

    /// Returns whether both replicas see a server, or don't see it if `seen` is false.
    fn both_see(&self, server: usize, seen: bool) -> Progress<()> {
        let node = format!("node={}", SERVERS[server]);
        let sees = |replica: &Replica| {
            let lines = replica.process.log_lines(&["member ", &node]);
            let is_membership =
                |line: &&String| line.contains("member joined") || line.contains("member left");
            let last = lines.iter().rfind(is_membership);
            last.is_some_and(|line| line.contains("joined"))
        };
        let wrong = self.replicas.iter().find(|replica| sees(replica) != seen);
        Progress::when(wrong.is_none(), || {
            let name = wrong.map_or("", |replica| replica.process.name());
            format!("{name} has another view of {}", SERVERS[server])
        })
    }

    fn client(&self, replica: usize) -> HttpClient {
        HttpClient::new(self.replicas[replica].http)
    }

    /// Sends `selectsession` to a replica.
    fn select(&self, replica: usize, user: &str) -> Selected {
        let begun = now();
        let answer = select_session(&mut self.client(replica), user, "secret", "farm");
        let took = begun.elapsed();
        let answer = answer.unwrap_or_else(|error| PlainAnswer {
            text: error.to_string(),
            ..PlainAnswer::default()
        });
        let port = answer.server.as_ref().map_or(0, |(_, port)| *port);
        let server = usize::from(port.wrapping_sub(FIRST_SSH_PORT));
        let is_placed = answer.granted && server < SERVERS.len();
        Selected {
            server: is_placed.then_some(server),
            took,
            answer,
        }
    }

    /// Sends `listsessions` to a replica, and returns the state of the user's session.
    fn listed_state(&self, replica: usize, user: &str) -> Option<String> {
        let answer = list_sessions(&mut self.client(replica), user, "secret").ok()?;
        answer.profile("farm")?.option("status").map(str::to_owned)
    }

    /// Logs a user in, and starts a session on the chosen server.
    fn log_in(&mut self, replica: usize, user: &str) -> Selected {
        let selected = self.select(replica, user);
        self.n_logins += 1;
        if let Some(server) = selected.server {
            let display = FIRST_DISPLAY + self.n_logins;
            self.sessions.push(Session {
                user: user.to_owned(),
                server,
                id: self.servers[server].sessions.run(user, display).unwrap(),
            });
        }
        selected
    }

    /// Logs in a new user.
    fn log_in_guest(&mut self, replica: usize) -> Selected {
        let user = format!("guest{}", self.n_logins);
        self.log_in(replica, &user)
    }

    /// Checks that all guests got a server other than `avoided` without much more delay than usual.
    fn check_guests(&mut self, logins: &[Selected], avoided: usize) {
        let count = |server| {
            let found = logins.iter().filter(|login| login.server == Some(server));
            found.count()
        };
        let counts = [0, 1, 2].map(count);
        let slowest = logins.iter().map(|login| login.took).max();
        let (slowest, usual) = (slowest.unwrap_or_default(), self.usual);
        let text = format!(
            "{} new user(s) log in: s1 {}, s2 {}, s3 {}; the slowest login took {slowest:.1?}, the \
             usual time is {usual:.1?}",
            logins.len(),
            counts[0],
            counts[1],
            counts[2]
        );
        let all_placed = counts.iter().sum::<usize>() == logins.len();
        let is_quick = slowest <= usual + MAX_DELAY;
        self.check(all_placed && counts[avoided] == 0 && is_quick, &text);
    }

    /// Runs x2gobrokerctl, and prints its output.
    fn operate(&self, words: &[&str]) {
        println!("\n   $ x2gobrokerctl {}", words.join(" "));
        let output = run(self.site.ctl(&self.seeds()).args(words)).unwrap();
        output.lines().for_each(|line| println!("   {line}"));
    }

    /// Prints commands that the user can try after the last step.
    fn print_tour(&self) {
        let [first, second] = [0, 1].map(|replica| self.replicas[replica].http);
        let ctl = self.site.ctl(&self.seeds());
        let words = [ctl.get_program()].into_iter().chain(ctl.get_args());
        let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
        let ctl = words.join(" ");
        let pid = self.servers[0].agent.pid();
        let logs = self.site.path("broker*.log");
        let logs = logs.display();
        let gateway = binary("x2gobroker-gateway").unwrap();
        let gateway = gateway.display();
        println!(
            "\nThe farm keeps running until you press Ctrl-C. Try these commands in another terminal:\n\n   \
             # List alice's session profiles; status=S means a suspended session.\n   \
             curl -s -d 'task=listsessions&user=alice' http://{first}/plain/\n\n   \
             # Ask where a new user can start a session. Any broker can answer.\n   \
             curl -s -d 'task=selectsession&user=zoe&sid=farm' http://{second}/plain/\n\n   \
             # See the farm, and why alice got her server. Stop new sessions on s1.\n   \
             {ctl} status\n   {ctl} explain alice\n   {ctl} drain s1\n\n   \
             # Expect one kind of problem: without root, the demo has no setuid program.\n   \
             {ctl} doctor\n\n   \
             # Simulate the crash of an agent, and see what the brokers do.\n   \
             kill -9 {pid}; tail -f {logs}\n\n   \
             # Reach an xpra session through the gateway, in bash. Installs xpra if it is missing.\n   \
             command -v xpra || sudo apt install xpra python3-gi-cairo xterm; \
             xpra start :77 --start=xterm; {gateway} --config-file <(printf '%s\\n' '[gateway]' \
             login=allow listen=127.0.0.1:14500 sessions=/run/user/$UID/xpra) & sleep 5; \
             xpra attach tcp://127.0.0.1:14500/77\n"
        );
    }
}

fn remove_at_the_end(folder: &Path) -> Process {
    let mut cleaner = command("sh");
    cleaner.args(["-c", CLEAN, "clean"]).arg(folder);
    Process::start_tied("cleaner", &mut cleaner, Path::new("/dev/null")).unwrap()
}

const REPLICAS: [&str; 2] = ["broker1", "broker2"];
const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
/// The SSH port of s1 in the session profile; the others have the next ones. Nothing listens there: the
/// demo stops where X2Go Client would connect.
const FIRST_SSH_PORT: u16 = 22001;
const FIRST_DISPLAY: u16 = 50;
/// Removes the files of a demo that was interrupted. The kernel ends its programs at the same time.
const CLEAN: &str =
    "while read -r _; do :; done; for n in 1 2 3 4 5; do rm -rf -- \"$1\" && exit; sleep 0.2; done";
/// The failure detector waits for several missed gossip rounds, and longer on a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(45);
/// The longest extra delay of a login when a server has failed.
const MAX_DELAY: Duration = Duration::from_millis(500);
