//! One comparison of notes with another broker.

use std::time::Duration;

use proto::NodeId;
use proto::PamFactor;
use proto::v1::peer_client::PeerClient;
use proto::v1::{CompareRequest, KnownServer};
use runtime::milliseconds;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::notes::{read_admitted, read_notes};
use crate::farm::network::Transport;
use crate::farm::view::FarmView;
use crate::farm::view::feed::{FarmEvent, FeedHandle};

/// The result of the last comparison with a broker. The greatest one stands for all brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerStatus {
    Silent,
    WithoutServers,
    /// Like [`Self::Serving`], in a farm that may have only legacy agents.
    ServingWithoutServers,
    WithServers,
    /// It has servers, accepts clients, and can check their passwords.
    Serving,
}

impl PeerStatus {
    pub(crate) fn serves_logins(self) -> bool {
        matches!(self, Self::Serving | Self::ServingWithoutServers)
    }
}

/// Adds to the view what a broker knows of the servers that this one does not hear, and whom it has placed since
/// the comparison that began at `last`. Also returns the broker's second factors.
pub(super) async fn compare(
    feed: &FeedHandle,
    replica: &NodeId,
    mut client: PeerClient<Transport>,
    last: Option<Instant>,
) -> (PeerStatus, Vec<PamFactor>) {
    let request = CompareRequest {
        servers: not_reached(&feed.view()),
        // The request may be under way until the deadline.
        admitted_within: last.map_or(u64::MAX, |last| milliseconds(last.elapsed() + TIMEOUT)),
    };
    let answer = match timeout(TIMEOUT, client.compare(request)).await {
        Ok(Ok(answer)) => answer.into_inner(),
        failed => {
            debug!(%replica, ?failed, "another broker does not answer");
            return (PeerStatus::Silent, Vec::new());
        }
    };
    for notes in answer.servers.into_iter().take(MAX_SERVERS) {
        if let Some(report) = read_notes(notes) {
            feed.send(FarmEvent::PeerReport(Box::new(report))).await;
        }
    }
    let view = feed.view();
    let admitted = answer.admitted.iter().filter_map(read_admitted);
    for admitted in admitted
        .filter(|admitted| !view.counts(admitted))
        .take(MAX_NEWS)
    {
        feed.send(FarmEvent::Expected(admitted)).await;
    }
    let status = match (answer.has_servers, answer.serves_logins) {
        (true, true) => PeerStatus::Serving,
        (true, false) => PeerStatus::WithServers,
        (false, true) => PeerStatus::ServingWithoutServers,
        (false, false) => PeerStatus::WithoutServers,
    };
    (status, answer.factors)
}

/// Returns the servers without a direct stream. If there are many, each call returns others.
fn not_reached(view: &FarmView) -> Vec<KnownServer> {
    let servers = view
        .nodes()
        .filter(|server| !server.reachability.is_direct());
    let mut servers: Vec<_> = servers.collect();
    fastrand::shuffle(&mut servers);
    let known = servers.iter().take(MAX_SERVERS).map(|server| KnownServer {
        node: server.node.to_string(),
        revision: Some(server.occupancy.revision().into()),
    });
    known.collect()
}

/// Enough for a handshake, and for repeating a lost packet.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Servers in one request.
pub(super) const MAX_SERVERS: usize = 1000;

/// Admissions in one answer that the view lacks. Each delays the reports of agents.
pub(super) const MAX_NEWS: usize = 500;
