//! What a replica knows of the whole farm.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use gossip::Members;
use pki::{NodeName, Role};
use proto::operator::{
    EventsRequest, EventsResponse, Replica, Server, Session, SessionsRequest, StatusRequest,
};
use proto::{NodeId, Problem};
use runtime::{Board, Clock};
use tokio::sync::watch;
use tokio::time::Instant;

use super::events::{Events, ReplicaClients, SeenEvents, events};
use super::problems::problems_in;
use super::report::{self, Moment, UnknownServer};
use crate::access::accounts::Accounts;
use crate::farm::view::feed::FeedHandle;
use crate::telemetry::audit::Audit;

/// The sources of what operators see, for the metrics, the operator page, and `x2gobrokerctl`.
#[derive(Debug)]
pub struct Overview {
    /// The name of this replica.
    pub(crate) replica: NodeId,
    pub(crate) identity_directory: PathBuf,
    pub(crate) feed: FeedHandle,
    pub(crate) members: watch::Receiver<Arc<Members>>,
    /// What is wrong with this replica.
    pub(crate) board: Board,
    /// Clients of the other replicas.
    pub(crate) clients: ReplicaClients,
    pub(crate) clock: Clock,
    pub(crate) accounts: Accounts,
    pub(crate) audit: Audit,
}

impl Overview {
    pub(crate) fn members(&self) -> Arc<Members> {
        Arc::clone(&self.members.borrow())
    }

    pub(crate) fn all_servers(&self) -> Vec<Server> {
        // Can't fail, since the default request names no server that could be unknown.
        self.servers(&StatusRequest::default()).unwrap_or_default()
    }

    /// Returns the servers that the request selects.
    pub(crate) fn servers(&self, wanted: &StatusRequest) -> Result<Vec<Server>, UnknownServer> {
        report::servers(&self.feed.view(), &self.members(), wanted, self.now())
    }

    /// Includes those that gossip has forgotten, for as long as the CA lists them. Leaves out the replicas that have left the
    /// farm, or were revoked. Blocks briefly.
    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let identity = Arc::clone(&self.clients.identity.borrow());
        let mut replicas = report::replicas(&self.members(), |member| {
            report::is_retired(member, &identity)
        });
        for listed in pki::listed_brokers(&self.identity_directory) {
            if let Some(node) = &listed.node
                && replicas.iter().all(|known| known.node != node.as_str())
            {
                replicas.push(Replica {
                    node: node.to_string(),
                    address: listed.default_address().to_string(),
                    ..Replica::default()
                });
            }
        }
        replicas.sort_by(|a, b| a.node.cmp(&b.node));
        replicas
    }

    /// Returns whether a server with this name was ever revoked, or has left.
    pub(crate) fn was_revoked(&self, server: &str) -> bool {
        let identity = self.clients.identity.borrow();
        NodeName::parse(server)
            .is_ok_and(|node| identity.revocation_of(&node, Role::Agent).is_some())
    }

    /// Returns the sessions that fulfil all conditions, also those of servers that are down.
    pub(crate) fn sessions(&self, wanted: &SessionsRequest) -> Result<Vec<Session>, UnknownServer> {
        report::sessions(&self.feed.view(), wanted)
    }

    /// Like [`Self::sessions`], for a user in any spelling, and with the load if that is wanted.
    pub(crate) async fn find_sessions(
        &self,
        mut wanted: SessionsRequest,
    ) -> Result<Vec<Session>, UnknownServer> {
        wanted.user = self.account_name(&wanted.user).await.unwrap_or(wanted.user);
        let mut sessions = self.sessions(&wanted)?;
        if wanted.with_load {
            let of_user = sessions.iter().filter(|_| !wanted.user.is_empty());
            let tested = Vec::from_iter(of_user.take(MAX_TESTED).map(|session| session.id.clone()));
            self.add_load(&mut sessions, &tested).await;
        }
        Ok(sessions)
    }

    /// Adds what the users of these sessions take on their servers, and which of the `tested` sessions hang, as far as
    /// the agents tell it.
    pub(crate) async fn add_load(&self, sessions: &mut [Session], tested: &[String]) {
        let view = self.feed.view();
        let wanted = HashSet::<&str>::from_iter(sessions.iter().map(|session| &*session.node));
        let servers = view.nodes().filter(|server| {
            server.reachability.is_streaming() && wanted.contains(server.node.as_str())
        });
        let asked = servers.filter_map(|server| view.link(&server.node));
        let asked = asked.map(|agent| async move {
            let users = agent.measure_users(tested).await.unwrap_or_default();
            (agent.node().to_string(), users)
        });
        let by_server = HashMap::<_, _>::from_iter(join_all(Vec::from_iter(asked)).await);
        for session in sessions {
            let Some(measured) = by_server.get(&session.node) else {
                continue;
            };
            session.hangs = measured.hung_sessions.contains(&session.id);
            if let Some(load) = measured.users.iter().find(|load| load.user == session.user) {
                session.memory_mb = Some(load.memory_mb);
                session.cpu_percent = Some(load.cpu_percent);
            }
        }
    }

    /// Returns all problems that this replica knows.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = self.board.watch().borrow().to_vec();
        problems.extend(problems_in(
            &self.feed.view(),
            &self.replica,
            &self.members(),
            &self.clock,
        ));
        problems.truncate(MAX_PROBLEMS);
        problems
    }

    /// Returns the newest events of all replicas, at most `wanted.limit`.
    pub(crate) async fn events(&self, wanted: &EventsRequest) -> Events {
        let own = self.replica.as_str();
        let mut others = self.replicas();
        others.retain(|replica| replica.node != own);
        // All replicas see the same changes of servers, so only this one reports them.
        let no_reporter = "";
        let mut seen = SeenEvents::default();
        let mut all = events(&self.clients, others, no_reporter, wanted, &mut seen).await;
        all.add(own, self.own_events(wanted.clone()).await);
        all.events.sort_by_key(|shown| shown.event.time);
        let n_older = all.events.len().saturating_sub(wanted.limit as usize);
        all.events.drain(..n_older);
        all
    }

    /// Returns the events of this replica.
    pub(crate) async fn own_events(&self, mut wanted: EventsRequest) -> EventsResponse {
        let account = self.account_name(&wanted.user).await;
        if account.is_some() {
            self.feed.history().resolve_names().await;
        }
        let attempts =
            self.feed
                .history()
                .attempts_of(&wanted.user, account.as_deref(), wanted.limit);
        wanted.user = account.unwrap_or(wanted.user);
        EventsResponse {
            events: self.feed.history().find(&wanted),
            attempts,
        }
    }

    /// Sessions and events have users in the spelling of the name service.
    async fn account_name(&self, user: &str) -> Option<String> {
        if user.is_empty() {
            return None;
        }
        Some(self.accounts.of_user(user).await.ok()??.name)
    }

    fn now(&self) -> Moment {
        Moment {
            instant: Instant::now(),
            unix: self.clock.since_epoch().as_secs(),
        }
    }
}

/// More sessions than a person has.
const MAX_TESTED: usize = 32;
/// Some for each server of a large farm.
const MAX_PROBLEMS: usize = 10_000;
