//! Removes the servers that have left the farm, or were revoked, from the view, as `x2gobrokerctl forget` would.
//!
//! The CA lists them, so this also works for a broker that was off when a server left.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use pki::Departure;
use proto::NodeId;
use runtime::LogLimit;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::view::feed::{FarmEvent, FeedHandle};

/// Looks for such servers after each `pause`, until `stop`. `identity` is the directory of this broker's certificate.
pub(crate) async fn forget(
    feed: FeedHandle,
    identity: PathBuf,
    pause: Duration,
    stop: CancellationToken,
) {
    let warnings = LogLimit::new(Duration::from_secs(3600));
    loop {
        let identity = identity.clone();
        match spawn_blocking(move || pki::departed_servers(&identity)).await {
            Ok(Ok(departed)) => apply(&feed, &departed),
            Ok(Err(error)) if warnings.record(()).is_some() => {
                let error = runtime::chain_text(&error);
                warn!(error, "the list of servers that have left can't be read");
            }
            _ => {}
        }
        if stop.run_until_cancelled(sleep(pause)).await.is_none() {
            return;
        }
    }
}

/// Returns the revoked servers, each with its last address.
pub(crate) fn revoked_among(
    departed: &BTreeMap<String, Departure>,
) -> BTreeMap<NodeId, Option<IpAddr>> {
    departed
        .iter()
        .filter_map(|(name, departure)| match departure {
            Departure::Revoked(address) => Some((NodeId::parse(name).ok()?, *address)),
            Departure::Left => None,
        })
        .collect()
}

fn apply(feed: &FeedHandle, departed: &BTreeMap<String, Departure>) {
    let revoked = revoked_among(departed);
    // First, while the view still has the names of these servers.
    if !feed.view().revoked().eq(revoked.keys()) {
        feed.report(FarmEvent::Revoked(revoked));
    }
    for server in feed.view().nodes() {
        let node = &server.node;
        if !server.reachability.is_live() && departed.contains_key(node.as_str()) {
            info!(%node, "a server has left the farm for good");
            feed.report(FarmEvent::Forget(node.clone()));
        }
    }
}
