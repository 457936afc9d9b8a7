//! Listening sockets for clients: TCP and Unix sockets, opened here or passed by systemd.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use runtime::socket::{BindError, LocalSocket, pause_after};
use rustix::net::Shutdown;
use rustix::net::sockopt::set_socket_reuseaddr;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

/// A socket that clients connect to.
#[derive(Debug)]
pub enum Socket {
    Tcp(TcpListener),
    /// A TCP socket that belongs to systemd.
    Passed(TcpListener),
    Unix(LocalSocket),
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug)]
pub enum Peer {
    /// A TCP client at this address.
    Tcp(SocketAddr),
    /// A local process that connected to the Unix socket.
    Unix,
}

/// A new connection.
#[derive(Debug)]
pub struct Accepted {
    pub stream: Stream,
    pub peer: Peer,
}

/// A TCP (left) or unix stream (right).
pub type Stream = Either<TcpStream, UnixStream>;

impl Socket {
    /// Binds an address without listening yet. Only this step needs privileges.
    pub fn reserve_tcp(address: SocketAddr) -> Result<TcpSocket, BindError> {
        runtime::network::bind_tcp(address)
            .map_err(|error| match error.kind() {
                io::ErrorKind::PermissionDenied if address.port() < 1024 => {
                    io::Error::new(error.kind(), LOW_PORT)
                }
                _ => error,
            })
            .map_err(BindError::at(address))
    }

    /// Listens at an address that was bound by [`Self::reserve_tcp`].
    pub fn listen(address: SocketAddr, socket: TcpSocket) -> Result<Self, BindError> {
        socket
            .listen(BACKLOG)
            .map(Self::Tcp)
            .map_err(BindError::at(address))
    }

    /// Binds an address and listens.
    pub fn bind_tcp(address: SocketAddr) -> Result<Self, BindError> {
        Self::listen(address, Self::reserve_tcp(address)?)
    }

    /// Listens at a path with these permissions.
    pub fn bind_unix(path: &Path, mode: u32) -> Result<Self, BindError> {
        LocalSocket::bind(path, mode).map(Self::Unix)
    }

    /// Uses a TCP socket passed by systemd.
    pub fn from_tcp(listener: std::net::TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self::Passed(TcpListener::from_std(listener)?))
    }

    /// Returns the TCP address, with the port that the kernel chose if 0 was requested.
    pub fn tcp_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(listener) | Self::Passed(listener) => listener.local_addr().ok(),
            Self::Unix(_) => None,
        }
    }

    /// Waits for the next connection.
    pub async fn accept(&self) -> Accepted {
        let listener = match self {
            Self::Tcp(listener) | Self::Passed(listener) => listener,
            Self::Unix(socket) => {
                let (stream, _) = socket.accept().await;
                return Accepted {
                    stream: Stream::Right(stream),
                    peer: Peer::Unix,
                };
            }
        };
        let (stream, peer) = loop {
            match listener.accept().await {
                Ok(accepted) => break accepted,
                Err(error) => pause_after(&error).await,
            }
        };
        if let Err(error) = stream.set_nodelay(true) {
            debug!(%peer, error = %error, "TCP_NODELAY could not be set");
        }
        Accepted {
            stream: Stream::Left(stream),
            peer: Peer::Tcp(peer),
        }
    }

    /// Makes the kernel refuse new clients for good. Those that are in the queue or in their TCP handshake can still be
    /// accepted. Returns `false` if that is impossible: for sockets that are not our own TCP ports, and before Linux 5.7.
    pub(crate) fn refuse_new_clients(&self) -> bool {
        let Self::Tcp(listener) = self else {
            return false;
        };
        // A listener that is bound to an interface gets only that interface's clients. This call also serves IPv6.
        // A socket filter could drop SYNs instead, but newer kernels require CAP_NET_ADMIN for one.
        SockRef::from(listener)
            .bind_device_by_index_v4(NO_INTERFACE)
            .inspect_err(|error| debug!(%error, "the port accepts clients until it is closed"))
            .is_ok()
    }

    /// Refuses connections until `end`. Sockets that other programs watch have to stay open, so their connections are
    /// closed at once instead.
    pub(crate) async fn refuse_until(self, end: impl Future<Output = ()>) -> io::Result<Self> {
        let Self::Tcp(listener) = self else {
            let mut end = std::pin::pin!(end);
            loop {
                tokio::select! {
                    biased;
                    () = &mut end => return Ok(self),
                    _closed = self.accept() => {}
                }
            }
        };
        // Linux stops to listen, but the address stays bound. Binding it again could need privileges.
        let bound = OwnedFd::from(listener.into_std()?);
        // Otherwise any user could listen at this address meanwhile.
        set_socket_reuseaddr(&bound, false)?;
        rustix::net::shutdown(&bound, Shutdown::Read)?;
        end.await;
        let socket = TcpSocket::from_std_stream(bound.into());
        socket.set_reuseaddr(true)?;
        socket.listen(BACKLOG).map(Self::Tcp)
    }

    /// Serves each connection in a task of its own, at most `max` at once, until `stop` is cancelled.
    pub async fn serve<F: Future<Output = ()> + Send + 'static>(
        self,
        max: usize,
        stop: CancellationToken,
        serve: impl Fn(Stream) -> F,
    ) {
        let mut running = JoinSet::new();
        while let Some(accepted) = stop.run_until_cancelled(self.accept()).await {
            while running.try_join_next().is_some() {}
            if running.len() >= max {
                debug!(max, "too many connections; a new one was closed");
                continue;
            }
            running.spawn(serve(accepted.stream));
        }
    }

    /// Logs the address or path.
    pub fn announce(&self, protocol: &str) {
        match self {
            Self::Tcp(_) | Self::Passed(_) => {
                if let Some(address) = self.tcp_address() {
                    info!(%address, "listening for {protocol}");
                }
            }
            Self::Unix(socket) => socket.announce(protocol),
        }
    }
}

/// Waits until all connections have ended, and aborts them after `grace`.
pub(crate) async fn end_all(mut connections: JoinSet<()>, grace: Duration) {
    let ended = async { while connections.join_next().await.is_some() {} };
    if timeout(grace, ended).await.is_err() {
        let n_open = connections.len();
        warn!(n_open, "connections did not end in time; they are aborted");
    }
}

impl Peer {
    /// The IP address of a TCP client.
    pub fn address(self) -> Option<IpAddr> {
        match self {
            Self::Tcp(peer) => Some(peer.ip().to_canonical()),
            Self::Unix => None,
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(peer) => peer.fmt(f),
            Self::Unix => f.write_str("Unix socket"),
        }
    }
}

const LOW_PORT: &str = "ports below 1024 need a capability; \
                        /usr/share/doc/x2gobroker-daemon/examples/defaults.conf says how to get it";

/// Connections that the kernel queues until they are accepted. When the queue is full, clients
/// retry after a second, so it has room for a morning rush or a flood. The kernel may lower the
/// value to net.core.somaxconn.
const BACKLOG: u32 = 4096;

/// The highest index that a network interface could have. The kernel counts them from 1.
const NO_INTERFACE: Option<NonZeroU32> = NonZeroU32::new(i32::MAX.cast_unsigned());

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpStream;

    use super::Socket;

    #[tokio::test]
    async fn own_port_is_closed_kept_from_others_and_opened_again() {
        // A port that the kernel has chosen does not stay bound. No other test uses this address.
        let free = Socket::bind_tcp(([127, 38, 0, 6], 0).into()).unwrap();
        let address = free.tcp_address().unwrap();
        drop(free);
        let socket = Socket::bind_tcp(address).unwrap();
        let refused = async {
            let error = TcpStream::connect(address).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
            Socket::bind_tcp(address).unwrap_err();
        };
        let socket = socket.refuse_until(refused).await.unwrap();
        let _client = TcpStream::connect(address).await.unwrap();
        socket.accept().await;
    }

    #[tokio::test]
    async fn socket_of_systemd_stays_open_and_closes_connections() {
        let passed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = passed.local_addr().unwrap();
        let closed = async {
            let mut client = TcpStream::connect(address).await.unwrap();
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        };
        let socket = Socket::from_tcp(passed).unwrap();
        socket.refuse_until(closed).await.unwrap();
    }
}
