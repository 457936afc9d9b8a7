//! A local user's sessions on other servers, for `x2golistsessions --all-servers`.
//!
//! The kernel identifies the user, and each replica of the broker knows the sessions. Replicas return no
//! cookies or ports: a session is resumed on its own server.

mod line;

use std::cmp::Reverse;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use gossip::{Member, Members};
use pki::{ChannelLimits, Expect, IdentityWatch, NodeName, Role};
use proto::v1::farm_client::FarmClient;
use proto::v1::{self, UserSessionsRequest};
use proto::{NodeId, Session, Username};
use runtime::socket::LocalSocket;
use runtime::{Clock, LogLimit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::host::{self, local_socket};

/// Answers local users.
#[derive(Clone, Debug)]
pub struct FarmSessions {
    /// This server.
    pub node: NodeId,
    /// The members of the farm.
    pub members: watch::Receiver<Arc<Members>>,
    /// The identity for calls to replicas.
    pub identity: IdentityWatch,
    /// For the age of sessions.
    pub clock: Clock,
}

/// Why the sessions are unknown.
#[derive(Debug, thiserror::Error)]
enum FarmSessionsError {
    #[error("no broker is live")]
    NoReplica,
    #[error("no broker answered within {REPLICA_TIMEOUT:?}")]
    Timeout,
    #[error("the brokers refused the request")]
    Refused(#[source] Box<Status>),
}

impl FarmSessions {
    /// Answers until `stop`.
    pub async fn run(self, socket: LocalSocket, stop: CancellationToken) {
        let warnings = Arc::new(LogLimit::new(WARN_PERIOD));
        let answer = |stream, uid| self.clone().answer(stream, uid, Arc::clone(&warnings));
        let limits = local_socket::Limits {
            max_of_user: MAX_OF_USER,
            ..local_socket::Limits::QUERIES
        };
        local_socket::serve(socket, limits, answer, stop).await;
    }

    async fn answer(
        self,
        mut stream: UnixStream,
        uid: u32,
        warnings: Arc<LogLimit<()>>,
    ) -> io::Result<()> {
        let Some(user) = host::name_of(uid).await else {
            return Ok(());
        };
        match self.lines(&user).await {
            Ok(lines) => stream.write_all(lines.as_bytes()).await?,
            Err(error) => {
                if warnings.record(()).is_some() {
                    let error = runtime::chain_text(&error);
                    tracing::warn!(
                        %user, error,
                        "sessions on other servers are unknown"
                    );
                }
            }
        }
        stream.shutdown().await
    }

    /// Returns a line for each session on another server, in the order of x2golistsessions(8).
    async fn lines(&self, user: &Username) -> Result<String, FarmSessionsError> {
        let answer = tokio::time::timeout(REPLICA_TIMEOUT, self.ask_replicas(user))
            .await
            .map_err(|_elapsed| FarmSessionsError::Timeout)??;
        let mut sessions: Vec<(NodeId, Session)> = answer
            .into_iter()
            .filter_map(parse)
            .filter(|(node, session)| {
                *node != self.node && session.user == *user && session.is_resumable()
            })
            .collect();
        // Suspended sessions (S) come before running ones (R).
        sessions.sort_by_cached_key(|(_, session)| {
            (Reverse(session.state.letter()), session.id.clone())
        });
        Ok(line::format_all(&sessions, self.clock.since_epoch()))
    }

    /// Returns the first answer of two replicas, since one may have just died.
    async fn ask_replicas(
        &self,
        user: &Username,
    ) -> Result<Vec<v1::PlacedSession>, FarmSessionsError> {
        let members = Arc::clone(&self.members.borrow());
        let mut replicas: Vec<&Arc<Member>> = members.live(Role::Broker).collect();
        fastrand::shuffle(&mut replicas);
        let mut calls = JoinSet::new();
        for replica in replicas.into_iter().take(2) {
            if let Ok(node) = NodeName::parse(replica.node.as_str()) {
                let role = Role::Broker;
                let channel = pki::mesh_channel(
                    replica.address,
                    Expect::Node { role, node },
                    self.identity.clone(),
                    ChannelLimits::default(),
                );
                let user = user.as_str().to_owned();
                calls.spawn(async move {
                    let request = UserSessionsRequest { user };
                    FarmClient::new(channel).user_sessions(request).await
                });
            }
        }
        let mut error = FarmSessionsError::NoReplica;
        while let Some(answer) = calls.join_next().await {
            match answer {
                Ok(Ok(answer)) => return Ok(answer.into_inner().sessions),
                Ok(Err(status)) => error = FarmSessionsError::Refused(Box::new(status)),
                // Only a stopping runtime drops the task.
                Err(_stopping) => {}
            }
        }
        Err(error)
    }
}

fn parse(placed: v1::PlacedSession) -> Option<(NodeId, Session)> {
    let node = NodeId::parse(&placed.node).ok()?;
    let session = Session::try_from(placed.session?).ok()?;
    Some((node, session))
}

/// The caller waits for 300 ms.
const REPLICA_TIMEOUT: Duration = Duration::from_millis(250);
/// Enough for simultaneous session starts of a user.
const MAX_OF_USER: usize = 4;
/// Any user can cause many warnings.
const WARN_PERIOD: Duration = Duration::from_secs(60);
