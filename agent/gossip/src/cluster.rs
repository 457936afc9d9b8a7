//! Runs the gossip in all cells of this member, and shows the members of all of them together.

mod answered;
mod contacts;
mod duplicates;
mod relocation;
mod run;
pub(crate) mod seeds;
mod shared;
mod supervise;
mod tap;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::Labels;
use runtime::LogLimit;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cell::Cell;
use crate::{ClusterConfig, Filter, Members, Transport};
use answered::Answered;
use shared::Shared;

/// The cluster membership of this node. Gossips while [`Cluster::run`] runs.
#[must_use = "gossip starts with `run`"]
pub struct Cluster {
    /// The state of each cell that we are in, our own first.
    cells: Vec<Shared>,
    /// Notified after each change of the members of a cell.
    changed: Arc<Notify>,
    /// The members of all cells together.
    members: watch::Sender<Arc<Members>>,
    /// Changes the labels in our advert.
    pub(crate) labels: watch::Sender<Labels>,
}

impl Cluster {
    /// Prepares the membership, and returns a receiver for the current members. Sends nothing before
    /// [`Cluster::run`].
    pub fn build(
        config: ClusterConfig,
        transport: impl Transport,
    ) -> (Self, watch::Receiver<Arc<Members>>) {
        let config = Arc::new(config);
        let address = Arc::new(watch::Sender::new(config.advertise));
        let labels = watch::Sender::new(config.advert.labels.clone());
        let transport: Arc<dyn Transport> = Arc::new(transport);
        let replicas: Arc<watch::Sender<BTreeSet<_>>> = Arc::default();
        let changed: Arc<Notify> = Arc::default();
        let (members, receiver) = watch::channel(Arc::default());
        let cells = Cell::all(config.role(), config.node.as_str(), config.settings.cells)
            .into_iter()
            .map(|cell| Shared {
                config: Arc::clone(&config),
                address: Arc::clone(&address),
                labels: labels.subscribe(),
                answered: Answered::default(),
                transport: Arc::clone(&transport),
                filter: Arc::new(Filter::new(
                    cell,
                    config.identity.clone(),
                    config.clock.clone(),
                )),
                members: Arc::default(),
                all_members: receiver.clone(),
                changed: Arc::clone(&changed),
                replicas: Arc::clone(&replicas),
            })
            .collect();
        let cluster = Self {
            cells,
            changed,
            members,
            labels,
        };
        (cluster, receiver)
    }

    /// Gossips until `stop`. Restarts the gossip in a cell after each failure.
    pub async fn run(self, stop: CancellationToken) {
        let mut running = JoinSet::new();
        for cell in &self.cells {
            running.spawn(supervise::run(cell.clone(), stop.clone()));
        }
        // A panic in one cell ends all, and the caller notices that.
        let ended = async { while let Some(Ok(())) = running.join_next().await {} };
        tokio::select! {
            () = ended => {}
            () = self.show_members() => {}
        }
    }

    /// Shows the members of all cells together, and never returns. Warns long before a cell reaches its
    /// maximum.
    async fn show_members(&self) {
        let large_lists = LogLimit::new(LARGE_LIST_PERIOD);
        loop {
            self.changed.notified().await;
            let cells = self.cells.iter().map(|cell| cell.members.borrow().clone());
            let members = Members::of_cells(cells);
            let percent = members.list_percent;
            if percent >= LARGE_LIST_PERCENT && large_lists.record(()).is_some() {
                tracing::warn!(
                    percent,
                    "the farm approaches the limit of gossip, about {MAX_SERVERS} servers: the list of members \
                     of a cell has {percent} % of its maximum size"
                );
            }
            let pause = PAUSE_PER_MEMBER * u32::try_from(members.len()).unwrap_or(u32::MAX);
            self.members.send_replace(members);
            tokio::time::sleep(pause).await;
        }
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

/// Bounds the work of readers, who look at all members after each change. With 5,000 members, they
/// see two changes per second.
const PAUSE_PER_MEMBER: Duration = Duration::from_micros(100);

/// A warning is logged if the list of members has at least this part of its maximum size. The list may
/// double when all agents are updated at once: after a restart, it also has the previous run for five
/// minutes.
const LARGE_LIST_PERCENT: usize = 50;
const LARGE_LIST_PERIOD: Duration = Duration::from_secs(600);

/// The size limit of a farm. With about this many servers, the list of a cell's members fills a message.
pub const MAX_SERVERS: usize = 14_000;
