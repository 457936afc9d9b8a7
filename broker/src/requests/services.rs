//! The services that requests use.

use std::time::Duration;

use runtime::Clock;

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
    /// Recent logins that got no key.
    pub missing_keys: MissingKeys,
    /// Counts requests.
    pub requests: RequestMetrics,
    /// For the deadlines of drains.
    pub clock: Clock,
}
