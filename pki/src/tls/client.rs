//! Connections to other members, with verification of the peer.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use runtime::NoConnection;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Server, Uri};

use super::failure::HandshakeFailure;
use super::stream::{MeshStream, PeerIdentity};
use crate::identity::IdentityWatch;
use crate::name::{NodeName, Role, Subject};
use crate::tls_config::member_name;

/// The members that are accepted as peer of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expect {
    /// A single member.
    Node {
        /// The role of the member.
        role: Role,
        /// The host name of the member.
        node: NodeName,
    },
    /// Any member with one of these roles.
    AnyOf(&'static [Role]),
}

/// The timeouts of a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChannelLimits {
    /// Timeout for the TCP connection and the TLS handshake together.
    pub connect_timeout: Duration,
    /// Time without received data before a ping is sent, also without any call.
    pub keepalive_interval: Duration,
    /// Timeout for the answer to a ping. The connection is closed afterwards.
    pub keepalive_timeout: Duration,
}

/// A connection to a member failed.
#[derive(Debug, thiserror::Error)]
#[error("no TLS connection to {wanted} at {address}")]
pub struct ConnectError {
    pub(super) address: SocketAddr,
    pub(super) wanted: Expect,
    /// The reason. "It" in its text is the peer.
    pub source: HandshakeFailure,
}

impl Expect {
    /// Returns whether `subject` is accepted. Does not check the farm.
    pub fn accepts(&self, subject: &Subject) -> bool {
        match self {
            Self::Node { role, node } => subject.role == *role && subject.node == *node,
            Self::AnyOf(roles) => roles.contains(&subject.role),
        }
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node { role, node } => write!(f, "{role} {node}"),
            Self::AnyOf(roles) => {
                let words: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
                write!(f, "any {}", words.join(" or "))
            }
        }
    }
}

impl Default for ChannelLimits {
    fn default() -> Self {
        Self {
            connect_timeout: CONNECT_TIMEOUT,
            keepalive_interval: KEEPALIVE,
            keepalive_timeout: KEEPALIVE,
        }
    }
}

impl ChannelLimits {
    /// For the server of an agent. A replica answers the pings of all agents, and notices a dead one by its own
    /// pings. An agent needs pings only to free the connections of lost hosts.
    pub fn of_agent() -> Self {
        Self {
            keepalive_interval: AGENT_KEEPALIVE,
            ..Self::default()
        }
    }
}

impl ConnectError {
    /// Finds the connection error among the sources of a failed call. None if the call failed for
    /// another reason.
    pub fn find_in<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        std::iter::successors(Some(error), |&cause| cause.source())
            .find_map(|cause| cause.downcast_ref())
    }
}

/// Creates a gRPC channel to the member at `address`. It connects at the first call and reconnects
/// after a loss, each time with the current identity.
pub fn mesh_channel(
    address: SocketAddr,
    expect: Expect,
    identity: IdentityWatch,
    limits: ChannelLimits,
) -> Channel {
    mesh_channel_over(move || open_tcp(address), address, expect, identity, limits)
}

/// Like [`mesh_channel`], over the connections that `open` returns. Whoever carries their bytes can neither read
/// nor change the calls.
pub fn mesh_channel_over<S, F>(
    open: impl Fn() -> F + Send + 'static,
    address: SocketAddr,
    expect: Expect,
    identity: IdentityWatch,
    limits: ChannelLimits,
) -> Channel
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = io::Result<S>> + Send + 'static,
{
    let connect = move |_: Uri| {
        let expect = expect.clone();
        let identity = identity.clone();
        let opening = open();
        async move {
            let limit = limits.connect_timeout;
            let connecting = async {
                until_accepted(connect(opening, address, &expect, &identity).await?).await
            };
            with_timeout(limit, address, &expect, connecting)
                .await
                .map(TokioIo::new)
                .map_err(|error| NoConnection(error.into()))
        }
    };
    Endpoint::from_static(AUTHORITY)
        .http2_keep_alive_interval(limits.keepalive_interval)
        .keep_alive_timeout(limits.keepalive_timeout)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(tower::service_fn(connect))
}

/// Creates a gRPC server for [`MeshListener::incoming`](crate::MeshListener::incoming). It closes
/// the connections of unreachable clients. Without this, they would stay open for at least a
/// quarter of an hour and count towards the connection limit.
pub fn mesh_server(limits: ChannelLimits) -> Server {
    Server::builder()
        .http2_keepalive_interval(Some(limits.keepalive_interval))
        .http2_keepalive_timeout(Some(limits.keepalive_timeout))
        .http2_max_pending_accept_reset_streams(Some(MAX_GIVEN_UP))
}

/// Connects to the member at `address` with the current identity.
///
/// The member can still refuse our certificate. With TLS 1.3, this only causes an error or the end
/// of the stream at the first read.
pub async fn mesh_connect(
    address: SocketAddr,
    expect: &Expect,
    identity: &IdentityWatch,
    limit: Duration,
) -> Result<MeshStream, ConnectError> {
    let connecting = connect(open_tcp(address), address, expect, identity);
    with_timeout(limit, address, expect, connecting).await
}

async fn with_timeout<T>(
    limit: Duration,
    address: SocketAddr,
    expect: &Expect,
    connecting: impl Future<Output = Result<T, HandshakeFailure>>,
) -> Result<T, ConnectError> {
    tokio::time::timeout(limit, connecting)
        .await
        .unwrap_or(Err(HandshakeFailure::TimedOut { after: limit }))
        .map_err(|source| ConnectError {
            address,
            wanted: expect.clone(),
            source,
        })
}

/// Connects, and waits until the server has accepted our certificate.
pub async fn connect_until_accepted(
    address: SocketAddr,
    expect: &Expect,
    identity: &IdentityWatch,
) -> Result<MeshStream, HandshakeFailure> {
    until_accepted(connect(open_tcp(address), address, expect, identity).await?).await
}

/// Waits for the first bytes of the server, which an HTTP/2 server sends immediately
/// (RFC 9113, 3.4). A server that refuses our certificate sends a TLS alert instead. This way, the
/// alert is reported as a connection error instead of a failed call.
async fn until_accepted<S: AsyncRead + AsyncWrite + Unpin>(
    mut stream: MeshStream<PeerIdentity, S>,
) -> Result<MeshStream<PeerIdentity, S>, HandshakeFailure> {
    match stream.has_data().await {
        Ok(true) => Ok(stream),
        Ok(false) => Err(HandshakeFailure::Closed),
        Err(error) => Err(HandshakeFailure::from_io(error)),
    }
}

async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    opening: impl Future<Output = io::Result<S>>,
    address: SocketAddr,
    expect: &Expect,
    identity: &IdentityWatch,
) -> Result<MeshStream<PeerIdentity, S>, HandshakeFailure> {
    let current = identity.borrow().clone();
    let tls = shake_hands(opening, current.client_config()).await?;
    let chain = tls.get_ref().1.peer_certificates();
    let peer = PeerIdentity::of_verified(chain, address, &current)?;
    if !expect.accepts(&peer.subject) {
        let found = Box::new(peer.subject);
        return Err(HandshakeFailure::OtherMember { found });
    }
    let end_of_trust = peer.end_of_trust(identity);
    Ok(MeshStream::new(tls.into(), peer, end_of_trust, Vec::new()))
}

/// Opens a TLS connection to any member.
pub(super) async fn connect_tls(
    address: SocketAddr,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<TcpStream>, HandshakeFailure> {
    shake_hands(open_tcp(address), config).await
}

async fn shake_hands<S: AsyncRead + AsyncWrite + Unpin>(
    opening: impl Future<Output = io::Result<S>>,
    config: Arc<ClientConfig>,
) -> Result<TlsStream<S>, HandshakeFailure> {
    let name = member_name().map_err(HandshakeFailure::Tls)?;
    let stream = opening.await.map_err(HandshakeFailure::Network)?;
    TlsConnector::from(config)
        .connect(name, stream)
        .await
        .map_err(HandshakeFailure::from_io)
}

async fn open_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let tcp = TcpStream::connect(address).await?;
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

/// The authority of requests. It has no effect on the address, which the channel determines. The
/// scheme is http, since tonic does not see the TLS layer.
const AUTHORITY: &str = "http://member.x2gofarm.internal";
/// Long, because all members connect at the same time when a farm starts. With a shorter timeout,
/// they would have to repeat their handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Calls that the client gave up before the server has seen them, for example while the host stalls. With
/// more, the server closes the connection, and all other calls on it fail. More than the logins in a second.
const MAX_GIVEN_UP: usize = 4096;
/// Interval and timeout of pings. A dead host is detected after twice this time.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Interval of the pings that agents send to their clients. A client that reconnects every ten seconds must not use
/// up its few gossip streams meanwhile.
const AGENT_KEEPALIVE: Duration = Duration::from_secs(30);
