//! The inventory: sessions, reservations, notices, load and drain of this server.
//!
//! [`Inventory`] is the only owner of this state. All parts of the agent share it, and each change is
//! published as a [`Snapshot`] before the call returns. The [`Poller`] reads the session database, and
//! the drain is saved in a file.

mod backend;
mod demand;
mod drain;
mod handle;
mod history;
mod logins;
mod notices;
mod poller;
mod postgres;
mod processes;
mod profiles;
mod reading;
mod shutdown;
mod source;
mod sqlite;
mod state;

use std::path::Path;
use std::sync::mpsc::sync_channel;

use proto::Generation;
use runtime::Clock;

pub use backend::{Backend, BackendError, PostgresServer, PostgresTls};
pub use demand::{LiveSession, Measurement};
pub(crate) use drain::FILE as DRAIN_FILE;
pub use handle::Inventory;
pub use poller::Poller;
pub(crate) use postgres::Connection;
pub use postgres::{ConnectError, PostgresAccess, PostgresDatabase, PostgresError};
pub use processes::ProcError;
pub(crate) use processes::has_process;
pub use reading::{Owner, Reading, Skip};
pub use sqlite::{DatabaseError, Locker, SessionDatabase};
pub use state::admission::{LoginStage, Purpose, Refusal, Request, Verdict};
pub use state::{Blame, Culprit, KnownKinds, Snapshot};

impl Inventory {
    /// Creates the inventory, and the poller of `database`. `max_sessions` includes suspended
    /// sessions. Reads the drain from the state directory. Blocks briefly.
    pub fn build(
        generation: Generation,
        database: SessionDatabase,
        state_directory: &Path,
        max_sessions: Option<u32>,
        clock: Clock,
    ) -> (Self, Poller) {
        let (polls, requests) = sync_channel(MAX_REQUESTS);
        let inventory = Self::new(generation, state_directory, max_sessions, clock, polls);
        let poller = Poller::new(inventory.clone(), database, requests);
        (inventory, poller)
    }
}

/// Maximum number of waiting requests for a poll. One poll serves all of them.
const MAX_REQUESTS: usize = 256;

#[cfg(test)]
mod tests;
