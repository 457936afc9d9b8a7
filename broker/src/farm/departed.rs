//! Removes the servers that have left the farm, or were revoked, from the view, as `x2gobrokerctl forget` would.
//!
//! The CA lists them, so this also works for a broker that was off when a server left.

use std::path::PathBuf;
use std::time::Duration;

use proto::NodeId;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::view::feed::{FarmEvent, FeedHandle};

/// Looks for such servers after each `pause`, until `stop`. `identity` is the directory of this broker's certificate.
pub(crate) async fn forget(
    feed: FeedHandle,
    identity: PathBuf,
    pause: Duration,
    stop: CancellationToken,
) {
    while stop.run_until_cancelled(sleep(pause)).await.is_some() {
        let down = servers_that_are_down(&feed);
        if down.is_empty() {
            continue;
        }
        let identity = identity.clone();
        let departed = spawn_blocking(move || pki::departed_servers(&identity)).await;
        let departed = departed.unwrap_or_default();
        for node in down {
            if departed.contains(node.as_str()) {
                info!(%node, "a server has left the farm for good");
                feed.report(FarmEvent::Forget(node));
            }
        }
    }
}

fn servers_that_are_down(feed: &FeedHandle) -> Vec<NodeId> {
    let view = feed.view();
    let down = view.nodes().filter(|server| !server.reachability.is_live());
    down.map(|server| server.node.clone()).collect()
}
