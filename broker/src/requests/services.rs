//! The services that requests use.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::{NodeId, Username};
use runtime::{Clock, locked};

use crate::autologin::{KeyPairs, MissingKeys};
use crate::farm::peers::Peers;
use crate::farm::view::feed::FeedHandle;
use crate::legacy_agents::LegacyAgents;
use crate::placement::PlacementKey;
use crate::telemetry::metrics::RequestMetrics;

/// Cheap to clone; clones share all services.
#[derive(Clone, Debug)]
pub struct FarmServices {
    /// The farm view, and the receiver of new information about servers.
    pub feed: FeedHandle,
    /// The other replicas.
    pub peers: Peers,
    /// Determines the candidate servers of each user; the same on all replicas.
    pub key: PlacementKey,
    /// Time after which all agents of the farm have appeared in the view.
    pub warm_up: Duration,
    /// Client for legacy agents, which are outside the mesh.
    pub legacy_agents: LegacyAgents,
    /// RSA key pairs for clients that send no public key.
    pub keys: KeyPairs,
    pub searches: Searches,
    /// Recent logins that got no key.
    pub missing_keys: MissingKeys,
    /// Counts requests.
    pub requests: RequestMetrics,
    /// For the deadlines of drains.
    pub clock: Clock,
}

/// For each user, the server after which the next search for a desktop to view begins. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Searches(Arc<Mutex<HashMap<Username, NodeId>>>);

impl Searches {
    pub(super) fn position(&self, user: &Username) -> Option<NodeId> {
        locked(&self.0).get(user).cloned()
    }

    pub(super) fn advance(&self, user: &Username, node: &NodeId) {
        let mut positions = locked(&self.0);
        if positions.len() >= MAX_SEARCHES {
            positions.clear();
        }
        positions.insert(user.clone(), node.clone());
    }
}

/// Far more users than view desktops. A forgotten search only begins at the first server again.
const MAX_SEARCHES: usize = 10_000;
