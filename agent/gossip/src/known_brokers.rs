//! The brokers through which this member finds its farm: those in its configuration, those that the CA lists, and
//! those that it has seen.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pki::{ListedBroker, Role, listed_brokers, note_seen_brokers, seen_brokers};
use proto::NodeId;
use runtime::LogLimit;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::member::Members;

/// The brokers that a member calls although gossip does not list them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownBrokers {
    /// Those in the configuration and in the list of the CA, as `HOST:PORT`, where HOST is a DNS name or an IP
    /// address. All addresses of a name are contacted: several brokers can share it, and some may not be reachable.
    pub seeds: Vec<String>,
    /// Where brokers were seen. Many may be gone, so they are called only while no live broker is known.
    pub seen: BTreeSet<SocketAddr>,
}

/// Where the known brokers of a member come from.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    pub(crate) configured: Vec<String>,
    pub(crate) identity: PathBuf,
    pub(crate) state_directory: PathBuf,
    /// The name of this member, if it is a broker.
    pub(crate) own: Option<NodeId>,
}

/// Returns the seeds in the configuration of a member, and those that the CA lists for it. Blocks briefly.
pub fn all_seeds(configured: &[String], identity: &Path) -> Vec<String> {
    let listed = listed_brokers(identity);
    let listed = listed.iter().map(ListedBroker::seed);
    let others = listed.filter(|seed| !configured.contains(seed));
    configured.iter().cloned().chain(others).collect()
}

impl Sources {
    /// Blocks briefly.
    pub(crate) fn read(&self) -> KnownBrokers {
        KnownBrokers {
            seeds: all_seeds(&self.configured, &self.identity),
            seen: BTreeSet::from_iter(seen_brokers(&self.state_directory)),
        }
    }

    /// Stores the live brokers, and publishes what the files say, after each `pause` until `stop`.
    pub(crate) async fn follow(
        self,
        members: watch::Receiver<Arc<Members>>,
        known: watch::Sender<KnownBrokers>,
        pause: Duration,
        stop: CancellationToken,
    ) {
        let mut is_last = false;
        while !is_last {
            is_last = stop.run_until_cancelled(sleep(pause)).await.is_none();
            let live = self.other_brokers(&members.borrow());
            let sources = self.clone();
            let update = move || {
                sources.store(&live);
                sources.read()
            };
            if let Ok(current) = spawn_blocking(update).await {
                known.send_replace(current);
            }
        }
    }

    fn other_brokers(&self, members: &Members) -> Vec<SocketAddr> {
        let others = members
            .live(Role::Broker)
            .filter(|broker| Some(&broker.node) != self.own.as_ref());
        others.map(|broker| broker.address).collect()
    }

    fn store(&self, live: &[SocketAddr]) {
        static WARNINGS: LogLimit<()> = LogLimit::new(Duration::from_secs(3600));
        if let Err(error) = note_seen_brokers(&self.state_directory, live)
            && WARNINGS.record(()).is_some()
        {
            let error = runtime::chain_text(&error);
            tracing::warn!(error, "the brokers can't be saved for the next start");
        }
    }
}
