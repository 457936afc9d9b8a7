//! The xpra gateway: one public address for many xpra sessions.
//!
//! ```text
//!  client ──▶ listen ──▶ web (HTTP, WebSocket) ──▶ client ──▶ login ──▶ choice ──▶ session ──▶ relay
//! ```
//!
//! The gateway takes part in the first packets of a connection, then copies bytes. The client's own
//! capabilities reach the session, so both agree on encodings, and nothing is translated. Passwords
//! that clients send by mistake are removed ([`hello`]).
//!
//! [`codec`], [`packet`], [`hello`] and [`challenge`] are pure. Each connection is one task, so a
//! session that hangs delays only its own client.

mod attempts;
mod browser;
pub mod challenge;
mod choice;
pub mod cli;
mod client;
pub mod codec;
mod connections;
mod demands;
mod farm;
pub mod hello;
mod listen;
mod local;
mod login;
mod metrics;
mod operators;
mod origin;
pub mod packet;
mod patience;
mod prompt;
#[cfg(test)]
mod recorded;
mod refusal;
mod relay;
mod session;
mod shared_failures;
mod stream;
mod text;
mod this_host;
mod users;
mod web;
mod web_server;

use std::fs::File;
use std::panic::resume_unwind;
use std::sync::Arc;

use broker::access::groups::GroupsHandle;
use broker::auth::guard::Guard;
use broker::auth::password::Passwords;
use broker::config::load::Origin;
use broker::config::{Config, GatewayConfig, GatewayLogin, SessionAddress, SessionUrl};
use broker::frontend::status::StatusServer;
use broker::net::connection_limits::ConnectionLimits;
use broker::net::socket::Socket;
use broker::process::Phase;
use broker::scripts::Scripts;
use broker::telemetry::audit::{Audit, AuditTarget, AuditWriter};
use pki::{Reloader, Role, https_client_config, open_member};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use client::Clients;
use connections::Connections;
use demands::LiveDemands;
use farm::Farm;
use listen::Listener;
use login::Logins;
use metrics::Answers;
use operators::MAX_OPERATORS;
use patience::Patience;
use runtime::Clock;
use runtime::socket::BindError;
use session::Connector;
use shared_failures::SharedFailures;

/// A gateway with its open port.
pub(crate) struct Gateway {
    listener: Listener,
    failures: Arc<SharedFailures>,
    /// Loads a new certificate of the farm.
    reloader: Option<Reloader>,
    /// None if it can't be opened.
    operators: Option<Socket>,
    status: Option<StatusServer>,
    phase: watch::Sender<Phase>,
    audit_writer: AuditWriter,
    queued_attempts: mpsc::Receiver<proto::v1::ReportAttemptRequest>,
}

/// Why the gateway can't start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GatewayError {
    /// A setting is missing, or does not fit the others.
    #[error("[gateway] {0}")]
    Setting(&'static str),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(transparent)]
    Certificate(#[from] runtime::files::FileError),
    /// There is no certificate for a gateway.
    #[error("[gateway] brokers needs a certificate of the farm")]
    Identity(#[source] runtime::files::FileError),
}

impl Gateway {
    /// Opens the port.
    pub(crate) fn start(
        origin: Origin,
        config: &Config,
        host_name: &str,
    ) -> Result<Self, GatewayError> {
        let gateway = &config.gateway;
        let method = gateway.login.clone().ok_or(GatewayError::Setting(
            "login is not set; write users, broker or allow",
        ))?;
        if let Some(conflict) = config.gateway_conflict() {
            return Err(GatewayError::Setting(conflict));
        }
        if matches!(method, GatewayLogin::Users | GatewayLogin::Allow(_)) && gateway.tls.is_none() {
            warn!("without certificate and key in [gateway], sessions are not encrypted");
        }
        // Both paths may appear later, so the gateway starts without them.
        if let Some(path) = &gateway.users
            && let Err(error) = users::report_problems(path)
        {
            warn!(%error, path = %path.display(), "the users file can't be read");
        }
        if let Some(path) = &gateway.web_directory
            && let Err(error) = File::open(path)
        {
            warn!(%error, path = %path.display(), "the web directory can't be read");
        }
        if matches!(method, GatewayLogin::Allow(_))
            && gateway.users.is_none()
            && gateway.sessions.is_empty()
        {
            warn!("nobody has a session; with login = allow, set sessions or users in [gateway]");
        }
        let session_tls = https_client_config(&gateway.session_ca).map(|tls| {
            // xpra takes a client that offers HTTP for a browser.
            let mut tls = Arc::unwrap_or_clone(tls);
            tls.alpn_protocols.clear();
            Arc::new(tls)
        });
        if let Err(error) = &session_tls
            && may_use_tls(gateway)
        {
            let error = runtime::chain_text(error);
            warn!(
                error,
                "ssl:// sessions can't be reached; see session-ca-file"
            );
        }
        let (reloader, farm) = open_farm(gateway)?.unzip();
        // A file may be the one of the daemon on this host, so the gateway writes to the log instead.
        let target = match config.audit {
            AuditTarget::Off => AuditTarget::Off,
            AuditTarget::Log | AuditTarget::File(_) => AuditTarget::Log,
        };
        let (audit, audit_writer) = Audit::new(target, host_name, Clock::system(), None);
        let (attempts, queued_attempts) = attempts::AttemptReports::new();
        let failures = Arc::new(SharedFailures::new(farm.clone()));
        let clients = Arc::new(Clients {
            logins: Logins {
                config: config.clone(),
                method,
                passwords: Passwords::new(&config.authservice_socket),
                guard: Guard::new(Arc::clone(&failures)),
                audit,
                attempts,
                farm: farm.clone(),
                groups: GroupsHandle::from_system(),
                scripts: Scripts::default(),
                demands: LiveDemands::new(origin, config),
            },
            connector: Arc::new(Connector {
                farm,
                tls: session_tls.ok(),
                host_name: host_name.to_owned(),
                patience: Patience::default(),
            }),
            web_directory: gateway.web_directory.clone(),
            forwarding: Semaphore::new(config.limits.max_connections as usize / 4),
            connections: Connections::default(),
            answers: Answers::default(),
        });
        let tls = gateway.tls.as_ref().map(listen::tls_config).transpose()?;
        let socket = Socket::bind_tcp(gateway.listen)?;
        socket.announce("xpra clients");
        let listener = Listener {
            socket,
            limits: ConnectionLimits::new(
                config.limits.max_connections as usize,
                gateway.max_connections_per_client as usize,
            ),
            surplus: ConnectionLimits::new(MAX_SURPLUS, MAX_SURPLUS),
            tls,
            clients: Arc::clone(&clients),
        };
        let operators = Socket::bind_unix(&gateway.operator_socket, 0o600)
            .inspect_err(|error| {
                let error = runtime::chain_text(error);
                warn!(error, "operators can't list connections");
            })
            .ok();
        let (phase, phase_watch) = watch::channel(Phase::Ready);
        let metrics = move || metrics::text(&clients.connections, &clients.answers);
        Ok(Self {
            listener,
            failures,
            reloader,
            operators,
            status: StatusServer::bind(gateway.status, phase_watch, metrics),
            phase,
            audit_writer,
            queued_attempts,
        })
    }

    /// Serves clients until `stop` is cancelled. Then tells them, and ends their connections. Also
    /// ends when an operator has drained the gateway, and the last client has left.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let clients = Arc::clone(&self.listener.clients);
        // These tasks run until all clients have been served, and end when the set is dropped.
        let mut services = JoinSet::new();
        let never = CancellationToken::new();
        if let Some(status) = self.status {
            services.spawn(status.run(never.clone()));
        }
        if let Some(socket) = self.operators {
            let clients = Arc::clone(&clients);
            let serve = move |stream| operators::serve(Arc::clone(&clients), stream);
            services.spawn(socket.serve(MAX_OPERATORS, never.clone(), serve));
        }
        if let Some(reloader) = self.reloader {
            services.spawn(reloader.run(never));
        }
        for idx in 0..clients.logins.config.gateway.brokers.len() {
            let failures = Arc::clone(&self.failures);
            services.spawn(async move { failures.follow(idx).await });
        }
        services.spawn(attempts::deliver(self.queued_attempts, self.failures));
        let served = CancellationToken::new();
        // The records go to the log, so there is no file to open again after a signal.
        let hangups = None;
        let auditing = self.audit_writer.run(hangups, served.clone());
        let serving = async {
            tokio::select! {
                () = self.listener.run(&self.phase, stop) => {}
                // A service ends early only by a panic. Then systemd has to restart the process.
                Some(Err(panic)) = services.join_next() => resume_unwind(panic.into_panic()),
            }
            served.cancel();
        };
        tokio::join!(serving, auditing);
    }
}

/// Maximum number of connections above the limits. Their clients are only told why they are refused.
const MAX_SURPLUS: usize = 64;

/// Returns whether there may be sessions with TLS. A users file can get some at any time.
fn may_use_tls(config: &GatewayConfig) -> bool {
    let is_tls = |url: &SessionUrl| matches!(url.address, SessionAddress::Tls(_));
    config.users.is_some() || config.sessions.iter().any(is_tls)
}

/// Loads the certificate of the farm, if the gateway belongs to one.
fn open_farm(config: &GatewayConfig) -> Result<Option<(Reloader, Farm)>, GatewayError> {
    if config.brokers.is_empty() {
        return Ok(None);
    }
    let clock = Clock::system();
    let (reloader, identity) = open_member(&config.identity, Role::Gateway, None, &clock)
        .map_err(GatewayError::Identity)?;
    let farm = Farm {
        identity,
        clock,
        brokers: config.brokers.as_slice().into(),
    };
    Ok(Some((reloader, farm)))
}
