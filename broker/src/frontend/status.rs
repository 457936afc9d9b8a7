//! `/metrics`, `/healthz` and `/readyz` for monitoring, on an address of their own.

mod metrics;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::watch;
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
                phase,
            },
        })
    }

    /// Answers until `stop` is cancelled.
    pub async fn run(self, stop: CancellationToken) {
        let Self { socket, answers } = self;
        let serve = move |stream| serve(stream, answers.clone());
        socket.serve(MAX_CONNECTIONS, stop, serve).await;
    }
}

async fn serve(stream: Stream, answers: Answers) {
    let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let response = answers.to(request.uri().path());
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service);
    match tokio::time::timeout(CONNECTION_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!(%error, "a connection for metrics failed"),
        Err(_elapsed) => debug!("a connection for metrics took too long"),
    }
}

impl Answers {
    fn to(&self, path: &str) -> Response {
        if path == "/metrics" {
            return ([(header::CONTENT_TYPE, OPEN_METRICS)], (self.metrics)()).into_response();
        }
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

/// Enough for some monitoring systems, each with one connection.
const MAX_CONNECTIONS: usize = 16;

/// Longest duration of a connection, which has one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
