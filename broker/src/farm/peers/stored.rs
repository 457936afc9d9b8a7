//! The last known sessions of servers, for the next start of this broker. It reads them like the notes of another broker.
//!
//! They matter only if an agent is down at that start, and no other broker knows more. So a running broker stores those of
//! servers whose agents are down, and one that stops stores all.

use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::v1::StoredSessions;
use proto::{Revision, Stored as _};
use runtime::files::{PRIVATE, read_up_to, write_file};
use runtime::{Clock, chain_text, milliseconds};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::notes::{notes_on, read_notes, write_snapshot};
use crate::farm::view::NodeView;
use crate::farm::view::feed::{FarmEvent, FeedHandle};

/// The file `sessions` in the state directory.
#[derive(Debug)]
pub(crate) struct SessionsFile {
    path: PathBuf,
    feed: FeedHandle,
    clock: Clock,
}

impl SessionsFile {
    pub(crate) fn new(state_directory: &Path, feed: FeedHandle, clock: Clock) -> Self {
        Self {
            path: state_directory.join("sessions"),
            feed,
            clock,
        }
    }

    /// Adds the stored sessions to the view, where it has no newer ones. Blocks briefly.
    pub(crate) async fn restore(&self) {
        if !self.path.exists() {
            return;
        }
        let bytes = read_up_to(&self.path, MAX_FILE_BYTES).ok();
        let Some(stored) = bytes.and_then(|bytes| StoredSessions::from_bytes(&bytes)) else {
            return warn!(path = %self.path.display(), "the sessions of the last run can't be read");
        };
        let age = self
            .clock
            .since_epoch()
            .saturating_sub(Duration::from_millis(stored.time));
        for mut report in stored.servers.into_iter().filter_map(read_notes) {
            report.is_reached = false;
            report.silent_for = report.silent_for.saturating_add(age);
            self.feed
                .send(FarmEvent::PeerReport(Box::new(report)))
                .await;
        }
        self.feed.flush().await;
    }

    /// Keeps the file current until `stop`.
    pub(crate) async fn keep(self, stop: CancellationToken) {
        let mut saved = None;
        while stop.run_until_cancelled(sleep(CHECK_EVERY)).await.is_some() {
            let view = self.feed.view();
            let silent = view
                .nodes()
                .filter(|server| !server.reachability.is_streaming());
            let silent = Vec::from_iter(silent.map(|server| &**server));
            let current = Vec::from_iter(
                silent
                    .iter()
                    .map(|server| (server.node.clone(), server.occupancy.revision())),
            );
            if saved.as_ref() != Some(&current) {
                self.store(&silent).await;
                saved = Some(current);
            }
        }
        let view = self.feed.view();
        self.store(&Vec::from_iter(view.nodes().map(|server| &**server)))
            .await;
    }

    async fn store(&self, servers: &[&NodeView]) {
        let known = servers
            .iter()
            .filter(|server| server.occupancy.revision() != Revision::default());
        let stored = StoredSessions {
            time: milliseconds(self.clock.since_epoch()),
            servers: known
                .map(|server| notes_on(server, Some(write_snapshot(server))))
                .collect(),
        };
        let path = self.path.clone();
        let writing =
            tokio::task::spawn_blocking(move || write_file(&path, stored.to_bytes(), PRIVATE));
        if let Ok(Err(error)) = writing.await {
            warn!(
                error = chain_text(&error),
                "the sessions can't be saved for the next start"
            );
        }
    }
}

/// Most checks write nothing.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Half a million sessions.
const MAX_FILE_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use proto::Stored as _;

    use super::StoredSessions;

    #[test]
    fn released_file_is_read_whole() {
        for released in [
            &include_bytes!("../../../../tests/data/released/d12844eb/broker-state/sessions")[..],
            include_bytes!("../../../../tests/data/released/5d7334f9/broker-state/sessions"),
            include_bytes!("../../../../tests/data/released/46f98cf0/broker-state/sessions"),
            include_bytes!("../../../../tests/data/released/1fef7a42/broker-state/sessions"),
        ] {
            assert_eq!(
                StoredSessions::from_bytes(released).unwrap().to_bytes(),
                released
            );
        }
    }
}
