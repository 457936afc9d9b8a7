//! Answers the other brokers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::BoxStream;
use pki::{PeerIdentity, Role};
use proto::NodeId;
use proto::v1::peer_server::{Peer, PeerServer};
use proto::v1::{Claim, CompareRequest, CompareResponse, CompeteResponse, Relayed};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::Peers;
use super::compare::MAX_SERVERS;
use super::notes::{read_claim, write_notes};
use crate::farm::{authorise, relay};

/// The gRPC service for other brokers.
#[derive(Debug)]
pub struct PeerService {
    peers: Peers,
    relayed: Arc<Semaphore>,
    stop: CancellationToken,
}

impl PeerService {
    /// Returns the service. The connections that it carries end with `stop`.
    pub fn server(peers: Peers, stop: CancellationToken) -> PeerServer<Self> {
        PeerServer::new(Self {
            peers,
            relayed: Arc::new(Semaphore::new(MAX_RELAYED)),
            stop,
        })
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    async fn compare(
        &self,
        request: Request<CompareRequest>,
    ) -> Result<Response<CompareResponse>, Status> {
        authorise(&request, &[Role::Broker])?;
        let mut request = request.into_inner();
        request.servers.truncate(MAX_SERVERS);
        let view = self.peers.feed.view();
        let time = Duration::from_millis(request.admitted_within);
        let admitted = self.peers.claims.admitted_within(time);
        let logins = self.peers.own_logins().clone();
        Ok(Response::new(CompareResponse {
            has_servers: view.reaches_any(),
            serves_logins: logins.are_served,
            factors: logins.factors,
            servers: write_notes(&view, &request.servers),
            admitted: admitted.into_iter().map(Into::into).collect(),
        }))
    }

    async fn compete(&self, request: Request<Claim>) -> Result<Response<CompeteResponse>, Status> {
        authorise(&request, &[Role::Broker])?;
        let slot = read_claim(request.get_ref())
            .ok_or_else(|| Status::invalid_argument("the user or the profile is malformed"))?;
        let caller = request.extensions().get::<PeerIdentity>();
        let caller =
            caller.ok_or_else(|| Status::unauthenticated("the caller has no certificate"))?;
        let competitors = self.peers.claims.answer(&caller.subject.node, &slot);
        Ok(Response::new(CompeteResponse {
            claims: competitors.claims.iter().map(Into::into).collect(),
            admitted: competitors.admitted.into_iter().map(Into::into).collect(),
        }))
    }

    type RelayStream = BoxStream<'static, Result<Relayed, Status>>;

    async fn relay(
        &self,
        request: Request<Streaming<Relayed>>,
    ) -> Result<Response<Self::RelayStream>, Status> {
        authorise(&request, &[Role::Broker])?;
        let permit = Arc::clone(&self.relayed)
            .try_acquire_owned()
            .map_err(|_full| {
                Status::resource_exhausted("this broker carries too many connections")
            })?;
        let mut from_caller = request.into_inner();
        let first = timeout(FIRST_MESSAGE_TIMEOUT, from_caller.message()).await;
        let first =
            first.map_err(|_elapsed| Status::deadline_exceeded("no server was named"))??;
        // The caller names no address, so it reaches only agents of the farm.
        let view = self.peers.feed.view();
        let agent = first
            .and_then(|first| view.node(&NodeId::parse(&first.node).ok()?))
            .filter(|server| server.reachability.is_direct())
            .ok_or_else(|| Status::unavailable("this broker does not reach that server"))?;
        let stop = self.stop.clone();
        let stopped = async move {
            stop.cancelled().await;
            drop(permit);
        };
        let carried = relay::carry(from_caller, agent.address, stopped).await;
        carried
            .map(Response::new)
            .map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Enough for some racks. A broker that reaches no server at all refuses clients instead.
const MAX_RELAYED: usize = 512;

/// Callers send it at once.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);
