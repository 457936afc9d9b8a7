//! What all parts of the gossip in a cell know. Some of it is the same for all cells of this member.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use proto::Labels;
use tokio::sync::{Notify, watch};

use super::answered::Answered;
use crate::{ClusterConfig, Filter, Members, Transport};

/// State that all runs of the gossip in a cell share.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) config: Arc<ClusterConfig>,
    /// The address that this member advertises now. Its own cell selects it.
    pub(super) address: Arc<watch::Sender<SocketAddr>>,
    /// The labels that this member advertises now.
    pub(super) labels: watch::Receiver<Labels>,
    /// Outlasts a run, since a new one calls only some of the seeds.
    pub(super) answered: Answered,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) filter: Arc<Filter>,
    /// The members of this cell.
    pub(super) members: Arc<watch::Sender<Arc<Members>>>,
    /// The members of all cells together.
    pub(super) all_members: watch::Receiver<Arc<Members>>,
    /// Notified after each change of `members`, in any cell.
    pub(super) changed: Arc<Notify>,
    /// The addresses of the other live replicas, and at first also of the seeds. A replica learns them in
    /// its own cell, and uses them in the cells of agents.
    pub(super) replicas: Arc<watch::Sender<BTreeSet<SocketAddr>>>,
}

impl Shared {
    /// Returns whether this is a replica in a cell of agents.
    pub(super) fn is_guest(&self) -> bool {
        let us = &self.config;
        !self.filter.cell().is_own(us.role(), us.node.as_str())
    }
}
