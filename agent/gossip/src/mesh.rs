//! This process as a member of the mesh: certificate, port for other members, and gossip.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use pki::{IdentityWatch, ListenerLimits, MeshListener, Role, open_member};
use proto::{Advert, Generation, Labels, NodeId};
use runtime::Clock;
use runtime::process::Parts;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::address::Wildcard;
use crate::cluster::seeds::look_up;
use crate::generation::{next_generation, rest_of_pause};
use crate::known_brokers::Sources;
use crate::{Cluster, ClusterConfig, Members, MtlsTransport, Settings};

/// The settings of a member.
#[derive(Debug)]
pub struct MeshSetup {
    /// Agent or broker.
    pub role: Role,
    /// Our host name.
    pub node: NodeId,
    /// Directory of the certificate, which must be for this role and node.
    pub identity: PathBuf,
    /// The address to listen on for other members.
    pub listen: SocketAddr,
    /// The address that other members use. Port 0 stands for the port of `listen`. None: `listen`, or if that is a
    /// wildcard, the current address on the route to them.
    pub advertise: Option<SocketAddr>,
    /// The brokers in the configuration, as `HOST:PORT`.
    pub seeds: Vec<String>,
    /// Directory for the last generation, and the brokers that were seen.
    pub state_directory: PathBuf,
    /// What the other members learn about us.
    pub advert: Advert,
    pub settings: Settings,
}

/// This member, and the others that it knows.
#[derive(Debug)]
pub struct Mesh {
    /// Our host name.
    pub node: NodeId,
    /// Our certificate.
    pub identity: IdentityWatch,
    /// The members of the farm.
    pub members: watch::Receiver<Arc<Members>>,
    /// The generation of this start.
    pub generation: Generation,
    /// The address that other members use at first.
    pub advertise: SocketAddr,
    /// The brokers in the configuration and in the list of the CA, at the start.
    pub seeds: Vec<String>,
    /// Time between two gossip rounds.
    pub round: Duration,
    /// Changes the labels that the other members learn.
    pub labels: watch::Sender<Labels>,
}

impl Mesh {
    /// Opens the port for other members, and adds the tasks of a member to `parts`. The caller must serve
    /// the returned transport on the returned listener.
    pub async fn open(
        setup: MeshSetup,
        clock: Clock,
        parts: &mut Parts,
    ) -> anyhow::Result<(Self, MeshListener, MtlsTransport)> {
        let node = setup.node;
        let (reloader, identity) = open_member(&setup.identity, setup.role, Some(&node), &clock)?;
        parts.add("certificate reload", reloader.run(parts.stop_token()));
        // systemd restarts a program at once, but all members remember each start for some minutes.
        let pause = setup.settings.interval * ROUNDS_BETWEEN_STARTS;
        if setup.role == Role::Agent {
            tokio::time::sleep(rest_of_pause(pause, &setup.state_directory, &clock)).await;
        }
        let limits = ListenerLimits::default();
        let listener = MeshListener::bind(setup.listen, identity.clone(), limits)
            .context("the port for other members can't be opened")?;
        let bound = listener.local_addr();
        let wildcard = Wildcard::of(bound.ip()).filter(|_| setup.advertise.is_none());
        let sources = Sources {
            configured: setup.seeds,
            identity: setup.identity,
            state_directory: setup.state_directory.clone(),
            own: (setup.role == Role::Broker).then(|| node.clone()),
        };
        let (known, brokers) = watch::channel(sources.read());
        let seeds = brokers.borrow().seeds.clone();
        let mut advertise = match wildcard {
            Some(wildcard) => first_address(wildcard, bound, &seeds).await?,
            None => setup.advertise.unwrap_or(bound),
        };
        if advertise.port() == 0 {
            advertise.set_port(bound.port());
        }
        let generation = next_generation(&setup.state_directory, &clock)
            .context("the state directory can't be used")?;
        let round = setup.settings.interval;
        let config = ClusterConfig {
            node: node.clone(),
            identity: identity.clone(),
            clock,
            state_directory: setup.state_directory,
            generation,
            advertise,
            wildcard,
            brokers,
            advert: setup.advert,
            settings: setup.settings,
        };
        let transport = MtlsTransport::new(identity.clone());
        let (cluster, members) = Cluster::build(config, transport.clone());
        let labels = cluster.labels.clone();
        parts.add("gossip", cluster.run(parts.stop_token()));
        let pause = round * ROUNDS_BETWEEN_LOOKS;
        let following = sources.follow(members.clone(), known, pause, parts.stop_token());
        parts.add("known brokers", following);
        let mesh = Self {
            node,
            identity,
            members,
            generation,
            advertise,
            seeds,
            round,
            labels,
        };
        Ok((mesh, listener, transport))
    }
}

/// Returns the address with which a member starts that listens on all. The gossip corrects it if necessary.
async fn first_address(
    wildcard: Wildcard,
    bound: SocketAddr,
    seeds: &[String],
) -> anyhow::Result<SocketAddr> {
    let mut lookups = JoinSet::new();
    for seed in seeds {
        let seed = seed.clone();
        lookups.spawn(async move { timeout(FIRST_LOOKUP_TIMEOUT, look_up(&seed)).await });
    }
    let found = lookups.join_all().await.into_iter();
    let mut targets: Vec<SocketAddr> = found.flatten().flatten().flatten().collect();
    targets.sort_unstable();
    let address = wildcard.select(None, &[targets]).with_context(|| {
        format!(
            "no address is known at which members can reach this host (it listens on {bound}); \
             set advertise to ADDRESS:PORT, in [mesh] of x2gobroker.conf or in x2gobroker-agentd.toml"
        )
    })?;
    Ok(SocketAddr::new(address, bound.port()))
}

/// An agent that crashes again and again must not fill the lists of members.
const ROUNDS_BETWEEN_STARTS: u32 = 5;
/// A look at the known brokers reads two small files.
const ROUNDS_BETWEEN_LOOKS: u32 = 5;
/// Users wait for an agent that restarts, also while DNS is down.
const FIRST_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
