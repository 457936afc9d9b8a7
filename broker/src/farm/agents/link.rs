//! Connection to one agent.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::v1::agent_client::AgentClient;
use proto::v1::{MeasureUsersRequest, MeasureUsersResponse, PingRequest, WatchEvent, WatchRequest};
use proto::{NodeId, WireError};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use tonic::{Code, Response, Status, Streaming};

use crate::farm::network::{Endpoint, Network, Transport};

/// Client of one agent, with a direct connection or one through another broker.
#[derive(Clone, Debug)]
pub struct AgentLink {
    pub(super) node: NodeId,
    pub(super) address: SocketAddr,
    transport: Transport,
    /// The broker that carries the connection.
    through: Option<NodeId>,
    /// Shared by all links to this agent.
    doubts: Arc<Notify>,
    pub(super) withdrawals: TaskTracker,
}

/// Why a call to an agent failed.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    #[error("the agent of {node} did not answer within {limit:?}")]
    TimedOut { node: NodeId, limit: Duration },
    #[error("the agent of {node} at {address} can't be reached")]
    Unreachable {
        node: NodeId,
        address: SocketAddr,
        source: Box<Status>,
    },
    #[error("the agent of {node} answered with an error: {}", status.message())]
    Failed { node: NodeId, status: Box<Status> },
    #[error("the agent of {node} sent a malformed answer")]
    InvalidAnswer { node: NodeId, source: WireError },
}

/// Returns whether an order that has ended with this status may still take effect, or may have done so.
pub fn is_unconfirmed(status: &Status) -> bool {
    match status.code() {
        Code::DeadlineExceeded | Code::Aborted => true,
        Code::Unavailable | Code::Unknown | Code::Cancelled => {
            pki::ConnectError::find_in(status).is_none()
        }
        _ => false,
    }
}

impl AskError {
    /// Returns whether the order may still take effect, or may have done so.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        match self {
            Self::TimedOut { .. } | Self::InvalidAnswer { .. } => true,
            Self::Unreachable { source: status, .. } | Self::Failed { status, .. } => {
                is_unconfirmed(status)
            }
        }
    }

    /// Returns whether the agent works, but does not act for this user.
    pub(crate) fn is_denial(&self) -> bool {
        matches!(self, Self::Failed { status, .. } if status.code() == Code::PermissionDenied)
    }
}

impl AgentLink {
    /// Creates the client. Connects only with the first call.
    pub fn new(agent: &Endpoint, network: &dyn Network) -> Self {
        Self {
            node: agent.node.clone(),
            address: agent.address,
            transport: network.to_agent(agent),
            through: None,
            doubts: Arc::default(),
            withdrawals: TaskTracker::new(),
        }
    }

    /// Returns a link to the same agent through another broker.
    pub(crate) fn relayed(&self, replica: &Endpoint, network: &dyn Network) -> Self {
        Self {
            transport: network.to_agent_through(&self.endpoint(), replica),
            through: Some(replica.node.clone()),
            ..self.clone()
        }
    }

    /// Returns the broker that carries the connection. None if it is direct.
    pub(crate) fn through(&self) -> Option<&NodeId> {
        self.through.as_ref()
    }

    /// Reports a sign that the connection is dead. Its pings would need up to ten seconds to show that.
    pub(crate) fn doubt(&self) {
        self.doubts.notify_waiters();
    }

    /// Waits for the next call of [`Self::doubt`].
    pub(crate) async fn doubted(&self) {
        self.doubts.notified().await;
    }

    pub(crate) fn node(&self) -> &NodeId {
        &self.node
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint {
            node: self.node.clone(),
            address: self.address,
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Opens the stream of sessions and reservations.
    pub async fn watch(&self) -> Result<Streaming<WatchEvent>, AskError> {
        let mut client = self.client().max_decoding_message_size(MAX_SNAPSHOT_BYTES);
        self.answer(WATCH_OPEN_TIMEOUT, client.watch(WatchRequest {}))
            .await
    }

    /// Returns the time that a call without work takes. None if the agent does not answer.
    pub(crate) async fn measure_round_trip(&self) -> Option<Duration> {
        let begun = Instant::now();
        match self
            .answer(PING_TIMEOUT, self.client().ping(PingRequest {}))
            .await
        {
            // An error comes back just as fast.
            Ok(_) | Err(AskError::Failed { .. }) => Some(begun.elapsed()),
            Err(_) => None,
        }
    }

    /// Returns what the users of the server take of its memory and processors, and which of the `tested` sessions hang.
    pub(crate) async fn measure_users(
        &self,
        tested: &[String],
    ) -> Result<MeasureUsersResponse, AskError> {
        let mut client = self.client();
        let call = client.measure_users(MeasureUsersRequest {
            tested_sessions: tested.to_vec(),
        });
        self.answer(LONGEST_TIMEOUT, call).await
    }

    pub(super) fn client(&self) -> AgentClient<Transport> {
        AgentClient::new(self.transport.clone()).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// Waits for the answer to a call, at most `limit`.
    pub(super) async fn answer<T>(
        &self,
        limit: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, AskError> {
        match tokio::time::timeout(limit, call).await {
            Err(_elapsed) => Err(AskError::TimedOut {
                node: self.node.clone(),
                limit,
            }),
            Ok(Err(status)) => Err(self.error(status)),
            Ok(Ok(response)) => Ok(response.into_inner()),
        }
    }

    /// Reports a malformed answer as an error of this agent.
    pub(super) fn valid<T>(&self, answer: Result<T, WireError>) -> Result<T, AskError> {
        answer.map_err(|source| AskError::InvalidAnswer {
            node: self.node.clone(),
            source,
        })
    }

    fn error(&self, status: Status) -> AskError {
        let node = self.node.clone();
        let status = Box::new(status);
        match status.code() {
            // tonic returns these if the connection fails.
            Code::Unavailable | Code::Unknown | Code::Cancelled => AskError::Unreachable {
                node,
                address: self.address,
                source: status,
            },
            _ => AskError::Failed { node, status },
        }
    }
}

/// The longest time that an agent gets for a quick call: if the user has a session there, or no user waits. X2Go Client
/// would wait much longer, but users would not.
pub const LONGEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than [`LONGEST_TIMEOUT`], so that a link that is too slow for logins can be measured.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// Enough for a connection and a TLS handshake on a busy machine. Only a background task waits
/// for it.
const WATCH_OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// Enough for the sessions of one user on one server, which need a few hundred bytes each.
const MAX_ANSWER_BYTES: usize = 256 * 1024;

/// Enough for all sessions of one server, also if it has more than the view accepts: 50,000 with 150 bytes each.
const MAX_SNAPSHOT_BYTES: usize = 8 * 1024 * 1024;
