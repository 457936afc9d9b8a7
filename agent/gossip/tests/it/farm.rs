//! A farm within the test process, over TLS or in memory.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gossip::{Cluster, ClusterConfig, Member, Members, MtlsTransport, Settings, Transport};
use pki::{
    FarmName, Identity, IdentityPublisher, IdentityWatch, IssueRequest, ListenerLimits,
    MeshListener, NodeName, Role,
};
use proto::{Advert, Generation, HostNames, Labels, NodeId};
use runtime::Clock;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::memory::MemoryNetwork;

pub(crate) const FARM: &str = "lab";

/// Starts members. They continue to run after it is dropped.
pub(crate) struct Farm {
    pub(crate) pki: Pki,
    /// Otherwise, the network is in memory.
    pub(crate) is_over_tls: bool,
    pub(crate) network: MemoryNetwork,
    last_port: u16,
    pub(crate) settings: Settings,
    /// The software version of the next members.
    pub(crate) software: &'static str,
}

/// One running member.
pub(crate) struct Node {
    pub(crate) name: NodeId,
    pub(crate) role: Role,
    pub(crate) address: SocketAddr,
    pub(crate) shown: watch::Receiver<Arc<Members>>,
    publisher: IdentityPublisher,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

/// A certificate authority in its own directory.
pub(crate) struct Pki {
    dir: tempfile::TempDir,
    pub(crate) clock: Clock,
}

impl Pki {
    pub(crate) fn new(clock: Clock) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let farm = FarmName::parse(FARM).unwrap();
        pki::init_ca(&dir.path().join("ca"), &farm, &clock).unwrap();
        Self { dir, clock }
    }

    pub(crate) fn identity(&self, role: Role, node: &str) -> IdentityWatch {
        IdentityPublisher::new(self.issue(role, node, VALIDITY)).1
    }

    /// Returns the certificate of a member with this validity. Issues it at the first call.
    pub(crate) fn issue(&self, role: Role, node: &str, validity: Duration) -> Identity {
        pki::load_identity(&self.directory(role, node, validity), &self.clock).unwrap()
    }

    /// Like [`Self::issue`], but returns the directory of the certificate.
    pub(crate) fn directory(&self, role: Role, node: &str, validity: Duration) -> PathBuf {
        let name = format!("{role}-{node}-{}", validity.as_secs());
        let out: PathBuf = self.dir.path().join(name);
        if !out.exists() {
            let request = IssueRequest {
                validity,
                ..IssueRequest::new(role, NodeName::parse(node).unwrap())
            };
            pki::issue(&self.dir.path().join("ca"), &request, &out, &self.clock).unwrap();
        }
        out
    }
}

impl Farm {
    /// In memory, with the timing of production, since time is paused in these tests.
    pub(crate) fn memory() -> Self {
        Self {
            is_over_tls: false,
            settings: Settings {
                cells: 1,
                ..Settings::lan()
            },
            ..Self::mtls()
        }
    }

    /// Over mutual TLS on the loopback interface.
    pub(crate) fn mtls() -> Self {
        Self::with_clock(Clock::system())
    }

    /// Over mutual TLS, with `clock` for certificate checks.
    pub(crate) fn with_clock(clock: Clock) -> Self {
        Self {
            pki: Pki::new(clock),
            is_over_tls: true,
            network: MemoryNetwork::default(),
            last_port: 0,
            settings: Settings {
                cells: 1,
                ..Settings::local()
            },
            software: "0.1",
        }
    }

    /// Starts a member with these seeds.
    pub(crate) async fn start(&mut self, role: Role, name: &str, seeds: &[String]) -> Node {
        self.start_as(role, name, seeds, 1).await
    }

    pub(crate) async fn start_as(
        &mut self,
        role: Role,
        name: &str,
        seeds: &[String],
        generation: u64,
    ) -> Node {
        self.last_port += 1;
        let address = if self.is_over_tls {
            // An address of this process alone, so that no other test takes the port of a stopped member.
            let [_, high, middle, low] = std::process::id().to_be_bytes();
            ([127, 128 | high, middle, low], 0).into()
        } else {
            ([10, 0, 0, 1], self.last_port).into()
        };
        self.start_at(address, role, name, seeds, generation).await
    }

    /// Starts a member at a given address.
    pub(crate) async fn start_at(
        &self,
        address: SocketAddr,
        role: Role,
        name: &str,
        seeds: &[String],
        generation: u64,
    ) -> Node {
        let identity = self.pki.issue(role, name, VALIDITY);
        self.start_with(identity, address, seeds, generation).await
    }

    /// Starts a member with this identity.
    pub(crate) async fn start_with(
        &self,
        identity: Identity,
        address: SocketAddr,
        seeds: &[String],
        generation: u64,
    ) -> Node {
        let (publisher, identity) = IdentityPublisher::new(identity);
        let node = NodeId::parse(identity.borrow().subject().node.as_str()).unwrap();
        let config = ClusterConfig {
            advert: advert(&node, self.software),
            node,
            identity,
            clock: self.pki.clock.clone(),
            state_directory: self.pki.dir.path().to_owned(),
            generation: Generation(generation),
            advertise: address,
            wildcard: None,
            brokers: watch::channel(gossip::KnownBrokers {
                seeds: seeds.to_vec(),
                ..Default::default()
            })
            .1,
            settings: self.settings.clone(),
        };
        if self.is_over_tls {
            return run_over_mtls(config, publisher).await;
        }
        let (stop, tasks) = (CancellationToken::new(), JoinSet::new());
        run(config, self.network.clone(), publisher, stop, tasks)
    }

    /// Renews the certificate of the first member, and waits until all have received the new one.
    pub(crate) async fn change_reaches_all(&self, nodes: &[Node]) {
        let changed = &nodes[0];
        let before = changed.publisher.current().not_after().as_secs();
        let validity = before - self.pki.clock.now().as_secs() + 3600;
        let validity = Duration::from_secs(validity);
        let renewed = self
            .pki
            .issue(changed.role, changed.name.as_str(), validity);
        let end = renewed.not_after();
        changed.publisher.publish(renewed);
        for node in nodes {
            node.sees(SOON, |members| {
                let found = look(members, changed)?.certificate_end;
                expect(found == Some(end), format!("certificate until {found:?}"))
            })
            .await;
        }
    }

    /// Starts `n_agents` agents and two brokers, which are the seeds of all. Waits until all
    /// members see each other.
    pub(crate) async fn of(&mut self, n_agents: usize) -> Vec<Node> {
        let first = self.start(Role::Broker, "b1", &[]).await;
        let mut seeds = vec![first.address.to_string()];
        let second = self.start(Role::Broker, "b2", &seeds).await;
        seeds.push(second.address.to_string());
        let mut nodes = vec![first, second];
        for n in 1..=n_agents {
            nodes.push(self.start(Role::Agent, &format!("a{n}"), &seeds).await);
        }
        all_see_all(&nodes).await;
        nodes
    }
}

/// Returns the advert of a member.
pub(crate) fn advert(node: &NodeId, software: &str) -> Advert {
    Advert {
        names: HostNames {
            names: vec![node.clone()],
            addresses: vec!["10.77.0.101".parse().unwrap()],
        },
        software: software.to_owned(),
        labels: Labels::parse("rack=b").unwrap(),
    }
}

async fn run_over_mtls(mut config: ClusterConfig, publisher: IdentityPublisher) -> Node {
    let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
    let listener = bind(config.advertise, &config.identity).await;
    config.advertise = listener.local_addr();
    let transport = MtlsTransport::new(config.identity.clone());
    tasks.spawn(serve(listener, transport.clone(), stop.clone()));
    run(config, transport, publisher, stop, tasks)
}

fn run(
    config: ClusterConfig,
    transport: impl Transport,
    publisher: IdentityPublisher,
    stop: CancellationToken,
    mut tasks: JoinSet<()>,
) -> Node {
    let (name, address) = (config.node.clone(), config.advertise);
    let role = config.identity.borrow().subject().role;
    let (cluster, shown) = Cluster::build(config, transport);
    tasks.spawn(cluster.run(stop.clone()));
    Node {
        name,
        role,
        address,
        shown,
        publisher,
        stop,
        tasks,
    }
}

/// Binds `address`. Retries, since a killed member may occupy it for a moment.
async fn bind(address: SocketAddr, identity: &IdentityWatch) -> MeshListener {
    let limit = Instant::now() + SOON;
    loop {
        let limits = ListenerLimits::default();
        match MeshListener::bind(address, identity.clone(), limits) {
            Ok(listener) => return listener,
            Err(error) if Instant::now() > limit => panic!("can't bind {address}: {error}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
        }
    }
}

async fn serve(listener: MeshListener, transport: MtlsTransport, stop: CancellationToken) {
    tonic::transport::Server::builder()
        .add_service(transport.into_server())
        .serve_with_incoming_shutdown(listener.incoming(), stop.cancelled_owned())
        .await
        .unwrap();
}

impl Node {
    /// Stops the member as with `kill -9`.
    pub(crate) async fn kill(mut self) {
        self.tasks.shutdown().await;
    }

    /// Stops the member as with SIGTERM.
    pub(crate) async fn stop(mut self) {
        self.stop.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }
    }

    pub(crate) fn members(&self) -> Arc<Members> {
        self.shown.borrow().clone()
    }

    /// Waits until `check` succeeds for the members that this node sees. Returns the elapsed time.
    pub(crate) async fn sees(
        &self,
        limit: Duration,
        check: impl Fn(&Members) -> Result<(), String>,
    ) -> Duration {
        let start = Instant::now();
        let mut members = self.shown.clone();
        let succeeded = members.wait_for(|members| check(members).is_ok());
        if let Ok(succeeded) = tokio::time::timeout(limit, succeeded).await {
            succeeded.expect("the cluster runs");
            return start.elapsed();
        }
        let why = check(&members.borrow())
            .err()
            .unwrap_or_else(|| "succeeded too late".to_owned());
        panic!("{} after {limit:?}: {why}", self.name);
    }
}

/// Validity of the first certificate of a member.
pub(crate) const VALIDITY: Duration = Duration::from_secs(7 * 24 * 3600);

/// Timeout for anything that normally takes a moment. Long enough for a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(180);

pub(crate) fn names(nodes: &[Node]) -> Vec<(Role, NodeId)> {
    let names = nodes.iter().map(|node| (node.role, node.name.clone()));
    names.collect()
}

pub(crate) async fn all_see_all(nodes: &[Node]) {
    let names = names(nodes);
    for node in nodes {
        node.sees(SOON, |members| are_live(members, &names)).await;
    }
}

pub(crate) fn are_live(members: &Members, names: &[(Role, NodeId)]) -> Result<(), String> {
    let is_live = |role, name| members.get(role, name).is_some_and(|member| member.live);
    let missing: Vec<_> = names
        .iter()
        .filter(|(role, name)| !is_live(*role, name))
        .collect();
    let n_live = members.iter().filter(|member| member.live).count();
    if missing.is_empty() && n_live == names.len() {
        return Ok(());
    }
    Err(format!(
        "{n_live} are live, {} are missing: {missing:?}",
        missing.len()
    ))
}

/// Returns the member of `node`, or an error.
pub(crate) fn look<'a>(members: &'a Members, node: &Node) -> Result<&'a Member, String> {
    let found = members.get(node.role, &node.name).map(AsRef::as_ref);
    found.ok_or_else(|| format!("{} is missing", node.name))
}

pub(crate) fn expect(holds: bool, otherwise: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
