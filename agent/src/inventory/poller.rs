//! Polls the session database, and lets the kernel confirm its sessions.
//!
//! This runs in a separate thread, since reading files blocks. It polls every [`INTERVAL`],
//! and immediately when an admission requests it, which waits for the result.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc as thread_mpsc;
use std::time::{Duration, Instant};

use proto::{Username, reason_line};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::handle::{Inventory, PollRequest};
use super::logins::Host;
use super::postgres::PostgresAccess;
use super::processes::SessionProcesses;
use super::reading::{Reading, Skip};
use super::source::SessionSource;
use super::sqlite::SessionDatabase;

/// Polls the session database.
#[derive(Debug)]
pub struct Poller {
    inventory: Inventory,
    source: SessionSource,
    processes: SessionProcesses,
    /// Whether `processes` has the rows of the database. False after an error, until the database can be
    /// read again.
    has_rows: bool,
    requests: thread_mpsc::Receiver<PollRequest>,
    /// The last warning about skipped rows, and its time.
    warned: Option<(BTreeMap<Skip, u32>, Instant)>,
    last_error: Option<String>,
    /// When the files that concern logins are read again.
    next_host: Instant,
}

impl Poller {
    pub(super) fn new(
        inventory: Inventory,
        database: SessionDatabase,
        requests: thread_mpsc::Receiver<PollRequest>,
    ) -> Self {
        let owners = inventory.owners();
        Self {
            source: SessionSource::new(database, owners.keys().cloned().collect()),
            processes: SessionProcesses::new(owners),
            inventory,
            has_rows: false,
            requests,
            warned: None,
            last_error: None,
            next_host: tokio::time::Instant::now().into_std(),
        }
    }

    /// Accepts session processes of any user, for tests and demos without accounts.
    pub fn without_owner_check(mut self) -> Self {
        self.processes.ignore_owners();
        self
    }

    /// Reads the database that x2goserver's settings select. Without this, the SQLite database is
    /// always read.
    pub fn with_settings(mut self, settings: &Path, postgres: PostgresAccess) -> Self {
        self.source.settings = Some((settings.to_owned(), postgres));
        self
    }

    /// Runs until `stop`. Blocks, so it needs its own thread.
    pub fn run(mut self, stop: &CancellationToken) {
        let mut users = Vec::new();
        let mut callers = Vec::<oneshot::Sender<()>>::new();
        while !stop.is_cancelled() {
            self.poll(&users);
            for caller in callers {
                let _given_up = caller.send(());
            }
            (users, callers) = self.wait_for_requests();
        }
    }

    /// Returns all requests as soon as there is one, or none after [`INTERVAL`].
    fn wait_for_requests(&self) -> (Vec<Option<Username>>, Vec<oneshot::Sender<()>>) {
        let first = self.requests.recv_timeout(INTERVAL).ok();
        first.into_iter().chain(self.requests.try_iter()).unzip()
    }

    /// Polls once, and updates the inventory after a change. Logins of `users` wait for this, where None
    /// stands for all users.
    fn poll(&mut self, users: &[Option<Username>]) {
        let now = tokio::time::Instant::now().into_std();
        self.inventory.save_profiles();
        if now >= self.next_host {
            self.next_host = now + HOST_INTERVAL;
            self.inventory.set_host(&Host::read());
        }
        match self.read(now, users) {
            Ok(None) => {}
            Ok(Some(reading)) => {
                self.warn_of_skipped(&reading.skipped, now);
                if self.last_error.take().is_some() {
                    tracing::info!("session database can be read again");
                }
                self.inventory.apply_reading(reading);
            }
            Err(reason) if self.last_error.as_ref() == Some(&reason) => {}
            Err(reason) => {
                tracing::error!(error = reason, "session database can't be read");
                self.last_error = Some(reason.clone());
                self.inventory.set_read_error(reason);
            }
        }
    }

    /// Returns the confirmed sessions if they have changed, or why they are not known.
    fn read(
        &mut self,
        now: Instant,
        users: &[Option<Username>],
    ) -> Result<Option<Reading>, String> {
        let is_requested = !users.is_empty();
        match self.source.poll(now, is_requested) {
            Ok(None) => {}
            Ok(Some(reading)) => {
                self.processes.replace(reading);
                self.has_rows = true;
            }
            Err(error) => {
                self.has_rows = false;
                return Err(reason(&error));
            }
        }
        if !self.has_rows {
            return Ok(None);
        }
        self.processes
            .confirmed(now, users)
            .map_err(|error| reason(&error))
    }

    fn warn_of_skipped(&mut self, skipped: &BTreeMap<Skip, u32>, now: Instant) {
        let is_repeated = self.warned.as_ref().is_some_and(|(before, at)| {
            before == skipped || now.saturating_duration_since(*at) < WARN_INTERVAL
        });
        if skipped.is_empty() || is_repeated {
            return;
        }
        self.warned = Some((skipped.clone(), now));
        tracing::warn!(?skipped, "ignored rows of the session database");
    }
}

/// Formats an error as the reason for not being ready.
fn reason(error: &dyn std::error::Error) -> String {
    reason_line(&runtime::chain_text(error))
}

/// Changes must be visible within 250 ms, also under load. Logins do not wait for this, since they request a poll.
/// With cold caches, a poll takes 0.25 ms, which is much of an idle agent's CPU time.
const INTERVAL: Duration = Duration::from_millis(100);
/// Time between two looks at the files that concern logins.
const HOST_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between warnings, so that a user who keeps writing invalid rows can't fill
/// the disk with log lines.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
