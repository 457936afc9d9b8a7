//! All ways in which the farm view and the selection of a server reach other hosts. The simulation of faults
//! replaces them.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use futures_util::future::BoxFuture;
use pki::{ChannelLimits, Expect, IdentityWatch, Role, mesh_channel, mesh_channel_over};
use proto::NodeId;
use tokio::net::lookup_host;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use super::relay;
use super::routes::Route;
use crate::net::probe::is_open;

/// Carries gRPC calls to one member. It connects with the first call, and again after a failure.
pub type Transport = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// A member, and where it listens.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    pub node: NodeId,
    pub address: SocketAddr,
}

/// The network, as one broker sees it.
pub trait Network: Debug + Send + Sync {
    fn to_agent(&self, agent: &Endpoint) -> Transport;

    /// Like [`Self::to_agent`], through another broker.
    fn to_agent_through(&self, agent: &Endpoint, replica: &Endpoint) -> Transport;

    fn to_replica(&self, replica: &Endpoint) -> Transport;

    /// Returns an error unless the port accepts connections. Never returns if the host does not answer.
    fn probe(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<()>>;

    /// Returns the addresses of a route; none if its name does not resolve.
    fn look_up(&self, Route { host, port }: Route) -> BoxFuture<'_, Vec<SocketAddr>> {
        Box::pin(
            async move { Vec::from_iter(lookup_host((host, port)).await.into_iter().flatten()) },
        )
    }
}

/// The real network: HTTP/2 over mutual TLS. The certificate of each member must have its role and name.
#[derive(Debug)]
pub struct MeshNetwork {
    identity: IdentityWatch,
    /// The connections for relays. They carry nothing else, so that they delay no other calls.
    relays: Mutex<HashMap<Endpoint, Channel>>,
}

impl MeshNetwork {
    pub fn new(identity: IdentityWatch) -> Self {
        Self {
            identity,
            relays: Mutex::default(),
        }
    }

    fn channel(&self, role: Role, member: &Endpoint) -> Channel {
        let identity = self.identity.clone();
        let limits = ChannelLimits::default();
        mesh_channel(member.address, expect(role, member), identity, limits)
    }

    fn relay(&self, replica: &Endpoint) -> Channel {
        let mut relays = self.relays.lock().unwrap_or_else(PoisonError::into_inner);
        relays.retain(|known, _| known == replica || known.node != replica.node);
        let channel = relays.entry(replica.clone());
        channel
            .or_insert_with(|| self.channel(Role::Broker, replica))
            .clone()
    }
}

impl Network for MeshNetwork {
    fn to_agent(&self, agent: &Endpoint) -> Transport {
        transport(self.channel(Role::Agent, agent))
    }

    fn to_agent_through(&self, agent: &Endpoint, replica: &Endpoint) -> Transport {
        let relay = self.relay(replica);
        let node = agent.node.clone();
        transport(mesh_channel_over(
            move || relay::open(relay.clone(), node.clone()),
            agent.address,
            expect(Role::Agent, agent),
            self.identity.clone(),
            ChannelLimits::default(),
        ))
    }

    fn to_replica(&self, replica: &Endpoint) -> Transport {
        transport(self.channel(Role::Broker, replica))
    }

    fn probe(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(is_open(address))
    }
}

fn expect(role: Role, member: &Endpoint) -> Expect {
    let node = member.node.clone();
    Expect::Node { role, node }
}

fn transport(channel: Channel) -> Transport {
    Transport::new(channel.map_err(|error| Status::from_error(Box::new(error))))
}
