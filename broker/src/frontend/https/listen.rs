//! HTTP/1.1 server on TCP, with or without TLS, and on Unix sockets.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use runtime::LogLimit;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, warn};

use super::access;
use super::respond::failure;
use super::sites::Sites;
use super::upgrade::Upgrade;
use crate::net::connection_limits::{ConnectionLimits, ConnectionPermit};
use crate::net::socket::{Accepted, Peer, Socket, Stream, end_all};
use crate::net::{ClientAddress, TrustedProxies};
use crate::process::Phase;

/// State that all listeners of a daemon share.
#[derive(Clone, Debug)]
pub struct HttpServer {
    pub sites: Sites,
    /// Limits on the connections of all listeners together.
    pub connections: ConnectionLimits,
    /// Timeout while a connection waits for a request, or for a TCP client to read an answer.
    pub idle_timeout: Duration,
    /// Proxies whose headers name the address of the client.
    pub proxies: Arc<TrustedProxies>,
}

impl HttpServer {
    /// Serves HTTP, or HTTPS with `tls`, until `stop` is cancelled. Then waits for running requests,
    /// for at most `grace`.
    pub async fn serve(
        self,
        socket: Socket,
        tls: Option<Arc<ServerConfig>>,
        stop: CancellationToken,
        grace: Duration,
    ) {
        let (_never_changes, phase) = watch::channel(Phase::Ready);
        self.serve_in_phases(socket, tls, phase, stop, grace).await;
    }

    /// Like [`Self::serve`], but refuses connections while the replica steps aside. Open ones are closed
    /// after their running request.
    pub(crate) async fn serve_in_phases(
        self,
        mut socket: Socket,
        tls: Option<Arc<ServerConfig>>,
        mut phase: watch::Receiver<Phase>,
        stop: CancellationToken,
        grace: Duration,
    ) {
        let tls = tls.map(TlsAcceptor::from);
        let mut running = JoinSet::new();
        while !stop.is_cancelled() {
            // Before the first accept: a replica can also start in such a phase.
            if phase.borrow().sends_clients_on() {
                let is_back = wait_for(&mut phase, |now| !now.sends_clients_on(), &stop);
                socket = match socket.refuse_until(is_back).await {
                    Ok(socket) => socket,
                    // The end of this task restarts the replica.
                    Err(error) => return error!(%error, "the port for clients is lost"),
                };
                continue;
            }
            let pause = stop.child_token();
            let pausing = async {
                wait_for(&mut phase, Phase::sends_clients_on, &stop).await;
                pause.cancel();
            };
            tokio::join!(
                pausing,
                self.accept(&socket, tls.as_ref(), &pause, &stop, &mut running)
            );
        }
        drop(socket);
        end_all(running, grace).await;
    }

    /// Accepts connections until `pause`, which also ends them. After `stop`, the pause is final.
    async fn accept(
        &self,
        socket: &Socket,
        tls: Option<&TlsAcceptor>,
        pause: &CancellationToken,
        stop: &CancellationToken,
        running: &mut JoinSet<()>,
    ) {
        // Starts a task that serves a connection, unless there are too many.
        let mut start = |Accepted { stream, peer }| {
            // A proxy sends requests of many clients, so it has no limit of its own.
            let counted = peer.address().filter(|peer| !self.proxies.contains(*peer));
            let Some(permit) = self.connections.admit(counted) else {
                static LINES: LogLimit<()> = LogLimit::new(Duration::from_secs(60));
                if LINES.record(()).is_some() {
                    warn!(client = %peer, "connections are refused: this network has reached max-connections-per-client");
                }
                return;
            };
            if let Stream::Left(tcp) = &stream
                && let Err(error) = pki::keep_alive(tcp, self.idle_timeout.max(MIN_READ_TIMEOUT))
            {
                debug!(%peer, error = %error, "the timeout for reading answers could not be set");
            }
            let connection = Connection {
                peer,
                permit,
                stop: pause.clone(),
                server: self.clone(),
            };
            while running.try_join_next().is_some() {}
            running.spawn(connection.serve(stream, tls.cloned()));
        };
        loop {
            let accept = async {
                self.connections.wait_for_room().await;
                socket.accept().await
            };
            match pause.run_until_cancelled(accept).await {
                Some(accepted) => start(accepted),
                None => break,
            }
        }
        // Closing the socket makes the kernel reset connections that are not accepted yet. Clients try the next
        // address only after a refusal.
        let wait = if stop.is_cancelled() && socket.refuse_new_clients() {
            TCP_HANDSHAKE_TIMEOUT
        } else {
            LAST_ACCEPT
        };
        let end = Instant::now() + wait;
        while let Ok(accepted) = timeout_at(end, socket.accept()).await {
            start(accepted);
        }
    }
}

struct Connection {
    peer: Peer,
    permit: ConnectionPermit,
    stop: CancellationToken,
    server: HttpServer,
}

impl Connection {
    async fn serve(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        tls: Option<TlsAcceptor>,
    ) {
        let peer = self.peer;
        let permit = self.permit.clone();
        let stop = self.stop.clone();
        // Cancelled when the head of the first request has arrived.
        let first_head = CancellationToken::new();
        let served = self.serve_until_stop(stream, tls, first_head.clone());
        // These two end only if the connection must be closed.
        let too_late = async {
            let head = timeout(FIRST_HEAD_TIMEOUT, first_head.cancelled()).await;
            if head.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        let unfinished = async {
            stop.cancelled().await;
            tokio::time::sleep(UNFINISHED_TIMEOUT).await;
            if permit.is_processing() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = served => {}
            () = unfinished => debug!(%peer, "connection closed: no complete request before the stop"),
            () = permit.replaced() => debug!(%peer, "connection closed: replaced by a new one"),
            () = too_late => debug!(%peer, "connection closed: no request in time"),
        }
    }

    /// Serves HTTP, after a TLS handshake if there is `tls`. Ends early if the replica stops.
    async fn serve_until_stop(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        tls: Option<TlsAcceptor>,
        first_head: CancellationToken,
    ) {
        let peer = self.peer;
        let Some(tls) = tls else {
            return self.serve_http(stream, first_head).await;
        };
        let accepted = tokio::select! {
            biased;
            accepted = tls.accept(stream) => accepted,
            () = must_end(&self.stop, &first_head) => return,
        };
        match accepted {
            Ok(stream) => self.serve_http(stream, first_head).await,
            Err(error) => debug!(%peer, error = %error, "TLS handshake failed"),
        }
    }

    async fn serve_http(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        first_head: CancellationToken,
    ) {
        let Self {
            peer,
            permit,
            stop,
            server,
        } = self;
        let idle_timeout = server.idle_timeout;
        let head_received = first_head.clone();
        let (upgrade, mut upgrades) = Upgrade::new();
        let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
            head_received.cancel();
            let server = server.clone();
            let permit = permit.clone();
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(permit.clone());
            request.extensions_mut().insert(upgrade.clone());
            async move {
                let answer = server.answer(peer, request).await;
                // Marks the request as complete and answered. Connections without such a request are now
                // replaced before this one.
                drop(permit.process());
                answer
            }
        });
        let mut connection = std::pin::pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(idle_timeout)
                .max_buf_size(MAX_HEAD_BYTES)
                .title_case_headers(true)
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades()
        );
        let result = tokio::select! {
            biased;
            result = &mut connection => result,
            () = must_end(&stop, &first_head) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = result {
            debug!(%peer, error = runtime::chain_text(&error), "connection ended");
        } else if let Ok(work) = upgrades.try_recv() {
            stop.run_until_cancelled(work).await;
        }
    }
}

impl HttpServer {
    async fn answer(&self, peer: Peer, mut request: hyper::Request<Body>) -> Result<Response, !> {
        let headers = request.headers();
        let named_by_headers = match peer {
            Peer::Tcp(peer) => self.proxies.client(peer.ip().to_canonical(), headers),
            // Only the local proxy and root can connect to the Unix socket.
            Peer::Unix => self.proxies.client_of_trusted(THIS_HOST, headers),
        };
        let client = match named_by_headers {
            Ok(client) => client,
            Err(error) => {
                warn!(%peer, error = %error, "request refused: invalid header of a trusted proxy");
                return Ok(failure(StatusCode::BAD_REQUEST).into_response());
            }
        };
        if let ClientAddress::Behind(proxy) = client {
            report_unlisted_proxy(proxy);
        }
        request.extensions_mut().insert(client);
        let method = request.method().clone();
        let path = request.uri().path().to_owned();
        let begun = Instant::now();
        let answer = self.sites.answer(request).await;
        access::log(client, &method, &path, begun.elapsed(), answer.status());
        Ok(answer)
    }
}

fn report_unlisted_proxy(proxy: IpAddr) {
    static LINES: LogLimit<IpAddr> = LogLimit::new(PROXY_WARNINGS);
    if LINES.record(proxy).is_some() {
        warn!(
            client = %proxy,
            "a proxy's header was ignored, so its clients have an unknown address; if this is a proxy of yours, add it to \
             trusted-proxies in [http], and let it set the header that forwarded-header names"
        );
    }
}

/// Waits for a phase, or for `stop`.
async fn wait_for(
    phase: &mut watch::Receiver<Phase>,
    is_wanted: fn(Phase) -> bool,
    stop: &CancellationToken,
) {
    let waiting = async { phase.wait_for(|now| is_wanted(*now)).await.is_ok() };
    if stop.run_until_cancelled(waiting).await != Some(true) {
        stop.cancelled().await;
    }
}

/// Waits until a connection must end because the replica stops. A client that has just connected can
/// still send its request.
async fn must_end(stop: &CancellationToken, first_head: &CancellationToken) {
    stop.cancelled().await;
    // After this, the connection must end, whether or not the request has arrived.
    let _ = timeout(LAST_REQUEST_TIMEOUT, first_head.cancelled()).await;
}

/// Time between two warnings about the same address.
const PROXY_WARNINGS: Duration = Duration::from_secs(24 * 60 * 60);

/// The client address of a request on a Unix socket without a proxy header.
const THIS_HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Maximum time from the start of a connection, with its TLS handshake, to the end of the first
/// request head.
const FIRST_HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// A client gets at least this time to read an answer, since a wireless network can be interrupted for
/// seconds. The kernel ends the connection; see `TCP_USER_TIMEOUT` in tcp(7).
const MIN_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Time to accept the connections that are waiting when the replica stops. The event loop needs a few
/// microseconds to notice them.
const LAST_ACCEPT: Duration = Duration::from_millis(10);

/// Time for the TCP handshakes that have begun when the replica stops: a round trip to another continent.
const TCP_HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(250);

/// Time for the first request of a new connection while the replica stops. Clients send it at once.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Time to complete a request that has begun when the replica stops.
const UNFINISHED_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a request head. Clients send a few hundred bytes; hyper needs at least 8 KB.
const MAX_HEAD_BYTES: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read as _, Write as _};
    use std::pin::pin;
    use std::sync::Arc;
    use std::time::Duration;

    use axum::Router;
    use axum::extract::Request;
    use axum::routing::{get, post};
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};
    use tokio::net::TcpStream;
    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};
    use tokio_util::sync::CancellationToken;

    use super::{Connection, HttpServer, UNFINISHED_TIMEOUT};
    use crate::config::Location;
    use crate::frontend::https::sites::{Site, Sites};
    use crate::net::connection_limits::{ConnectionLimits, ConnectionPermit};
    use crate::net::socket::{Peer, Socket};
    use crate::process::Phase;

    /// Takes as long as a login that waits until a session is suspended.
    async fn slow(request: Request) -> &'static str {
        let permit = request.extensions().get::<ConnectionPermit>().unwrap();
        let _processing = permit.process();
        sleep(3 * UNFINISHED_TIMEOUT).await;
        "done"
    }

    fn server() -> HttpServer {
        let app = Router::new().route("/", get(slow));
        let site = Site {
            location: Location::default(),
            app: app.route("/body", post(|body: String| async { body })),
        };
        HttpServer {
            sites: Sites::new(vec![site]),
            connections: ConnectionLimits::new(9, 9),
            idle_timeout: 9 * UNFINISHED_TIMEOUT,
            proxies: Arc::default(),
        }
    }

    #[tokio::test]
    async fn replica_that_starts_cut_off_answers_no_waiting_client() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut client = TcpStream::connect(address).await.unwrap();
        let request = b"POST /body HTTP/1.0\r\nContent-Length: 2\r\n\r\nhi";
        client.write_all(request).await.unwrap();
        let (_sender, phase) = watch::channel(Phase::CutOff);
        let socket = Socket::from_tcp(listener).unwrap();
        let stop = CancellationToken::new();
        let serving = server().serve_in_phases(socket, None, phase, stop.clone(), Duration::ZERO);
        let asking = async {
            let _stops = stop.drop_guard();
            let mut answer = String::new();
            let _or_reset = client.read_to_string(&mut answer).await;
            answer
        };
        assert_eq!(tokio::join!(serving, asking).1, "");
    }

    #[tokio::test]
    async fn stop_answers_waiting_clients_and_refuses_later_ones() {
        // No other test uses this address.
        let socket = Socket::bind_tcp(([127, 38, 0, 7], 0).into()).unwrap();
        let address = socket.tcp_address().unwrap();
        let stop = CancellationToken::new();
        let grace = UNFINISHED_TIMEOUT;
        let mut serving = pin!(server().serve(socket, None, stop.clone(), grace));
        assert_eq!(serving.as_mut().now_or_never(), None);
        // These clients block, so the server runs only when it is polled.
        let mut early = std::net::TcpStream::connect(address).unwrap();
        let request = b"POST /body HTTP/1.0\r\nContent-Length: 2\r\n\r\nhi";
        early.write_all(request).unwrap();

        stop.cancel();
        assert_eq!(serving.as_mut().now_or_never(), None);

        let late = std::net::TcpStream::connect(address).unwrap_err();
        assert_eq!(late.kind(), ErrorKind::ConnectionRefused);
        serving.await;
        let mut answer = String::new();
        early.read_to_string(&mut answer).unwrap();
        assert!(answer.ends_with("hi"), "{answer}");
    }

    #[tokio::test(start_paused = true)]
    async fn stop_waits_for_complete_requests_only() {
        let server = server();
        let stop = CancellationToken::new();
        let begun = Instant::now();
        let send = |request: &'static str| {
            let (mut client, stream) = duplex(1024);
            let connection = Connection {
                peer: Peer::Unix,
                permit: server.connections.admit(None).unwrap(),
                stop: stop.clone(),
                server: server.clone(),
            };
            async move {
                client.write_all(request.as_bytes()).await.unwrap();
                let mut answer = String::new();
                let answered = client.read_to_string(&mut answer);
                let (read, ()) = tokio::join!(answered, connection.serve(stream, None));
                read.unwrap();
                (answer, begun.elapsed())
            }
        };
        let stopping = async {
            sleep(Duration::from_secs(1)).await;
            stop.cancel();
        };
        let ((answer, _), (nothing, took), ()) = tokio::join!(
            send("GET / HTTP/1.1\r\n\r\n"),
            send("POST /body HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf"),
            stopping,
        );
        assert!(answer.ends_with("done"), "{answer}");
        assert_eq!(nothing, "");
        assert!(took < 2 * UNFINISHED_TIMEOUT, "{took:?}");
    }
}
