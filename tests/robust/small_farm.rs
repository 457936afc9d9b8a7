//! Test farm on loopback: one replica and a few agents.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Duration;

use tests::config::{AgentConfig, BrokerConfig, Setting};
use tests::http::HttpClient;
use tests::plain::{PlainAnswer, list_sessions, select_session};
pub(crate) use tests::process::field;
use tests::process::{Process, command, run};
use tests::session_db::SessionDatabase;
use tests::site::{BROKER, LoopbackSite, PROFILES_FILE, Replica};
use tests::wait::{Progress, now, wait_until};

/// The running processes and their files.
#[derive(Debug)]
pub(crate) struct SmallFarm {
    pub(crate) daemon: Process,
    pub(crate) agents: Vec<Process>,
    pub(crate) http: SocketAddr,
    pub(crate) seed: SocketAddr,
    /// The configuration with which the replica has started.
    pub(crate) config: BrokerConfig,
    plan: Plan,
    // Dropped last: the programs use these files.
    pub(crate) site: LoopbackSite,
}

/// Changes the configuration of the agent with this name.
pub(crate) type ConfigureAgent = fn(AgentConfig, &LoopbackSite, &str) -> AgentConfig;

/// Options of a test farm.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// Servers; each gets an agent and an empty session database.
    pub(crate) servers: &'static [&'static str],
    /// The text of the session profiles file; `None` creates no file.
    pub(crate) profiles: Option<&'static str>,
    /// Address where the replica serves HTTP.
    pub(crate) bind: IpAddr,
    /// Whether the replica also serves HTTPS.
    pub(crate) https: bool,
    /// `RUST_LOG` of all programs.
    pub(crate) log_level: &'static str,
    /// Changes the configuration of the replica.
    pub(crate) broker: fn(BrokerConfig, &LoopbackSite) -> BrokerConfig,
    pub(crate) agent: ConfigureAgent,
    /// Whether agents see accounts for alice, bob and carol, which they need to install keys. Needs root.
    pub(crate) has_accounts: bool,
}

impl Plan {
    /// One server and default settings.
    pub(crate) const ONE_SERVER: Self = Self {
        servers: &["s1"],
        profiles: Some(PROFILES),
        bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
        https: false,
        log_level: "info",
        broker: |config, _| config,
        agent: |config, _, _| config,
        has_accounts: false,
    };
}

impl SmallFarm {
    /// Starts all programs, and returns once the replica places sessions, or once it listens if
    /// there are no servers.
    pub(crate) fn up(plan: Plan) -> Self {
        Self::up_at(LoopbackSite::create(), plan)
    }

    /// Like [`Self::up`], at a site that may already have certificates.
    pub(crate) fn up_at(site: LoopbackSite, plan: Plan) -> Self {
        let mut config = (plan.broker)(site.replica(BROKER, &[]), &site);
        if plan.https {
            config = site.with_https(config);
        }
        let file = site.write("x2gobroker.conf", &config);
        if let Some(profiles) = plan.profiles {
            site.write(PROFILES_FILE, profiles);
        }
        let mut daemon = site.daemon_at(&file, &site.reserve_port(plan.bind));
        let replica = site.start_replica("daemon", daemon.env("RUST_LOG", plan.log_level));
        let mut farm = Self {
            daemon: replica.process,
            agents: Vec::new(),
            http: replica.http,
            seed: replica.mesh,
            config,
            plan,
            site,
        };
        for server in plan.servers {
            SessionDatabase::create(&farm.site.session_database(server), server).unwrap();
            farm.start_agent(server);
        }
        if plan.profiles.is_some() && !plan.servers.is_empty() {
            farm.wait_for_server("farm", None);
        }
        farm
    }

    /// Returns the address for HTTPS, if the plan has one.
    pub(crate) fn https(&mut self) -> SocketAddr {
        let address = self
            .daemon
            .logged_address("listening for HTTPS ", "address");
        address.unwrap()
    }

    /// Returns the configuration of the agent of a server.
    pub(crate) fn agent_config(&self, node: &str) -> AgentConfig {
        (self.plan.agent)(self.site.agent(node, &[self.seed]), &self.site, node)
    }

    /// Starts the agent of a server, and waits until it joins the mesh.
    pub(crate) fn start_agent(&mut self, node: &str) {
        let mut agentd = self.site.agentd(node, &self.agent_config(node));
        if self.plan.has_accounts {
            agentd = self.with_test_accounts(&agentd);
        }
        let agent = self
            .site
            .start(node, agentd.env("RUST_LOG", self.plan.log_level));
        self.agents.push(agent);
        self.daemon
            .wait_for_log(&["member joined", &format!("node={node} ")])
            .unwrap();
    }

    /// Starts another replica with these settings, and returns when it serves clients.
    pub(crate) fn start_replica(&self, node: &str, settings: &[Setting<'_>]) -> Replica {
        let config = self.site.replica(node, &[self.seed]).with(settings);
        let config = self.site.write(&format!("{node}.conf"), &config);
        self.site
            .start_replica(node, &mut self.site.daemon(&config))
    }

    /// Stops the replica, and starts it again with the same files and the same mesh address.
    pub(crate) fn restart_daemon(&mut self) {
        self.daemon.terminate().unwrap();
        self.daemon.wait_exit().unwrap();
        let config = self.config.clone().set("mesh", "listen", self.seed);
        let config = self.site.write("x2gobroker.conf", &config);
        let replica = self
            .site
            .start_replica("restarted", &mut self.site.daemon(&config));
        (self.daemon, self.http) = (replica.process, replica.http);
    }

    /// Returns the output of `x2gobrokerctl doctor`.
    pub(crate) fn doctor(&self) -> String {
        let output = self.site.ctl(&[self.seed]).arg("doctor").output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// Wraps a command so that it sees accounts for alice, bob and carol.
    fn with_test_accounts(&self, program: &Command) -> Command {
        let mut users = std::fs::read_to_string("/etc/passwd").unwrap();
        for (number, user) in (2001..).zip(["alice", "bob", "carol"]) {
            users += &format!("{user}:x:{number}:{number}::/nonexistent:/bin/bash\n");
        }
        let users = self.site.write("passwd", &users);
        let mut sandbox = command("unshare");
        sandbox.args(["--mount", "--propagation", "private", "bash", "-ec"]);
        sandbox.arg(r#"mount --bind "$1" /etc/passwd; shift; exec "$@""#);
        sandbox.arg("sandbox").arg(users).arg(program.get_program());
        sandbox.args(program.get_args()).env("NO_COLOR", "1");
        sandbox
    }

    /// Returns a client with its own connection.
    pub(crate) fn client(&self) -> HttpClient {
        HttpClient::new(self.http)
    }

    /// Sends `selectsession` on a new connection.
    pub(crate) fn select(&self, user: &str, profile: &str) -> PlainAnswer {
        select_session(&mut self.client(), user, "pw", profile).unwrap()
    }

    /// Sends `listsessions` on a new connection.
    pub(crate) fn list(&self, user: &str) -> PlainAnswer {
        list_sessions(&mut self.client(), user, "pw").unwrap()
    }

    /// Logs a user in on a new connection, and returns the duration.
    pub(crate) fn log_in(&self, user: &str) -> Duration {
        let begun = now();
        let answer = self.select(user, "farm");
        let took = begun.elapsed();
        assert!(is_placed(&answer), "{user}: {}", answer.text);
        took
    }

    /// Waits until a profile returns the server with this SSH port, or any server if `None`.
    pub(crate) fn wait_for_server(&self, profile: &str, port: Option<u16>) {
        wait_until(|| {
            let answer = self.select("probe", profile);
            let found = answer.server.map_or(0, |(_, port)| port);
            let good = port.map_or(found >= FIRST_SSH_PORT, |port| found == port);
            Progress::when(good, || answer.text)
        });
    }

    /// Returns the output of `x2gobrokerctl status` for a server.
    pub(crate) fn status(&self, node: &str) -> anyhow::Result<String> {
        let agent = self.agents.iter().find(|agent| agent.name() == node);
        let line = agent.unwrap().log_lines(&["agent started"]).pop().unwrap();
        let mut ctl = command(tests::binaries::binary("x2gobrokerctl")?);
        ctl.arg("--identity")
            .arg(self.site.issue("operator", "ops"));
        ctl.args(["--node", node, "--address", &field(&line, "address")]);
        run(ctl.arg("status"))
    }
}

/// Returns whether the answer names a server of the farm. One that only offers sessions to resume has their port.
pub(crate) fn is_placed(answer: &PlainAnswer) -> bool {
    let server = answer.server.as_ref();
    let is_ours =
        |(name, port): &(String, u16)| *port >= FIRST_SSH_PORT && !name.contains("no-X2Go");
    answer.granted && server.is_some_and(is_ours)
}

/// A second loopback address for clients.
pub(crate) const OTHER_CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// The SSH port of s1 in the profiles; s2 has the next one. Answers without a server contain 22.
pub(crate) const FIRST_SSH_PORT: u16 = 22001;
/// One profile with both servers, and one for each server.
pub(crate) const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER
usebrokerpass=true

[farm]
name=Farm
host=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)

[first]
name=Only s1
host=s1 (127.0.0.1:22001)

[second]
name=Only s2
host=s2 (127.0.0.1:22002)
";
