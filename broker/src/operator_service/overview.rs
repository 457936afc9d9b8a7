//! What a replica knows of the whole farm.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures_util::future::join_all;
use gossip::Members;
use proto::operator::{EventsRequest, Replica, Server, Session, SessionsRequest, StatusRequest};
use proto::{NodeId, Problem};
use runtime::{Board, Clock};
use tokio::sync::watch;
use tokio::time::Instant;

use super::events::{Events, ReplicaClients, SeenEvents, events};
use super::problems::problems_in;
use super::report::{self, Moment, UnknownServer};
use crate::farm::view::feed::FeedHandle;

/// The sources of what operators see, for the metrics, the operator page, and `x2gobrokerctl`.
#[derive(Debug)]
pub struct Overview {
    /// The name of this replica.
    pub(crate) replica: NodeId,
    pub(crate) feed: FeedHandle,
    pub(crate) members: watch::Receiver<Arc<Members>>,
    /// What is wrong with this replica.
    pub(crate) board: Board,
    /// Clients of the other replicas.
    pub(crate) clients: ReplicaClients,
    pub(crate) clock: Clock,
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

    pub(crate) fn replicas(&self) -> Vec<Replica> {
        report::replicas(&self.members())
    }

    /// Returns the sessions that fulfil all conditions, also those of servers that are down.
    pub(crate) fn sessions(&self, wanted: &SessionsRequest) -> Result<Vec<Session>, UnknownServer> {
        report::sessions(&self.feed.view(), wanted)
    }

    /// Adds what the users of these sessions take on their servers, as far as the agents tell it.
    pub(crate) async fn add_load(&self, sessions: &mut [Session]) {
        let view = self.feed.view();
        let wanted = HashSet::<&str>::from_iter(sessions.iter().map(|session| &*session.node));
        let servers = view.nodes().filter(|server| {
            server.reachability.is_streaming() && wanted.contains(server.node.as_str())
        });
        let asked = servers.filter_map(|server| view.link(&server.node));
        let asked = asked.map(|agent| async move {
            // Agents of earlier versions don't know the call.
            let users = agent.measure_users().await.unwrap_or_default();
            (agent.node().to_string(), users)
        });
        let by_server = HashMap::<_, _>::from_iter(join_all(Vec::from_iter(asked)).await);
        for session in sessions {
            let mut users = by_server.get(&session.node).into_iter().flatten();
            if let Some(load) = users.find(|load| load.user == session.user) {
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
        all.add(own, self.feed.history().find(wanted));
        all.events.sort_by_key(|shown| shown.event.time);
        let n_older = all.events.len().saturating_sub(wanted.limit as usize);
        all.events.drain(..n_older);
        all
    }

    fn now(&self) -> Moment {
        Moment {
            instant: Instant::now(),
            unix: self.clock.since_epoch().as_secs(),
        }
    }
}

/// Some for each server of a large farm.
const MAX_PROBLEMS: usize = 10_000;
