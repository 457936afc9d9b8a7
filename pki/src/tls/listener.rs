//! The listener for connections from other members, with verification of the peer.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use runtime::network::bind_tcp;
use runtime::socket::{BindError, pause_after};
use runtime::{LogLimit, chain_text};
use rustls::server::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};
use tokio_stream::Stream;

use super::end_of_trust::EndOfTrust;
use super::failure::HandshakeFailure;
use super::stream::{MeshStream, PeerIdentity};
use crate::identity::IdentityWatch;
use crate::name::Subject;

/// A bound listener of the mesh. `P` is what the server learns about each peer.
#[derive(Debug)]
pub struct MeshListener<P = PeerIdentity> {
    tcp: TcpListener,
    address: SocketAddr,
    identity: IdentityWatch,
    limits: ListenerLimits,
    admit: Admit<P>,
}

/// Decides about a peer. It has no identity if it has sent no certificate.
type Admit<P> = fn(Option<PeerIdentity>, SocketAddr) -> Result<P, HandshakeFailure>;

/// The limits of a listener. Each number is at least 1. A single source address can use at most half of
/// `unfinished` and `handshakes`, and a single member at most half of `connections`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenerLimits {
    /// Maximum number of connections with an unfinished handshake.
    pub unfinished: usize,
    /// Maximum number of handshakes that are processed at the same time. Further ones wait for at
    /// most half a second.
    pub handshakes: usize,
    /// Maximum number of open connections. Further ones are closed immediately.
    pub connections: usize,
    /// Timeout from the TCP connection to the end of the handshake.
    pub handshake_timeout: Duration,
    /// How long a connection stays open after the revocation of its peer. Zero, unless each call checks for that.
    pub after_revocation: Duration,
}

/// The connections of members, as a stream for tonic. Dropping it closes the listener, but not the
/// open connections.
#[derive(Debug)]
pub struct MeshIncoming<P = PeerIdentity> {
    ready: mpsc::Receiver<io::Result<MeshStream<P>>>,
    /// Contains the task that accepts connections.
    _accepting: JoinSet<()>,
}

impl Default for ListenerLimits {
    fn default() -> Self {
        Self {
            unfinished: UNFINISHED,
            handshakes: HANDSHAKES,
            connections: CONNECTIONS,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            after_revocation: Duration::ZERO,
        }
    }
}

impl MeshListener {
    /// Binds `address`. Port 0 selects a free port.
    pub fn bind(
        address: SocketAddr,
        identity: IdentityWatch,
        limits: ListenerLimits,
    ) -> Result<Self, BindError> {
        let members_only =
            |member: Option<PeerIdentity>, _| member.ok_or(HandshakeFailure::NoCertificate);
        Self::bind_with(address, identity, limits, members_only)
    }
}

impl<P: fmt::Debug + Send + 'static> MeshListener<P> {
    /// Binds `address` for the peers that `admit` accepts.
    pub(crate) fn bind_with(
        address: SocketAddr,
        identity: IdentityWatch,
        limits: ListenerLimits,
        admit: Admit<P>,
    ) -> Result<Self, BindError> {
        let tcp = bind_tcp(address)
            .and_then(|socket| socket.listen(BACKLOG))
            .map_err(BindError::at(address))?;
        let address = tcp.local_addr().map_err(BindError::at(address))?;
        Ok(Self {
            tcp,
            address,
            identity,
            limits,
            admit,
        })
    }

    /// The bound address with its actual port.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Starts to accept connections. For tonic's `Server::serve_with_incoming_shutdown`. Handlers
    /// find a [`PeerIdentity`] in the extensions of each request.
    ///
    /// Items are never errors. Failed connections are logged.
    pub fn incoming(self) -> MeshIncoming<P> {
        let limits = self.limits;
        let (to_server, ready) = mpsc::channel(READY);
        let accepting = Accepting {
            tcp: self.tcp,
            sources: HashMap::new(),
            failures: LogLimit::new(WARN_PERIOD),
            unfinished: JoinSet::new(),
            by_age: VecDeque::new(),
            shared: Arc::new(Shared {
                identity: self.identity,
                limits,
                handshakes: Semaphore::new(limits.handshakes),
                connections: Arc::new(Semaphore::new(limits.connections)),
                members: Mutex::default(),
                strangers: Arc::new(Semaphore::new(limits.connections.div_ceil(STRANGER_SHARE))),
                to_server,
                admit: self.admit,
            }),
        };
        let mut task = JoinSet::new();
        task.spawn(accepting.run());
        MeshIncoming {
            ready,
            _accepting: task,
        }
    }
}

impl<P> Stream for MeshIncoming<P> {
    type Item = io::Result<MeshStream<P>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.ready.poll_recv(cx)
    }
}

/// The state of the task that accepts connections.
struct Accepting<P> {
    tcp: TcpListener,
    /// Limits the concurrent handshakes of each source address. Each of its unfinished connections
    /// has a reference, so that [`n_connections`] can count them.
    sources: HashMap<IpAddr, Arc<Semaphore>>,
    failures: LogLimit<(IpAddr, String)>,
    unfinished: JoinSet<(SocketAddr, Result<(), HandshakeFailure>)>,
    /// The tasks in `unfinished` with their source addresses, the oldest first.
    by_age: VecDeque<(IpAddr, AbortHandle)>,
    shared: Arc<Shared<P>>,
}

/// State that all handshakes share.
struct Shared<P> {
    identity: IdentityWatch,
    limits: ListenerLimits,
    handshakes: Semaphore,
    connections: Arc<Semaphore>,
    /// Limits the open connections of each member. Each of them has a reference.
    members: Mutex<HashMap<Subject, Arc<Semaphore>>>,
    /// For peers without a certificate, so that they can't use all connections.
    strangers: Arc<Semaphore>,
    to_server: mpsc::Sender<io::Result<MeshStream<P>>>,
    admit: Admit<P>,
}

/// A limit on open connections.
struct ConnectionLimit {
    permits: Arc<Semaphore>,
    max: usize,
}

impl<P: fmt::Debug + Send + 'static> Accepting<P> {
    async fn run(mut self) {
        loop {
            let has_capacity = self.unfinished.len() < self.shared.limits.unfinished;
            tokio::select! {
                biased;
                () = self.shared.to_server.closed() => return,
                Some(done) = self.unfinished.join_next() => match done {
                    Ok((_, Ok(()))) => {}
                    Ok((address, Err(failure))) => self.log_failure(address, &failure),
                    Err(error) if error.is_cancelled() => {}
                    Err(error) => tracing::error!(%error, "a handshake panicked"),
                },
                accepted = self.tcp.accept(), if has_capacity => match accepted {
                    Ok((tcp, address)) => {
                        // On a socket for both families, IPv4 addresses look like `::ffff:10.0.0.1`.
                        self.start_handshake(tcp, (address.ip().to_canonical(), address.port()).into());
                    }
                    Err(error) => pause_after(&error).await,
                },
            }
        }
    }

    /// A source gets at most half of the limits, so that a single one with many silent connections
    /// can't block all others.
    fn start_handshake(&mut self, tcp: TcpStream, address: SocketAddr) {
        let limits = self.shared.limits;
        let limit = limits.unfinished.div_ceil(2);
        self.sources.retain(|_, source| n_connections(source) > 0);
        let source = self
            .sources
            .entry(address.ip())
            .or_insert_with(|| Arc::new(Semaphore::new(limits.handshakes.div_ceil(2))));
        if n_connections(source) >= limit {
            self.log_failure(address, &HandshakeFailure::TooManyUnfinished { limit });
            return;
        }
        let source = Arc::clone(source);
        let accepted = Arc::clone(&self.shared).accept(tcp, address, source);
        let handshake = self.unfinished.spawn(accepted);
        self.by_age.push_back((address.ip(), handshake));
        self.make_room();
    }

    /// If the limit is reached, closes the oldest connection of the source with the most, so that a few
    /// sources can't block all others either. When a farm starts, each source has only a few, and
    /// further connections wait.
    fn make_room(&mut self) {
        self.by_age
            .retain(|(_, handshake)| !handshake.is_finished());
        if self.by_age.len() < self.shared.limits.unfinished {
            return;
        }
        let busiest = self
            .sources
            .iter()
            .map(|(address, source)| (n_connections(source), *address))
            .max();
        let Some((n_unfinished, busiest)) = busiest else {
            return;
        };
        if n_unfinished < SUSPICIOUS {
            return;
        }
        if let Some(oldest) = self.by_age.iter().position(|(ip, _)| *ip == busiest)
            && let Some((_, handshake)) = self.by_age.remove(oldest)
        {
            handshake.abort();
        }
    }

    fn log_failure(&self, address: SocketAddr, failure: &HandshakeFailure) {
        let error = chain_text(failure);
        tracing::debug!(%address, error, "connection refused");
        if matches!(failure, HandshakeFailure::Closed) {
            // No warning, since port checks of monitoring systems also cause this.
            return;
        }
        let address = address.ip();
        // Without dates: strangers choose those in their certificates, and could cause a warning with each.
        let kind = error
            .split(|c: char| c.is_ascii_digit())
            .next()
            .unwrap_or_default();
        if let Some(count) = self.failures.record((address, kind.to_owned())) {
            tracing::warn!(%address, count, error, "connections refused");
        }
    }
}

impl<P: fmt::Debug> Shared<P> {
    /// Accepts a connection and passes it to the server. `of_source` limits the concurrent
    /// handshakes of the source address.
    async fn accept(
        self: Arc<Self>,
        tcp: TcpStream,
        address: SocketAddr,
        of_source: Arc<Semaphore>,
    ) -> (SocketAddr, Result<(), HandshakeFailure>) {
        let limit = self.limits.handshake_timeout;
        let handshake = self.handshake(tcp, address, &of_source);
        let result = match tokio::time::timeout(limit, handshake).await {
            Ok(Ok(stream)) => {
                tracing::debug!(peer = ?stream.peer(), %address, "connection accepted");
                // Only fails if the server has stopped.
                let _unread = self.to_server.send(Ok(stream)).await;
                Ok(())
            }
            Ok(Err(failure)) => Err(failure),
            Err(_elapsed) => Err(HandshakeFailure::TimedOut { after: limit }),
        };
        (address, result)
    }

    async fn handshake(
        &self,
        tcp: TcpStream,
        address: SocketAddr,
        of_source: &Semaphore,
    ) -> Result<MeshStream<P>, HandshakeFailure> {
        tcp.set_nodelay(true).map_err(HandshakeFailure::Network)?;
        // Waits for the first message before acquiring permits, so that silent clients use none.
        let hello = LazyConfigAcceptor::new(Acceptor::default(), tcp)
            .await
            .map_err(HandshakeFailure::from_io)?;
        // Clients without a certificate can stall after their first message, and keep their permits.
        // So after a while, others continue without one.
        let acquiring = async { (of_source.acquire().await, self.handshakes.acquire().await) };
        let _handshake_permits = tokio::time::timeout(PERMIT_TIMEOUT, acquiring).await;
        let identity = self.identity.borrow().clone();
        let tls = hello
            .into_stream(identity.server_config())
            .await
            .map_err(HandshakeFailure::from_io)?;
        let chain = tls.get_ref().1.peer_certificates();
        let member = match PeerIdentity::of_verified(chain, address, &identity) {
            Ok(member) => Some(member),
            Err(HandshakeFailure::NoCertificate) => None,
            Err(failure) => return Err(failure),
        };
        let end_of_trust = match &member {
            Some(member) => member
                .end_of_trust(&self.identity)
                .delayed(self.limits.after_revocation),
            None => EndOfTrust::of_stranger(),
        };
        let connection_limits = self.connection_limits(member.as_ref());
        let peer = (self.admit)(member, address)?;
        let mut connection_permits = Vec::new();
        for ConnectionLimit { permits, max } in connection_limits {
            let Ok(permit) = permits.try_acquire_owned() else {
                return Err(HandshakeFailure::Full { limit: max });
            };
            connection_permits.push(permit);
        }
        let tls = TlsStream::from(tls);
        Ok(MeshStream::new(tls, peer, end_of_trust, connection_permits))
    }

    /// Returns the limits that the connection of a member counts for, or that of another peer.
    fn connection_limits(&self, member: Option<&PeerIdentity>) -> Vec<ConnectionLimit> {
        let max = self.limits.connections;
        match member {
            Some(member) => vec![
                ConnectionLimit {
                    permits: self.connections_of(&member.subject),
                    max: max.div_ceil(2),
                },
                ConnectionLimit {
                    permits: Arc::clone(&self.connections),
                    max,
                },
            ],
            None => vec![ConnectionLimit {
                permits: Arc::clone(&self.strangers),
                max: max.div_ceil(STRANGER_SHARE),
            }],
        }
    }

    /// Returns the semaphore for the connections of a member. It has half of the limit, so that a hostile
    /// member can't lock out the others.
    fn connections_of(&self, member: &Subject) -> Arc<Semaphore> {
        let mut members = self.members.lock().unwrap_or_else(PoisonError::into_inner);
        members.retain(|_, permits| n_connections(permits) > 0);
        let half = self.limits.connections.div_ceil(2);
        let permits = members
            .entry(member.clone())
            .or_insert_with(|| Arc::new(Semaphore::new(half)));
        Arc::clone(permits)
    }
}

/// Counts the connections that refer to a semaphore. The table that contains it has one more reference.
fn n_connections(semaphore: &Arc<Semaphore>) -> usize {
    Arc::strong_count(semaphore) - 1
}

/// Connections that the kernel queues. All members connect at once when a farm starts.
const BACKLOG: u32 = 1024;
/// When a farm starts, some hundred members connect at once. An unfinished connection takes a file
/// descriptor and a few hundred bytes.
const UNFINISHED: usize = 256;
/// More unfinished connections than a host with several members has at once.
const SUSPICIOUS: usize = 8;
/// A handshake takes 0.7 ms of CPU time. More concurrent ones would only delay each other.
const HANDSHAKES: usize = 16;
/// Longer than the handshakes of a few hundred members take together.
const PERMIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Two for each member of a farm with 1,000 members. Each takes about 50 KB.
const CONNECTIONS: usize = 2048;
/// Peers without a valid certificate can only request one, and get this part of the connections.
const STRANGER_SHARE: usize = 8;
/// Long, since a handshake can take seconds on a busy host.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Capacity of the queue of finished connections. Tonic takes them immediately.
const READY: usize = 16;
/// Minimum time between two warnings about the same error of an address. Revoked members try again every
/// few seconds.
const WARN_PERIOD: Duration = Duration::from_secs(60);
