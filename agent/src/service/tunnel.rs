//! Connections of xpra gateways to the sessions of users.
//!
//! A gateway needs a proof that the user has just logged in through it, so a compromised gateway
//! reaches only the sessions of users who log in meanwhile. The setuid program opens the session's
//! socket as the user, so no user reaches a session of another user.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pki::{MeshIncoming, MeshStream, Role, Subject};
use proto::v1::{TunnelAnswer, TunnelRequest};
use proto::{MAX_TUNNEL_MESSAGE, Username};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_stream::{Stream, StreamExt as _};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::xpra::{StartError, XpraStarter};
use crate::access::login_proof::{LoginProofs, ProofError};
use crate::shim_client::ShimError;

/// Serves the connections of gateways. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tunnels {
    proofs: Arc<LoginProofs>,
    starter: XpraStarter,
    permits: Arc<Semaphore>,
    permits_of_users: Arc<Mutex<HashMap<Username, Arc<Semaphore>>>>,
    open: TaskTracker,
    stop: CancellationToken,
}

/// Why a gateway gets no session. It shows the text to the user.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the request is malformed")]
    Malformed,
    #[error(transparent)]
    Proof(#[from] ProofError),
    #[error("{0} has too many connections to xpra sessions on this server")]
    TooMany(Username),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the session can't be opened: {0}")]
    Connect(ShimError),
}

/// An open connection to an xpra session.
struct OpenSession {
    connection: UnixStream,
    display: u32,
    _permit: OwnedSemaphorePermit,
}

impl Tunnels {
    /// Accepts logins that `proofs` confirm. `stop` ends all connections.
    pub fn new(proofs: Arc<LoginProofs>, starter: XpraStarter, stop: CancellationToken) -> Self {
        Self {
            proofs,
            starter,
            permits: Arc::new(Semaphore::new(MAX_TUNNELS)),
            permits_of_users: Arc::default(),
            open: TaskTracker::new(),
            stop,
        }
    }

    /// Serves the connections of gateways, which do not speak HTTP. Returns all others.
    pub fn serve_gateways(
        self,
        incoming: MeshIncoming,
    ) -> impl Stream<Item = io::Result<MeshStream>> {
        incoming.filter_map(move |accepted| match accepted {
            Ok(stream) if stream.peer().subject.role == Role::Gateway => {
                self.start_serving(stream);
                None
            }
            accepted => Some(accepted),
        })
    }

    /// Serves a connection in a task of its own, unless there are too many.
    fn start_serving(&self, stream: MeshStream) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            let by = &stream.peer().subject.node;
            tracing::warn!(%by, "connection closed: gateways have too many");
            return;
        };
        let tunnels = self.clone();
        self.open.spawn(async move {
            let _permit = permit;
            let stop = tunnels.stop.clone();
            stop.run_until_cancelled(tunnels.serve(stream)).await
        });
    }

    async fn serve(self, mut stream: MeshStream) {
        let subject = stream.peer().subject.clone();
        let by = &subject.node;
        if let Err(error) = pki::keep_alive(&stream, LOST_AFTER) {
            tracing::debug!(%by, %error, "keep-alive could not be set");
        }
        let received = timeout(REQUEST_TIMEOUT, stream.receive_message(MAX_TUNNEL_MESSAGE)).await;
        let Ok(Ok(request)) = received else {
            tracing::debug!(%by, "a gateway has sent no request");
            return;
        };
        let opened = self.connect(&subject, &request).await;
        let mut answer = TunnelAnswer::default();
        match &opened {
            Ok(session) => answer.display = session.display,
            Err(refusal) => {
                let error = runtime::chain_text(refusal);
                tracing::warn!(%by, error, "refused to open an xpra session");
                answer.refusal = refusal.to_string();
            }
        }
        let sent = stream.send_message(&answer.to_bytes()).await;
        if sent.is_ok()
            && let Ok(mut session) = opened
        {
            relay(&mut stream, &mut session.connection).await;
        }
        // If the gateway still sends, closing the connection at once could discard the last bytes.
        let closing = async {
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _may_fail = timeout(CLOSE_TIMEOUT, closing).await;
    }

    async fn connect(&self, gateway: &Subject, request: &[u8]) -> Result<OpenSession, Refusal> {
        let request = TunnelRequest::from_bytes(request).map_err(|_error| Refusal::Malformed)?;
        let user = Username::parse(&request.user).map_err(|_error| Refusal::Malformed)?;
        self.proofs
            .check(gateway, &user, request.proof.as_ref())
            .await?;
        let permit = self
            .permits_of(&user)
            .try_acquire_owned()
            .map_err(|_full| Refusal::TooMany(user.clone()))?;
        let by = &gateway.node;
        let mut number = request.display;
        if let Some(new) = request.new_session {
            number = self.starter.start(&user, number, new.operands()).await?;
            tracing::info!(
                %user, display = number, %by,
                "xpra session started"
            );
        }
        let connection = self
            .starter
            .shim
            .connect_xpra(&user, number)
            .await
            .map_err(Refusal::Connect)?;
        tracing::info!(%user, display = number, %by, "xpra session opened");
        Ok(OpenSession {
            connection,
            display: number,
            _permit: permit,
        })
    }

    fn permits_of(&self, user: &Username) -> Arc<Semaphore> {
        let mut all = self
            .permits_of_users
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Semaphore::new(MAX_TUNNELS_OF_USER));
        // Never removed: a small entry for each account.
        Arc::clone(all.entry(user.clone()).or_insert_with(new))
    }
}

/// Copies bytes until one side is gone or hangs.
async fn relay(gateway: &mut MeshStream, session: &mut UnixStream) {
    let (from_gateway, to_gateway) = tokio::io::split(gateway);
    let (from_session, to_session) = session.split();
    let up = async {
        if copy(from_gateway, to_session, UP_BUFFER_BYTES)
            .await
            .is_err()
        {
            // The session is gone. Its last packet, which tells why, may still be on its way.
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        }
    };
    tokio::select! {
        () = up => {}
        _ended = copy(from_session, to_gateway, DOWN_BUFFER_BYTES) => {}
    }
}

/// Copies bytes until `from` ends. Fails only if `to` is gone or hangs.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    buffer_bytes: usize,
) -> io::Result<()> {
    let mut buffer = vec![0; buffer_bytes];
    loop {
        let n_read = from.read(&mut buffer).await.unwrap_or(0);
        let bytes = buffer.get(..n_read).unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let written = async {
            to.write_all(bytes).await?;
            to.flush().await
        };
        timeout(WRITE_TIMEOUT, written).await??;
    }
}

/// Half of the connections that the agent accepts, so that brokers always reach it.
const MAX_TUNNELS: usize = 1024;
/// More than a user needs. Each takes about 100 KB of the agent's memory.
const MAX_TUNNELS_OF_USER: usize = 32;
/// Gateways send the request at once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time without a sign of life, the host of a gateway counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(30);
/// A side that reads nothing for this long is considered hung.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Gateways close the connection as soon as they have read everything, and sessions send their last packet at once.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Clients send little: keys, and positions of the pointer.
const UP_BUFFER_BYTES: usize = 8 * 1024;
/// Larger buffers save no CPU time.
const DOWN_BUFFER_BYTES: usize = 64 * 1024;
