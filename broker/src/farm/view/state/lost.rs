//! Servers that went down. They stay in the view, so that operators see them and the sessions that
//! can't be reached.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use proto::{Counts, NodeId, Readiness};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{FarmState, NodeView};

impl FarmState {
    /// Returns whether the watch stream of a server is open or may be reopened soon. After a pause of
    /// this replica or of the network, gossip is silent for some seconds, and all streams break.
    pub(super) fn is_connected(&self, server: &NodeView, now: Instant) -> bool {
        if server.followed {
            return true;
        }
        if server.state.readiness == Readiness::Leaving {
            return false;
        }
        self.nodes
            .get(&server.node)
            .and_then(|record| record.stream_broke_at)
            .is_some_and(|at| now < at + RECONNECT_LIMIT)
    }

    /// Marks servers as down that gossip does not hear and whose streams stay closed. This replica goes on trying to
    /// open the streams, because gossip may be forged or silent.
    pub(super) fn mark_silent_as_down(&mut self, now: Instant) {
        let is_alive = |server: &NodeView| server.is_heard() || self.is_connected(server, now);
        let silent: Vec<NodeView> = self
            .view
            .nodes
            .iter()
            .filter(|server| server.live && !is_alive(server))
            .map(|server| NodeView::clone(server))
            .collect();
        for mut server in silent {
            self.log_loss(&server, now);
            server.live = false;
            self.replace(server, now);
        }
    }

    /// Logs that a server is down. If it has not announced this, an operator has to know about it.
    fn log_loss(&mut self, server: &NodeView, now: Instant) {
        let node = &server.node;
        if !self.record(node).claim_log_line(now) {
            return;
        }
        if server.state.readiness == Readiness::Leaving {
            info!(%node, "member left");
            self.history.server_changed(node, "stopped".to_owned());
            return;
        }
        let Counts {
            active: running,
            suspended,
            ..
        } = server.state.counts;
        warn!(%node, running, suspended, "member left without notice; its sessions can't be reached");
        let text = format!("down, with {running} running and {suspended} suspended sessions");
        self.history.server_changed(node, text);
    }

    /// Removes a server that is down, because an operator says that it is gone. It returns if its agent is started
    /// again.
    pub(in crate::farm::view) fn forget(&mut self, node: &NodeId) {
        let known = self.view.node(node).filter(|known| !known.live).cloned();
        if let Some(known) = known {
            self.remove(&[known]);
            Arc::make_mut(&mut self.view.forgotten).insert(node.clone());
            self.reindex();
        }
    }

    fn remove(&mut self, gone: &[Arc<NodeView>]) {
        if gone.is_empty() {
            return;
        }
        for server in gone {
            self.view
                .user_index
                .update(&server.node, &server.users, &HashMap::new());
            self.nodes.remove(&server.node);
        }
        let names = gone.iter().map(|server| &server.node).collect();
        self.view.nodes.remove(&names);
        self.names_changed = true;
    }

    /// Marks the servers that gossip no longer lists: all except `listed`. Gossip drops dead ones after some
    /// minutes. Removes those that have been down for [`SHOWN_FOR`].
    pub(super) fn mark_unlisted(&mut self, listed: &HashSet<NodeId>, now: Instant) {
        let unlisted: Vec<Arc<NodeView>> = self
            .view
            .nodes
            .iter()
            .filter(|server| !listed.contains(&server.node))
            .cloned()
            .collect();
        let is_gone = |server: &Arc<NodeView>| {
            let down_since = self.view.unchanged_since(server);
            !server.live && down_since.is_some_and(|since| now >= since + SHOWN_FOR)
        };
        let (gone, kept): (Vec<_>, Vec<_>) = unlisted.into_iter().partition(is_gone);
        self.remove(&gone);
        for server in kept.iter().filter(|server| server.listed) {
            let mut next = NodeView::clone(server);
            next.listed = false;
            self.replace(next, now);
        }
    }
}

/// The time to reopen a watch stream: three attempts on a busy network.
pub(in crate::farm::view) const RECONNECT_LIMIT: Duration = Duration::from_secs(2);

/// Operators see for a week that a server is down. After that, they have probably removed it on purpose.
const SHOWN_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
