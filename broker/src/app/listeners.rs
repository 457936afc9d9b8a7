//! Sockets for clients: opened here, or passed by systemd.

use std::io;
use std::mem::take;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use listenfd::ListenFd;
use runtime::socket::{BindError, LocalSocket};
use tokio::net::TcpSocket;
use tokio_rustls::rustls::ServerConfig;
use tracing::{info, warn};

use super::brokers::{AddedBroker, BrokerSet};
use crate::access::accounts::Accounts;
use crate::auth::pam::Pam;
use crate::config::Config;
use crate::frontend::https::sites::Sites;
use crate::frontend::https::{ConnectionLimits, HttpServer};
use crate::frontend::ssh::{SshFrontend, SshSocket, SshSocketError, open_socket};
use crate::net::socket::Socket;
use crate::operator_service::Overview;
use crate::process::Process;
use crate::requests::Broker;
use crate::requests::PageGate;
use crate::web::operator::{OperatorPage, PageSources};

/// The sockets for clients, before they are served.
pub(super) struct ClientSockets {
    pub(super) http: Vec<ClientSocket>,
    pub(super) operator_page: Option<OperatorPage>,
    pub(super) ssh: Option<(SshSocket, SshFrontend)>,
    pub(super) http_server: HttpServer,
}

impl ClientSockets {
    /// Opens the sockets. HTTP serves all brokers; SSH and the operator page use the main one.
    pub(super) fn open(
        config: &Config,
        brokers: &mut BrokerSet,
        main: AddedBroker,
        farm: &Arc<Overview>,
        process: &mut Process,
    ) -> Result<Self> {
        let tls = tls(config)?;
        let proxies = &config.http.proxies;
        let operator_page = config.operators.clone().map(|operators| {
            let sources = PageSources {
                farm: Arc::clone(farm),
                gate: PageGate::for_operators(&main.broker),
                groups: brokers.groups.clone(),
                logins: Arc::new(main.broker.clone()),
            };
            OperatorPage::new(operators, sources, tls.clone(), proxies.clone())
        });
        Ok(Self {
            http: bind_clients(config, tls, take(&mut process.reserved))?,
            operator_page,
            ssh: bind_ssh(config, main.broker, brokers.accounts.clone())?,
            http_server: HttpServer {
                sites: Sites::new(take(&mut brokers.sites)),
                connections: ConnectionLimits::new(
                    config.limits.max_connections as usize,
                    config.limits.max_connections_per_client as usize,
                ),
                idle_timeout: config.limits.idle_timeout,
                proxies: Arc::new(proxies.clone()),
            },
        })
    }
}

/// Opens the socket for clients that connect over SSH. Failure is an error only if the
/// configuration asks for the socket explicitly.
fn bind_ssh(
    config: &Config,
    broker: Broker,
    accounts: Accounts,
) -> Result<Option<(SshSocket, SshFrontend)>> {
    if !config.ssh.enabled {
        return Ok(None);
    }
    let socket = match open_socket(&config.ssh.socket, &config.ssh.group) {
        Ok(socket) => SshSocket::Open(socket),
        Err(error) if config.ssh.is_configured => {
            return Err(error)
                .context("the socket for clients that connect over SSH can't be opened");
        }
        Err(SshSocketError::NoGroup(group)) if config.ssh.is_wanted => {
            warn!(
                group,
                "the SSH front end is off until its group can be found"
            );
            let path = config.ssh.socket.clone();
            SshSocket::WaitingForGroup { path, group }
        }
        Err(error) => {
            info!(
                error = runtime::chain_text(&error),
                "the SSH front end is off: its socket can't be opened"
            );
            return Ok(None);
        }
    };
    let frontend = SshFrontend {
        broker,
        accounts,
        pam: Pam::new(&config.authservice_socket).within(SshFrontend::AUTHSERVICE_TIMEOUT),
        magic_user: config.process.user.clone(),
    };
    Ok(Some((socket, frontend)))
}

/// A socket for clients, with its TLS configuration.
#[derive(Debug)]
pub(super) struct ClientSocket {
    socket: Bound,
    tls: Option<Arc<ServerConfig>>,
}

#[derive(Debug)]
enum Bound {
    /// Does not listen yet. It refuses connections, so that clients use their next address.
    Reserved(SocketAddr, TcpSocket),
    /// Listens: a Unix socket, or one of systemd. Connections wait until they are accepted.
    Open(Socket),
}

impl ClientSocket {
    /// Starts to listen. Returns the open socket with its TLS configuration.
    pub(super) fn listen(self) -> Result<(Socket, Option<Arc<ServerConfig>>), BindError> {
        let socket = match self.socket {
            Bound::Reserved(address, socket) => Socket::listen(address, socket)?,
            Bound::Open(socket) => socket,
        };
        socket.announce(if self.tls.is_some() { "HTTPS" } else { "HTTP" });
        Ok((socket, self.tls))
    }
}

/// Binds the sockets for clients, or takes those that systemd passes instead. `reserved` holds
/// sockets that were bound before the process dropped its privileges.
fn bind_clients(
    config: &Config,
    tls: Option<Arc<ServerConfig>>,
    mut reserved: Vec<(SocketAddr, TcpSocket)>,
) -> Result<Vec<ClientSocket>> {
    let mut sockets = Vec::new();
    for socket in from_systemd().context("a socket passed by systemd can't be used")? {
        let is_for_https = is_for_https(&socket, config);
        sockets.push(ClientSocket {
            socket: Bound::Open(socket),
            tls: if is_for_https { tls.clone() } else { None },
        });
    }
    if !sockets.is_empty() {
        return Ok(sockets);
    }
    if let Some(address) = config.http.http {
        let socket = bind_tcp(address, &mut reserved)?;
        sockets.push(ClientSocket { socket, tls: None });
    }
    if let Some(https) = &config.http.https {
        let socket = bind_tcp(https.bind, &mut reserved)?;
        sockets.push(ClientSocket { socket, tls });
    }
    if let Some(unix) = &config.http.unix {
        let socket = Bound::Open(Socket::bind_unix(&unix.path, unix.mode)?);
        sockets.push(ClientSocket { socket, tls: None });
    }
    Ok(sockets)
}

/// Takes the socket with this address from `reserved`, or binds one.
fn bind_tcp(
    address: SocketAddr,
    reserved: &mut Vec<(SocketAddr, TcpSocket)>,
) -> Result<Bound, BindError> {
    let socket = match reserved.iter().position(|(bound, _)| *bound == address) {
        Some(idx) => reserved.swap_remove(idx).1,
        None => Socket::reserve_tcp(address)?,
    };
    Ok(Bound::Reserved(address, socket))
}

/// Returns the TLS configuration for clients and operators, if there is a certificate.
fn tls(config: &Config) -> Result<Option<Arc<ServerConfig>>> {
    let Some(https) = &config.http.https else {
        return Ok(None);
    };
    pki::https_server_config(&https.certificate, &https.key)
        .map(Some)
        .context("the certificate or key for HTTPS can't be used")
}

/// Returns the sockets of a systemd socket unit, in its order (sd_listen_fds(3)).
fn from_systemd() -> io::Result<Vec<Socket>> {
    let mut fds = ListenFd::from_env();
    let mut sockets = Vec::with_capacity(fds.len());
    for idx in 0..fds.len() {
        // An error means that this is no Unix socket.
        if let Ok(Some(unix)) = fds.take_unix_listener(idx) {
            sockets.push(Socket::Unix(LocalSocket::from_systemd(unix)?));
        } else if let Some(tcp) = fds.take_tcp_listener(idx)? {
            sockets.push(Socket::from_tcp(tcp)?);
        }
    }
    Ok(sockets)
}

/// Returns whether a socket from systemd serves HTTPS. If both HTTP and HTTPS are configured,
/// only the socket with the HTTPS port does.
fn is_for_https(socket: &Socket, config: &Config) -> bool {
    let (Some(address), Some(https)) = (socket.tcp_address(), &config.http.https) else {
        return false;
    };
    config.http.http.is_none() || address.port() == https.bind.port()
}
