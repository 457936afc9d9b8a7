//! The configuration of a member, and the timing of the gossip.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use pki::{IdentityWatch, Role};
use proto::{Advert, Generation, NodeId};
use runtime::Clock;
use tokio::sync::watch;

use crate::address::Wildcard;
use crate::cell::Cell;
use crate::known_brokers::KnownBrokers;

/// The identity of this member, and the addresses of others.
#[derive(Debug, Clone)]
pub struct ClusterConfig {
    /// Our host name.
    pub node: NodeId,
    /// The certificate of this node, for an agent or a broker. Its key signs our advert.
    pub identity: IdentityWatch,
    /// The clock for the certificates of other members.
    pub clock: Clock,
    /// Directory in which the last generation is stored.
    pub state_directory: PathBuf,
    /// A number that is higher than at the previous start.
    pub generation: Generation,
    /// The address of our gossip service, for the other members.
    pub advertise: SocketAddr,
    /// Set if that is only the first address, and the gossip is to follow the routes of this host.
    pub wildcard: Option<Wildcard>,
    /// The first contacts.
    pub brokers: watch::Receiver<KnownBrokers>,
    /// What the other members learn about us.
    pub advert: Advert,
    pub settings: Settings,
}

/// The timing of the gossip, and the number of cells.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// Number of cells into which agents are divided, the same for all members. 16 cells are enough for
    /// 7,000 servers, even if all of them restart at the same time.
    pub cells: u8,
    /// Length of a round.
    pub interval: Duration,
    /// A member counts as dead after a silence of this many mean heartbeat intervals.
    pub phi: f64,
}

impl Settings {
    /// For production: a dead host is detected in 5 to 10 s.
    pub fn lan() -> Self {
        Self {
            cells: CELLS,
            interval: Duration::from_secs(1),
            phi: 8.0,
        }
    }

    /// For demos and tests on one machine: five times faster. Causes too much load for production.
    pub fn local() -> Self {
        Self {
            cells: CELLS,
            interval: Duration::from_millis(200),
            phi: 10.0,
        }
    }

    /// Returns the number of the cell that an agent belongs to. Public for simulations.
    pub fn cell_of(&self, agent: &NodeId) -> u8 {
        Cell::own(Role::Agent, agent.as_str(), self.cells).number()
    }
}

impl ClusterConfig {
    /// Returns our role.
    pub(crate) fn role(&self) -> Role {
        self.identity.borrow().subject().role
    }
}

/// A change would divide a running farm.
const CELLS: u8 = 16;
