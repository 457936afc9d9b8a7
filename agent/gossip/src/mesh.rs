//! This process as a member of the mesh: certificate, port for other members, and gossip.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use pki::{IdentityWatch, ListenerLimits, MeshListener, Role, open_member};
use proto::{Advert, Generation, NodeId};
use runtime::Clock;
use runtime::process::Parts;
use tokio::sync::watch;

use crate::cluster::seeds::look_up;
use crate::generation::{next_generation, rest_of_pause};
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
    /// The address that other members use, if it differs from `listen`. Port 0 stands for that of
    /// `listen`.
    pub advertise: Option<SocketAddr>,
    /// See [`ClusterConfig::seeds`].
    pub seeds: Vec<String>,
    /// Directory for the last generation.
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
    /// The address that other members use.
    pub advertise: SocketAddr,
    /// Time between two gossip rounds.
    pub round: Duration,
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
            .await
            .context("the port for other members can't be opened")?;
        let bound = listener.local_addr();
        let mut advertise = match setup.advertise {
            Some(address) => address,
            None => reachable_address(bound, &setup.seeds).await?,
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
            seeds: setup.seeds,
            advert: setup.advert,
            settings: setup.settings,
        };
        let transport = MtlsTransport::new(identity.clone());
        let (cluster, members) = Cluster::build(config, transport.clone());
        parts.add("gossip", cluster.run(parts.stop_token()));
        let mesh = Self {
            node,
            identity,
            members,
            generation,
            advertise,
            round,
        };
        Ok((mesh, listener, transport))
    }
}

/// Returns the address at which members can reach this host: the one it listens on. If it listens on all,
/// returns the source address of the route to its seeds.
async fn reachable_address(bound: SocketAddr, seeds: &[String]) -> anyhow::Result<SocketAddr> {
    if !bound.ip().is_unspecified() {
        return Ok(bound);
    }
    let mut targets = Vec::new();
    for seed in seeds {
        match look_up(seed).await {
            Ok(found) => targets.extend(found),
            Err(error) => tracing::warn!(%seed, %error, "can't resolve a seed"),
        }
    }
    let address = pki::own_address(targets).with_context(|| {
        format!(
            "no address is known at which members can reach this host (it listens on {bound}); \
             set advertise to ADDRESS:PORT, in [mesh] of x2gobroker.conf or in x2gobroker-agentd.toml"
        )
    })?;
    Ok(SocketAddr::new(address, bound.port()))
}

/// An agent that crashes again and again must not fill the lists of members.
const ROUNDS_BETWEEN_STARTS: u32 = 5;
