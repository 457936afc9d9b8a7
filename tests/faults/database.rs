//! The session databases of all servers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use agent::inventory::Reading;
use proto::{SessionRecord, SessionState};
use tests::lab::HostName;

/// Clones share the rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Databases(Arc<Mutex<BTreeMap<HostName, Vec<SessionRecord>>>>);

impl Databases {
    /// Sets the sessions of a server. Those that it had before keep their state.
    pub(crate) fn write(&self, server: HostName, sessions: impl Iterator<Item = SessionRecord>) {
        let before = self.read(server).sessions;
        let row = |new: SessionRecord| {
            before
                .iter()
                .find(|old| old.id == new.id)
                .cloned()
                .unwrap_or(new)
        };
        self.0
            .lock()
            .unwrap()
            .insert(server, sessions.map(row).collect());
    }

    pub(crate) fn read(&self, server: HostName) -> Reading {
        let rows = self.0.lock().unwrap().get(&server).cloned();
        Reading {
            sessions: rows.unwrap_or_default(),
            ..Reading::default()
        }
    }

    pub(crate) fn set_state(&self, server: HostName, id: &str, state: SessionState) {
        for row in self.0.lock().unwrap().entry(server).or_default() {
            if row.id.as_str() == id {
                row.state = state;
            }
        }
    }
}
