//! A farm on the loopback interface: certificates, configuration files and running programs.

use std::fmt::Display;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pki::{
    ChannelLimits, Expect, FarmName, IdentityPublisher, IdentityWatch, IssueRequest, NodeName,
    Role, load_identity, mesh_channel,
};
use proto::v1::agent_client::AgentClient;
use proto::{NodeState, v1};
use runtime::Clock;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tonic::transport::Channel;

use crate::binaries::binary;
use crate::config::{AgentConfig, BrokerConfig};
use crate::lab::WebCa;
use crate::process::{Process, command};
use crate::session_db::SessionDatabase;
use crate::wait::{TIMEOUT, now};

/// A temporary folder with the CA and all files of a farm. The last clone deletes it.
#[derive(Clone, Debug)]
pub struct LoopbackSite {
    folder: Arc<TempDir>,
    /// See [`Self::reserve_port`].
    ports: Arc<Mutex<Vec<TcpSocket>>>,
}

/// A running replica.
#[derive(Debug)]
pub struct Replica {
    /// The process.
    pub process: Process,
    /// The address for members of the mesh.
    pub mesh: SocketAddr,
    /// The address for clients.
    pub http: SocketAddr,
}

/// An X2Go server: its running agent, and a session database that tests write as x2goserver would.
#[derive(Debug)]
pub struct Server {
    /// The agent.
    pub agent: Process,
    /// The address for members of the mesh.
    pub mesh: SocketAddr,
    /// The session database.
    pub sessions: SessionDatabase,
    /// The files of the farm.
    pub site: LoopbackSite,
}

impl LoopbackSite {
    /// The name of the farm in its certificates.
    pub const FARM: &str = "tests";

    /// Creates the folder and the CA.
    pub fn create() -> Self {
        let site = Self {
            folder: Arc::new(tempfile::tempdir().unwrap()),
            ports: Arc::default(),
        };
        let farm = FarmName::parse(Self::FARM).unwrap();
        pki::init_ca(&site.path("ca"), &farm, &Clock::system()).unwrap();
        site
    }

    /// Returns the path of a file or folder.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file atomically, and returns its path.
    pub fn write(&self, name: &str, text: &(impl Display + ?Sized)) -> PathBuf {
        let (path, new) = (self.path(name), self.path(&format!("{name}.new")));
        fs::write(&new, text.to_string()).unwrap();
        fs::rename(&new, &path).unwrap();
        path
    }

    /// Returns the folder with the certificate of a member. The first call issues it.
    pub fn issue(&self, role: &str, node: &str) -> PathBuf {
        let folder = self.path(&format!("{role}-{node}"));
        if !folder.exists() {
            let role = Role::parse(role).unwrap();
            let request = IssueRequest::new(role, NodeName::parse(node).unwrap());
            pki::issue(&self.path("ca"), &request, &folder, &Clock::system()).unwrap();
        }
        folder
    }

    /// Returns the identity of a member.
    pub fn identity(&self, role: &str, node: &str) -> IdentityWatch {
        let identity = load_identity(&self.issue(role, node), &Clock::system()).unwrap();
        IdentityPublisher::new(identity).1
    }

    /// Returns the configuration of a replica that accepts all passwords.
    pub fn replica(&self, node: &str, seeds: &[SocketAddr]) -> BrokerConfig {
        let profiles = self.path(PROFILES_FILE);
        BrokerConfig::default()
            .set("global", "default-auth-mech", "none")
            .set("broker_inifile", "enable", true)
            .set("broker_inifile", "session-profiles", profiles.display())
            .set("mesh", "node", node)
            .set("mesh", "identity", self.issue("broker", node).display())
            .set("mesh", "listen", ANY_PORT)
            .set("mesh", "seeds", texts(seeds).join(", "))
            .set("mesh", "state-directory", self.state(node).display())
            .set("mesh", "gossip", "local")
    }

    /// Returns the configuration of the agent of a server.
    pub fn agent(&self, node: &str, seeds: &[SocketAddr]) -> AgentConfig {
        let state = self.state(node);
        AgentConfig::default()
            .set("node", node)
            .set("identity", self.issue("agent", node))
            .set("listen", ANY_PORT)
            .set("seeds", texts(seeds))
            .set("state_directory", &state)
            .set("session_database", self.session_database(node))
            .set("sessions_socket", state.join("sessions.sock"))
            .set("check_session_owners", false)
            .set("capacity_mhz", 2400)
            .set("require_login_proof", false)
            .set("gossip", "local")
    }

    /// Creates the state directory of a member.
    fn state(&self, node: &str) -> PathBuf {
        let path = self.path(&format!("{node}-state"));
        fs::create_dir_all(&path).unwrap();
        path
    }

    /// Returns the path of the session database of a server.
    pub fn session_database(&self, node: &str) -> PathBuf {
        self.path(&format!("{node}-x2go_sessions"))
    }

    /// Lets a replica also serve HTTPS. Clients must trust `ca/root.crt`.
    pub fn with_https(&self, config: BrokerConfig) -> BrokerConfig {
        let identity = self.issue("broker", BROKER);
        let [certificate, key] =
            [pki::LEAF_CERTIFICATE, pki::LEAF_KEY].map(|name| identity.join(name));
        let defaults = BrokerConfig::default()
            .set("daemon", "X2GOBROKER_SSL_CERTFILE", certificate.display())
            .set("daemon", "X2GOBROKER_SSL_KEYFILE", key.display());
        self.write("defaults.conf", &defaults);
        config.set("http", "https-bind", ANY_PORT)
    }

    /// Returns an address with a free port. It stays bound, so that only a program that names it can listen there.
    ///
    /// Port 0 does not do for a replica: one that refuses clients for a while would come back at another port.
    pub fn reserve_port(&self, ip: IpAddr) -> String {
        let socket = runtime::network::bind_tcp((ip, 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        self.ports.lock().unwrap().push(socket);
        address.to_string()
    }

    /// Returns the command for a replica on any free port.
    pub fn daemon(&self, config: &Path) -> Command {
        self.daemon_at(config, &self.reserve_port(Ipv4Addr::LOCALHOST.into()))
    }

    /// Returns the command for a replica on the address `bind`.
    pub fn daemon_at(&self, config: &Path, bind: &str) -> Command {
        let mut daemon = program("x2gobroker-daemon");
        daemon.arg("--config-file").arg(config);
        daemon
            .arg("--defaults-file")
            .arg(self.path("defaults.conf"));
        daemon.args(["--bind", bind]);
        daemon
    }

    /// Returns the command for an agent. Writes its configuration to `NAME.toml`.
    pub fn agentd(&self, name: &str, config: &(impl Display + ?Sized)) -> Command {
        let mut agentd = program("x2gobroker-agentd");
        agentd.arg("--config");
        agentd.arg(self.write(&format!("{name}.toml"), config));
        agentd
    }

    /// Returns the command x2gobrokerctl for an operator who knows these replicas.
    pub fn ctl(&self, replicas: &[SocketAddr]) -> Command {
        let mut ctl = command(binary("x2gobrokerctl").unwrap());
        ctl.arg("--identity").arg(self.issue("operator", "ops"));
        ctl.args(["--replica", &texts(replicas).join(",")]);
        ctl
    }

    /// Starts a program with the log `NAME.log`. Keeps the log of an earlier one.
    pub fn start(&self, name: &str, program: &mut Command) -> Process {
        let log = self.path(&format!("{name}.log"));
        let _none = fs::rename(&log, self.path(&format!("{name}-earlier.log")));
        Process::start(name, program, &log).unwrap()
    }

    /// Starts a web server that accepts all passwords. Returns it with the configuration of a replica that asks it.
    pub fn start_password_server(
        &self,
        config: BrokerConfig,
    ) -> anyhow::Result<(Process, BrokerConfig)> {
        let ca = WebCa::new("Passwords")?;
        let web = ca.issue("localhost")?;
        let certificate = self.write("passwords.pem", &(web.certificate + &web.key));
        let ca_file = self.write("passwords-ca.pem", &ca.certificate()?);
        let mut server = command("openssl");
        server.args(["s_server", "-www", "-accept", "127.0.0.1:0", "-cert"]);
        let mut server = self.start("openssl", server.arg(certificate));
        let line = server.wait_for_log(&["ACCEPT 127.0.0.1:"])?;
        let port = line.rsplit(':').next().unwrap_or_default().to_owned();
        let config = config
            .set("global", "default-auth-mech", "https_get")
            .set("authmech_https_get", "host", "localhost")
            .set("authmech_https_get", "port", port)
            .set("authmech_https_get", "ca-file", ca_file.display());
        Ok((server, config))
    }

    /// Starts a replica, and waits until it serves clients.
    pub fn start_replica(&self, name: &str, daemon: &mut Command) -> Replica {
        let mut process = self.start(name, daemon);
        Replica {
            mesh: process
                .logged_address("broker started", "advertise")
                .unwrap(),
            http: process
                .logged_address("listening for HTTP ", "address")
                .unwrap(),
            process,
        }
    }

    /// Creates the session database of a server, and starts its agent.
    pub fn start_server(&self, node: &str, config: &AgentConfig) -> Server {
        let sessions = SessionDatabase::create(&self.session_database(node), node).unwrap();
        let (agent, mesh) = self.start_agent(node, config);
        Server {
            agent,
            mesh,
            sessions,
            site: self.clone(),
        }
    }

    /// Starts an agent. Returns it with its address for members of the mesh.
    pub fn start_agent(&self, node: &str, config: &AgentConfig) -> (Process, SocketAddr) {
        let mut agent = self.start(node, &mut self.agentd(node, config));
        let mesh = agent.logged_address("agent started", "address").unwrap();
        (agent, mesh)
    }

    /// Returns a client of the agent at this address, with a certificate for `role`.
    pub fn client(&self, role: Role, agent: SocketAddr) -> AgentClient<Channel> {
        let identity = self.identity(role.as_str(), "b1");
        let expect = Expect::AnyOf(&[Role::Agent]);
        let channel = mesh_channel(agent, expect, identity, ChannelLimits::default());
        AgentClient::new(channel)
    }
}

impl Server {
    /// Returns a client of the agent, with a certificate for `role`.
    pub fn client(&self, role: Role) -> AgentClient<Channel> {
        self.site.client(role, self.mesh)
    }

    /// Waits until the agent reports a state that `is_expected`.
    pub async fn wait_for(&self, is_expected: impl Fn(&NodeState) -> bool) {
        let mut operator = self.client(Role::Operator);
        let begun = now();
        loop {
            let status = operator.status(v1::StatusRequest {}).await;
            let state = status.unwrap().into_inner().state.unwrap();
            let state = NodeState::try_from(state).unwrap();
            if is_expected(&state) {
                return;
            }
            assert!(begun.elapsed() < TIMEOUT, "still {state:?}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Returns the command for one of our programs. It ends with the thread that starts it.
fn program(name: &str) -> Command {
    let mut program = command("setpriv");
    program.args(["--pdeathsig", "KILL", "--"]);
    program.arg(binary(name).unwrap());
    program.envs([("RUST_LOG", "info"), ("NO_COLOR", "1")]);
    // The daemon would report it as an unknown setting.
    program.env_remove("X2GOBROKER_BIN_DIR");
    program
}

fn texts(addresses: &[SocketAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

/// An address on the loopback interface, with a port that the kernel chooses.
pub const ANY_PORT: &str = "127.0.0.1:0";
/// The time between two requests for the state of an agent.
const PAUSE: Duration = Duration::from_millis(10);
/// The node name of the first replica.
pub const BROKER: &str = "broker1";
/// The file with the session profiles.
pub const PROFILES_FILE: &str = "sessionprofiles.conf";
