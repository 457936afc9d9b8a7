//! `/metrics`, `/healthz` and `/readyz` for monitoring, on an address of their own.

mod metrics;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::live_config::SettingsWatch;
use crate::net::socket::{Socket, Stream};
use crate::operator_service::Overview;
use crate::process::Phase;
use crate::telemetry::metrics::RequestMetrics;

/// The sources of the metrics of a replica.
#[derive(Clone, Debug)]
pub struct StatusSources {
    pub farm: Arc<Overview>,
    pub requests: RequestMetrics,
    /// The directory with the certificate of this broker.
    pub identity: PathBuf,
    /// The settings of all brokers.
    pub settings: Vec<SettingsWatch>,
}

#[expect(missing_debug_implementations, reason = "it contains a closure")]
pub struct StatusServer {
    socket: Socket,
    answers: Answers,
}

/// Cheap to clone.
#[derive(Clone)]
struct Answers {
    metrics: Arc<dyn Fn() -> String + Send + Sync>,
    scrapes: Arc<Semaphore>,
    phase: watch::Receiver<Phase>,
}

impl StatusServer {
    /// Binds the address. Returns None if there is none, or if it is in use: clients need no metrics.
    /// `phase` tells whether clients are served.
    pub fn bind(
        address: Option<SocketAddr>,
        phase: watch::Receiver<Phase>,
        metrics: impl Fn() -> String + Send + Sync + 'static,
    ) -> Option<Self> {
        let socket = Socket::bind_tcp(address?)
            .inspect_err(|error| {
                warn!(
                    error = runtime::chain_text(error),
                    "there are no metrics; set another address for them"
                );
            })
            .ok()?;
        socket.announce("monitoring");
        Some(Self {
            socket,
            answers: Answers {
                metrics: Arc::new(metrics),
                scrapes: Arc::new(Semaphore::new(MAX_SCRAPES)),
                phase,
            },
        })
    }

    /// Answers until `stop` is cancelled. A new connection displaces the oldest one, so that idle connections can't keep
    /// keepalived or a load balancer from `/readyz`.
    pub async fn run(self, stop: CancellationToken) {
        let Self { socket, answers } = self;
        let mut connections = JoinSet::new();
        let mut open = VecDeque::<AbortHandle>::new();
        while let Some(accepted) = stop.run_until_cancelled(socket.accept()).await {
            while connections.try_join_next().is_some() {}
            open.retain(|connection| !connection.is_finished());
            if open.len() >= MAX_CONNECTIONS
                && let Some(oldest) = open.pop_front()
            {
                debug!("too many connections for monitoring; the oldest one was closed");
                oldest.abort();
            }
            open.push_back(connections.spawn(serve(accepted.stream, answers.clone())));
        }
    }
}

async fn serve(stream: Stream, answers: Answers) {
    // Released with the connection, which holds the answer until its client has read it.
    let scrape = OnceLock::new();
    let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let response = match request.uri().path() {
            "/metrics" => match Arc::clone(&answers.scrapes).try_acquire_owned() {
                Ok(permit) => {
                    scrape.get_or_init(|| permit);
                    ([(header::CONTENT_TYPE, OPEN_METRICS)], (answers.metrics)()).into_response()
                }
                Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "too many scrapes\n").into_response(),
            },
            path => answers.to(path),
        };
        std::future::ready(Ok::<_, !>(response))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .max_buf_size(MAX_REQUEST_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    match tokio::time::timeout(CONNECTION_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!(%error, "a connection for metrics failed"),
        Err(_elapsed) => debug!("a connection for metrics took too long"),
    }
}

impl Answers {
    fn to(&self, path: &str) -> Response {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        let answer = match (path, *self.phase.borrow()) {
            ("/healthz", _) | ("/readyz", Phase::Ready) => (StatusCode::OK, "ok\n"),
            ("/readyz", Phase::Starting) => (unavailable, "starting: the farm is not known yet\n"),
            ("/readyz", Phase::CutOff) => (unavailable, "cut off: no X2Go server can be reached\n"),
            ("/readyz", Phase::Expired) => (
                unavailable,
                "out of order: a certificate of this broker has expired\n",
            ),
            ("/readyz", Phase::WithoutLogins) => (
                unavailable,
                "out of order: this broker can't check logins\n",
            ),
            ("/readyz", Phase::WithoutFactor) => (
                unavailable,
                "out of order: another broker asks for a second factor that this one lacks\n",
            ),
            ("/readyz", Phase::Stopping) => (unavailable, "stopping\n"),
            _ => (
                StatusCode::NOT_FOUND,
                "there are /metrics, /healthz and /readyz\n",
            ),
        };
        answer.into_response()
    }
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A check is answered long before this many further connections arrive.
const MAX_CONNECTIONS: usize = 256;
/// Enough for some monitoring systems. The metrics of a large farm have megabytes.
const MAX_SCRAPES: usize = 16;
/// Room for the cookies of a browser.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// Longest duration of a connection, which has one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::{MAX_CONNECTIONS, MAX_SCRAPES, Phase, StatusServer};

    #[tokio::test]
    async fn idle_connections_and_stalled_scrapes_do_not_block_the_readiness_check() {
        let (_phase, ready) = watch::channel(Phase::Ready);
        // More than the kernel buffers.
        let metrics = || "#".repeat(8 << 20);
        let server = StatusServer::bind(Some(([127, 0, 0, 1], 0).into()), ready, metrics).unwrap();
        let address = server.socket.tcp_address().unwrap();
        let mut tasks = tokio::task::JoinSet::new();
        tasks.spawn(server.run(CancellationToken::new()));
        let get = async |path: &str| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let request = format!("GET {path} HTTP/1.1\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).await.unwrap();
            (String::from_utf8_lossy(&status[9..]).into_owned(), stream)
        };
        let mut open = Vec::new();
        for _ in 0..=MAX_CONNECTIONS {
            open.push(TcpStream::connect(address).await.unwrap());
        }
        assert_eq!(get("/readyz").await.0, "200");
        assert_eq!(open[0].read(&mut [0]).await.unwrap(), 0);
        for _ in 0..MAX_SCRAPES {
            let (status, stream) = get("/metrics").await;
            assert_eq!(status, "200");
            open.push(stream);
        }
        assert_eq!(get("/metrics").await.0, "503");
        assert_eq!(get("/readyz").await.0, "200");
    }
}
