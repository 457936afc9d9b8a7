//! xpra sessions on the X2Go servers of the farm.
//!
//! A replica knows which servers have sessions of the user, and the agent of the server connects the
//! gateway to one.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use broker::config::HostAndPort;
use pki::{
    ChannelLimits, Expect, IdentityWatch, MeshStream, NodeName, Role, mesh_channel, mesh_connect,
};
use proto::v1::farm_client::FarmClient;
use proto::v1::{
    self, NewXpraSession, ProofBasis, TunnelAnswer, TunnelRequest, XpraServer, XpraSessionsRequest,
};
use proto::{
    BrokerUser, LoginFacts, LoginProof, MAX_TUNNEL_MESSAGE, TUNNEL_PROOF_LIFE, Username,
    gateway_audience,
};
use runtime::Clock;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;

use crate::hello::NewSession;

/// Finds sessions on the servers of the farm, and connects to them. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Farm {
    pub(crate) identity: IdentityWatch,
    pub(crate) clock: Clock,
    /// Replicas, which know the servers.
    pub(crate) brokers: Arc<[HostAndPort]>,
}

/// What agents require: the account, and a proof that its user has just logged in through this
/// gateway.
#[derive(Debug)]
pub(crate) struct Ticket {
    pub(crate) account: Username,
    pub(crate) proof: Option<v1::LoginProof>,
}

/// An xpra session on a server.
#[derive(Clone, Debug)]
pub(crate) struct ServerSession {
    pub(crate) node: NodeName,
    pub(crate) display: u32,
    agent: SocketAddr,
    ticket: Arc<Ticket>,
}

/// What a user may connect to on the servers.
#[derive(Default)]
pub(crate) struct ServerSessions {
    pub(crate) running: Vec<ServerSession>,
    /// Sessions that the user may start, the best server first. Their display is 0.
    pub(crate) startable: Vec<ServerSession>,
}

impl Farm {
    /// Returns the request for a proof that only this gateway can use, and only for a moment.
    pub(crate) fn proof_request(&self, client: IpAddr) -> Option<v1::ProofRequest> {
        let now = runtime::milliseconds(self.clock.since_epoch());
        let claims = LoginProof {
            login: LoginFacts {
                account: None,
                is_sign_on: false,
                user: None,
                client,
                first: now,
                issued: now,
                expires: now.saturating_add(TUNNEL_PROOF_LIFE),
                nonce: runtime::random_bytes().ok()?,
            },
            audience: gateway_audience(self.identity.borrow().subject().node.as_str()),
            // An AUTHID has the same claims, but with a secret. So this proof can't be used as one.
            secret: [0; 12],
        };
        Some(v1::ProofRequest {
            basis: ProofBasis::Password.into(),
            claims: claims.to_claims(),
            previous: None,
        })
    }

    /// Returns the user's sessions on all servers that the ACLs leave open, and those that the user may start.
    pub(crate) async fn sessions(
        &self,
        ticket: Ticket,
        user: &BrokerUser,
        client: IpAddr,
    ) -> io::Result<ServerSessions> {
        let request = XpraSessionsRequest {
            user: ticket.account.to_string(),
            login_name: user.to_string(),
            client: client.to_string(),
        };
        let servers = timeout(LIST_TIMEOUT, self.ask_brokers(&request)).await??;
        let ticket = Arc::new(ticket);
        let mut found = ServerSessions::default();
        for server in servers {
            let Ok(node) = NodeName::parse(&server.node) else {
                continue;
            };
            let Ok(agent) = server.agent.parse() else {
                continue;
            };
            let on_server = ServerSession {
                node,
                display: 0,
                agent,
                ticket: Arc::clone(&ticket),
            };
            for display in server.displays {
                found.running.push(ServerSession {
                    display,
                    ..on_server.clone()
                });
            }
            if server.may_start {
                found.startable.push(on_server);
            }
        }
        Ok(found)
    }

    /// Asks two replicas for the servers, since one may have just died. Returns the first answer.
    async fn ask_brokers(&self, request: &XpraSessionsRequest) -> io::Result<Vec<XpraServer>> {
        let mut brokers: Vec<&HostAndPort> = self.brokers.iter().collect();
        fastrand::shuffle(&mut brokers);
        let mut calls = JoinSet::new();
        for broker in brokers.into_iter().take(2) {
            let farm = self.clone();
            let broker = broker.clone();
            let request = request.clone();
            calls.spawn(async move {
                FarmClient::new(farm.channel(&broker).await?)
                    .xpra_sessions(request)
                    .await
                    .map_err(io::Error::other)
            });
        }
        let mut last_error = io::Error::from(io::ErrorKind::NotFound);
        while let Some(answer) = calls.join_next().await {
            match answer.unwrap_or_else(|panicked| Err(panicked.into())) {
                Ok(answer) => return Ok(answer.into_inner().servers),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Connects to a replica.
    pub(crate) async fn channel(&self, broker: &HostAndPort) -> io::Result<Channel> {
        let address = tokio::net::lookup_host((broker.host.as_str(), broker.port))
            .await?
            .next()
            .ok_or(io::ErrorKind::NotFound)?;
        let expect = Expect::AnyOf(&[Role::Broker]);
        let limits = ChannelLimits::default();
        Ok(mesh_channel(address, expect, self.identity.clone(), limits))
    }

    /// Starts a session on the first of these servers that accepts it, and returns it without a connection.
    pub(crate) async fn start(
        &self,
        servers: &[ServerSession],
        new: &NewSession,
    ) -> io::Result<ServerSession> {
        let mut last_error = io::Error::other("no server accepts new sessions");
        for server in servers {
            let wanted = ServerSession {
                display: new.display,
                ..server.clone()
            };
            match self.open_tunnel(&wanted, Some(new.options.clone())).await {
                Ok((_stream, display)) => return Ok(ServerSession { display, ..wanted }),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Connects to a running session.
    pub(crate) async fn connect(&self, session: &ServerSession) -> io::Result<MeshStream> {
        let (stream, _display) = self.open_tunnel(session, None).await?;
        Ok(stream)
    }

    /// Has the agent connect this gateway to a session, after starting it if there is a `new_session`. Also
    /// returns the display of the session.
    async fn open_tunnel(
        &self,
        session: &ServerSession,
        new_session: Option<NewXpraSession>,
    ) -> io::Result<(MeshStream, u32)> {
        let expect = Expect::Node {
            role: Role::Agent,
            node: session.node.clone(),
        };
        let mut stream = mesh_connect(session.agent, &expect, &self.identity, CONNECT_TIMEOUT)
            .await
            .map_err(io::Error::other)?;
        let request = TunnelRequest {
            user: session.ticket.account.to_string(),
            proof: session.ticket.proof.clone(),
            display: session.display,
            new_session,
        };
        stream.send_message(&request.to_bytes()).await?;
        let message = stream.receive_message(MAX_TUNNEL_MESSAGE).await?;
        let answer = TunnelAnswer::from_bytes(&message).map_err(io::Error::other)?;
        if !answer.refusal.is_empty() {
            return Err(io::Error::other(answer.refusal));
        }
        Ok((stream, answer.display))
    }
}

/// Like an X display with its host, `s1:50`, because users name sessions in this form.
impl fmt::Display for ServerSession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.display)
    }
}

/// Replicas wait up to 4 s for an agent that is being restarted.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Time to connect to an agent, with the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
