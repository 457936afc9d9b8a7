//! What a replica knows of the whole farm.

use std::sync::Arc;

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
