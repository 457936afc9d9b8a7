//! Test farm: replicas on broker hosts, agents on X2Go servers.

mod configuration;

use std::collections::BTreeMap;
use std::fmt;

use crate::binaries;
use crate::config::{AgentConfig, Setting};
use crate::lab::{
    CLIENT_HOST, Call, Caller, Desktop, HostName, Lab, ListedSession, Login, Plan, SERVICE, System,
    WebCa,
};
use crate::process::Process;
use crate::wait::{Progress, wait_until};

use crate::farm::mesh::{enrol_all, program};
pub use configuration::libfaketime;
use configuration::{command_line, configure, configure_agent, prepare_authservice, tune};

/// The first broker host, and the only one of most farms.
pub const BROKER: HostName = HostName::broker(1);

/// The settings of the X2Go servers that have our agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerSettings {
    /// As a first join leaves them: x2goserver is tuned, and sshd asks the agent for temporary keys.
    FirstJoin,
    /// As on servers that have joined with an early version: temporary keys go into the homes of users.
    UntunedWithKeyFiles,
}

/// Options of a test farm.
#[derive(Clone, Copy)]
pub struct Setup<'a> {
    pub brokers: u8,
    pub servers: u8,
    /// The system of the servers.
    pub system: System,
    pub server_settings: ServerSettings,
    /// Servers without an agent of ours. The farm is up once replicas treat them as legacy servers.
    pub legacy: &'a [HostName],
    /// Whether the servers share a PostgreSQL session database.
    pub shared_database: bool,
    /// Whether the replicas accept all passwords. The agents need no proof of a login then.
    pub open: bool,
    /// Further settings of the replicas.
    pub settings: &'a [Setting<'a>],
    /// Changes the configuration of the agent of a server.
    pub agent: &'a (dyn Fn(AgentConfig, HostName) -> AgentConfig + Sync),
    /// The session profiles. `EACH_SERVER` stands for the names of all servers.
    pub profiles: &'a str,
    /// The CA of the certificates for HTTPS, whose address is in `settings`.
    pub web: Option<&'a WebCa>,
    /// Whether the replicas also serve x2gobroker-ssh.
    pub ssh: bool,
    /// Whether the configurations have no `advertise`.
    pub finds_addresses: bool,
    /// Clock offsets of replicas, in seconds.
    pub clocks: &'a [(HostName, i32)],
    /// `RUST_LOG` of the replicas.
    pub log: &'a str,
}

impl fmt::Debug for Setup<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup").finish_non_exhaustive()
    }
}

impl Default for Setup<'_> {
    fn default() -> Self {
        Self {
            brokers: 1,
            servers: 0,
            system: System::Debian13,
            server_settings: ServerSettings::FirstJoin,
            legacy: &[],
            shared_database: false,
            open: false,
            settings: &[],
            agent: &|config, _| config,
            profiles: PROFILES,
            web: None,
            ssh: false,
            finds_addresses: false,
            clocks: &[],
            log: "info,access=debug,broker=debug",
        }
    }
}

impl Setup<'_> {
    /// Starts the hosts, issues their certificates, and tunes the servers.
    pub fn hosts(self) -> Lab {
        let plan = Plan {
            brokers: self.brokers,
            servers: self.servers,
            system: self.system,
        };
        let programs = binaries::folder().unwrap();
        if !self.open {
            binaries::add_authservice().unwrap();
        }
        let lab = if self.shared_database {
            Lab::up_with_shared_database(plan, &programs)
        } else {
            Lab::up(plan, &programs)
        };
        let lab = lab.unwrap();
        enrol_all(&lab);
        for server in lab.servers() {
            if self.server_settings == ServerSettings::FirstJoin && !self.legacy.contains(&server) {
                tune(&lab, server);
            }
        }
        lab
    }
}

/// A lab that runs replicas, their authservices, and agents.
#[derive(Debug)]
pub struct LabSite {
    // Dropped in this order: programs before their hosts.
    agents: BTreeMap<HostName, Process>,
    replicas: BTreeMap<HostName, Process>,
    authservices: BTreeMap<HostName, Process>,
    /// The command lines of the replicas.
    daemons: BTreeMap<HostName, Vec<String>>,
    /// Sends requests from the client host.
    pub caller: Caller,
    pub lab: Lab,
}

impl LabSite {
    /// Starts the farm, and returns once each replica knows all servers.
    pub fn up(setup: Setup<'_>) -> Self {
        Self::start(setup.hosts(), setup)
    }

    /// [`Self::up`] with two replicas and three servers, where all passwords are accepted. Returns once
    /// the replicas place sessions.
    pub fn open(settings: &[Setting<'_>]) -> Self {
        let mut site = Self::up(Setup {
            brokers: 2,
            servers: 3,
            open: true,
            settings,
            ..Setup::default()
        });
        for broker in site.lab.brokers() {
            site.wait_until_placing(broker);
        }
        site
    }

    /// Starts the programs on the hosts of [`Setup::hosts`].
    pub fn start(lab: Lab, setup: Setup<'_>) -> Self {
        let mut site = Self {
            agents: BTreeMap::new(),
            replicas: BTreeMap::new(),
            authservices: BTreeMap::new(),
            daemons: BTreeMap::new(),
            caller: lab.caller(CLIENT_HOST).unwrap(),
            lab,
        };
        for broker in site.lab.brokers() {
            if !setup.open {
                prepare_authservice(&site.lab, broker);
                site.start_authservice(broker);
            }
            configure(&site.lab, broker, setup);
            let daemon = command_line(&site.lab, broker, setup);
            site.daemons.insert(broker, daemon);
            site.start_replica(broker);
        }
        let servers = site.lab.servers().into_iter();
        for server in servers.filter(|server| !setup.legacy.contains(server)) {
            configure_agent(&site.lab, server, setup);
            site.start_agent(server);
        }
        for broker in site.lab.brokers() {
            site.wait_until_complete(broker);
            if !setup.legacy.is_empty() {
                let knows = ["count as legacy servers from now on"];
                let replica = site.replica(broker);
                replica.wait_for_log(&knows).unwrap();
            }
        }
        site
    }

    /// Waits until a replica serves clients and knows all servers with an agent.
    fn wait_until_complete(&mut self, broker: HostName) {
        let joined: Vec<String> = self.agents.keys().map(|s| format!("node={s} ")).collect();
        let replica = self.replica(broker);
        for node in joined {
            let joined = ["member joined", &node];
            replica.wait_for_log(&joined).unwrap();
        }
        let listening = ["listening for HTTP"];
        replica.wait_for_log(&listening).unwrap();
        // A broker that has started just before the agents is cut off until its next round.
        wait_until(|| {
            let readyz = self.script(broker, "curl -s http://127.0.0.1:7466/readyz || true");
            Progress::when(readyz.starts_with("ok"), || readyz)
        });
    }

    /// Waits until a replica places sessions, in a farm where all passwords are accepted.
    pub fn wait_until_placing(&mut self, broker: HostName) {
        self.wait_until_complete(broker);
        wait_until(|| {
            let call = self.caller.select(broker, PROBE_USER, "farm");
            Progress::retry(call.server().map(drop))
        });
    }

    /// Replaces the configuration of the first replica, and waits until it is loaded.
    pub fn reconfigure(&self, setup: Setup<'_>) {
        let before = self.logged(BROKER, RELOADED).len();
        configure(&self.lab, BROKER, setup);
        self.replicas[&BROKER].signal("HUP").unwrap();
        wait_until(|| {
            let is_loaded = self.logged(BROKER, RELOADED).len() > before;
            Progress::when(is_loaded, || "the configuration is not loaded".to_owned())
        });
    }

    pub fn replica(&mut self, broker: HostName) -> &mut Process {
        self.replicas.get_mut(&broker).unwrap()
    }

    pub fn authservice(&mut self, broker: HostName) -> &mut Process {
        self.authservices.get_mut(&broker).unwrap()
    }

    /// Returns the agent of a server.
    pub fn agent(&self, server: HostName) -> &Process {
        &self.agents[&server]
    }

    /// Returns the agent of a server, or the replica of a broker host.
    pub fn program(&mut self, host: HostName) -> &mut Process {
        let agent = self.agents.get_mut(&host);
        agent.or(self.replicas.get_mut(&host)).unwrap()
    }

    /// Kills the agent of a server.
    pub fn kill_agent(&mut self, server: HostName) {
        self.agents.get_mut(&server).unwrap().kill().unwrap();
    }

    /// Starts the replica of a broker host, or starts it again.
    pub fn start_replica(&mut self, broker: HostName) {
        self.replicas.insert(broker, self.spawn_replica(broker));
    }

    /// Starts a replica that the caller owns.
    pub fn spawn_replica(&self, broker: HostName) -> Process {
        let daemon = self.daemons[&broker].iter().map(String::as_str);
        let daemon: Vec<&str> = daemon.collect();
        self.lab.start(broker, SERVICE, "daemon", &daemon).unwrap()
    }

    /// Starts the authservice of a broker host.
    pub fn start_authservice(&mut self, broker: HostName) {
        let program = program("x2gobroker-authservice");
        let argv = [&LOG[..], &[&program]].concat();
        let service = self.lab.start(broker, "root", "authservice", &argv);
        let mut service = service.unwrap();
        service.wait_for_log(&["ready"]).unwrap();
        self.authservices.insert(broker, service);
    }

    /// Starts the agent of a server, or starts it again.
    pub fn start_agent(&mut self, server: HostName) {
        let program = program("x2gobroker-agentd");
        let argv = [&LOG[..], &[&program, "--config", AGENT_CONFIG]].concat();
        let agent = self.lab.start(server, SERVICE, "agentd", &argv).unwrap();
        self.agents.insert(server, agent);
    }

    /// Posts a form to a replica from the client host.
    pub fn ask(&self, broker: HostName, fields: &[(&str, &str)]) -> Call {
        self.caller.post(broker, fields)
    }

    /// Calls [`start_session`].
    pub fn start_session(
        &self,
        broker: HostName,
        user: &str,
        profile: &str,
    ) -> (Desktop<'_>, ListedSession) {
        start_session(&self.lab, broker, user, profile)
    }

    /// Runs a shell script as root on a host, and returns its output.
    pub fn script(&self, host: HostName, script: &str) -> String {
        self.lab.exec(host, "root", &["sh", "-ec", script]).unwrap()
    }

    /// Returns the log lines of a replica and its authservice that contain all `words`.
    pub fn logged(&self, broker: HostName, words: &[&str]) -> Vec<String> {
        let both = [self.replicas.get(&broker), self.authservices.get(&broker)];
        let lines = both.into_iter().flatten();
        lines.flat_map(|process| process.log_lines(words)).collect()
    }

    /// Waits until [`Self::logged`] returns a line.
    pub fn wait_until_logged(&self, broker: HostName, words: &[&str]) {
        wait_until(|| {
            let is_logged = !self.logged(broker, words).is_empty();
            Progress::when(is_logged, || format!("{words:?} is not logged"))
        });
    }

    /// Returns the number of requests in the access log of the first replica.
    pub fn n_requests(&self) -> usize {
        self.logged(BROKER, &[" access: "]).len()
    }

    /// Returns how often PAM checked the password of `user`, for all replicas.
    pub fn n_passwords_checked(&self, user: &str) -> usize {
        let finished = ["PAM request finished", &format!("user={user} ")];
        let brokers = self.authservices.keys();
        brokers
            .map(|broker| self.logged(*broker, &finished).len())
            .sum()
    }

    /// Returns all programs of the farm.
    pub fn programs(&self) -> impl Iterator<Item = &Process> {
        let brokers = self.replicas.values().chain(self.authservices.values());
        brokers.chain(self.agents.values())
    }
}

/// Logs a user in with X2Go Client, and returns once they see a terminal of the profile.
pub fn start_session<'a>(
    lab: &'a Lab,
    broker: HostName,
    user: &str,
    profile: &str,
) -> (Desktop<'a>, ListedSession) {
    let login = Login {
        broker_url: &format!("http://{broker}:8080/plain/"),
        user,
        profile,
    };
    let mut attempts = 1..MAX_CONNECTIONS;
    loop {
        let mut desktop = Desktop::log_in(lab, login).unwrap();
        let seen = desktop.wait_until_seen("XTerm");
        if desktop.was_not_connected()
            && is_on_legacy_server(lab, user)
            && attempts.next().is_some()
        {
            continue;
        }
        seen.unwrap();
        let session = desktop.wait_until_running(user).unwrap();
        lab.wait_until_connected(&session);
        return (desktop, session);
    }
}

/// Without the hook of our package, x2goserver can answer the client before the session listens.
fn is_on_legacy_server(lab: &Lab, user: &str) -> bool {
    let has_session = |server: &HostName| !lab.sessions(*server, user).unwrap().is_empty();
    let hook = "/usr/lib/x2go/extensions/post-resume.d/000_x2gobroker-wake";
    let mut servers = lab.servers().into_iter().filter(has_session);
    servers.any(|server| !lab.outside_path(server, hook).unwrap().exists())
}

/// For a session on a legacy server.
const MAX_CONNECTIONS: u32 = 3;
/// The environment of the authservice and the agents.
const LOG: [&str; 2] = ["RUST_LOG=info", "NO_COLOR=1"];
pub const CONFIG: &str = "/etc/x2go/broker/x2gobroker.conf";
/// The configuration file of the agents.
pub const AGENT_CONFIG: &str = "/etc/x2go/broker/agentd.toml";
/// The log line of a replica after a reload.
const RELOADED: &[&str] = &["configuration", "read"];
/// A profile with all servers that reuses the broker password.
pub const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER
rootless=true
sound=false
print=false
fstunnel=false
usebrokerpass=true

[farm]
name=Farm
host=EACH_SERVER
";
/// Not one of the users that tests log in.
const PROBE_USER: &str = "user400";
