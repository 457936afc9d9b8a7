//! The port of the gateway: the first bytes of a connection select the protocol.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use broker::config::GatewayTls;
use broker::net::connection_limits::{ConnectionLimits, ConnectionPermit};
use broker::net::socket::{Peer, Socket, Stream};
use broker::process::Phase;
use runtime::files::FileError;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::client::Clients;
use crate::origin::Origin;
use crate::stream::{BoxedStream, peek};
use crate::web;

/// Accepts clients.
pub(crate) struct Listener {
    /// Always a TCP socket.
    pub(crate) socket: Socket,
    pub(crate) limits: ConnectionLimits,
    /// Limits of the connections above `limits`. These stay open until the client has been told the reason.
    pub(crate) surplus: ConnectionLimits,
    pub(crate) tls: Option<Arc<ServerConfig>>,
    pub(crate) clients: Arc<Clients>,
}

/// A connection whose protocol is not known yet.
struct Connection {
    origin: Origin,
    permit: ConnectionPermit,
    tls: Option<Arc<ServerConfig>>,
    clients: Arc<Clients>,
    stop: CancellationToken,
}

/// Returns the TLS settings of the port.
pub(crate) fn tls_config(files: &GatewayTls) -> Result<Arc<ServerConfig>, FileError> {
    let mut config = pki::https_server_config(&files.certificate, &files.key)?;
    // xpra clients read and write in two threads, which OpenSSL does not support. If one thread reads a session
    // ticket while the other writes the hello, the hello is lost.
    Arc::make_mut(&mut config).send_tls13_tickets = 0;
    Ok(config)
}

impl Listener {
    /// Serves until `stop` is cancelled, and then waits until all clients were told. After a drain,
    /// waits until all have left.
    pub(crate) async fn run(self, phase: &watch::Sender<Phase>, stop: CancellationToken) {
        let connections = TaskTracker::new();
        let drained = self.clients.connections.drained.clone();
        loop {
            let accepted = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = drained.cancelled() => break,
                accepted = async {
                    self.limits.wait_for_room().await;
                    self.socket.accept().await
                } => accepted,
            };
            let Peer::Tcp(peer) = accepted.peer else {
                continue;
            };
            let Stream::Left(stream) = accepted.stream else {
                continue;
            };
            let address = peer.ip().to_canonical();
            let admitted = self.limits.admit(Some(address));
            let is_surplus = admitted.is_none();
            let Some(permit) = admitted.or_else(|| self.surplus.admit(Some(address))) else {
                debug!(%peer, "connection closed: too many from this network");
                continue;
            };
            let origin = Origin {
                address: address.into(),
                is_encrypted: false,
                is_surplus,
                login: None,
                display: None,
            };
            let connection = Connection {
                origin,
                permit,
                tls: self.tls.clone(),
                clients: Arc::clone(&self.clients),
                stop: stop.clone(),
            };
            connections.spawn(connection.serve(stream));
        }
        phase.send_replace(Phase::Stopping);
        drop(self.socket);
        connections.close();
        // After a drain, clients may stay until `stop`.
        let _all_left = stop.run_until_cancelled(connections.wait()).await;
        if timeout(STOP_TIMEOUT, connections.wait()).await.is_err() {
            warn!(
                n_open = connections.len(),
                "connections did not end in time"
            );
        }
    }
}

impl Connection {
    async fn serve(self, stream: TcpStream) {
        let client = self.origin.address;
        let permit = self.permit.clone();
        if let Err(error) = pki::keep_alive(&stream, LOST_AFTER) {
            debug!(%client, %error, "keep-alive could not be set");
        }
        tokio::select! {
            served = self.serve_protocol(Box::new(stream)) => if let Err(error) = served {
                debug!(%client, %error, "connection closed");
            },
            () = permit.replaced() => debug!(%client, "connection closed: replaced by a new one"),
        }
    }

    /// Finds out the protocol, and serves it. Inside of TLS, the first bytes tell the protocol again.
    async fn serve_protocol(mut self, mut stream: BoxedStream) -> io::Result<()> {
        loop {
            let peeked = timeout(FIRST_BYTES_TIMEOUT, peek(stream));
            let Some(peeked) = self.stop.run_until_cancelled(peeked).await else {
                return Ok(());
            };
            let (first, whole) = peeked??;
            stream = whole;
            match first {
                // A TLS handshake.
                [0x16, _] if !self.origin.is_encrypted => {
                    let tls = self.tls.take().ok_or_else(|| {
                        io::Error::other("a client wants TLS, but [gateway] has no certificate")
                    })?;
                    let accepted = TlsAcceptor::from(tls).accept(stream);
                    stream = Box::new(timeout(FIRST_BYTES_TIMEOUT, accepted).await??);
                    self.origin.is_encrypted = true;
                }
                // A packet of xpra starts like POST and PUT, but its second byte is a small bit field.
                [b'P', 0..0x20] => break,
                [b'A'..=b'Z', b'A'..=b'Z'] => {
                    let served = web::serve(stream, &self.clients, self.origin, &self.permit);
                    let Some(Some(upgraded)) = self.stop.run_until_cancelled(served).await else {
                        return Ok(());
                    };
                    (stream, self.origin) = upgraded;
                    break;
                }
                _ => {
                    return Err(io::Error::other(
                        "the protocol is neither xpra, TLS nor HTTP",
                    ));
                }
            }
        }
        self.clients
            .serve(stream, self.origin, &self.permit, &self.stop)
            .await;
        Ok(())
    }
}

/// Time until a client sends something. Browsers open spare connections that they may use only later.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);

/// After this time without a sign of life, a client counts as lost. xpra itself waits as long.
const LOST_AFTER: Duration = Duration::from_secs(60);

/// Time for all clients to be told that the gateway stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
