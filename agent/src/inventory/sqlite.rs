//! Reader of x2goserver's SQLite session database.
//!
//! Each poll compares the [`Fingerprint`] of the database with that of the last reading. Only if it
//! has changed, the poll opens the database with SQLite, and reads the sessions in one transaction.
//! This usually takes about a millisecond. x2goserver can't commit meanwhile, but tries for two seconds.
//!
//! Every user can add rows under any name. If there are too many to read them all, the poll starts from the processes,
//! and reads only their rows. It does not always do that, because a busy server has thousands of processes.

mod error;
mod fingerprint;
mod rows;

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};

use super::processes::claimed_sessions;
use super::reading::Reading;
use fingerprint::{Fingerprint, Header};

pub use error::{DatabaseError, Locker};

/// Polls the session database of this server.
#[derive(Debug)]
pub struct SessionDatabase {
    path: PathBuf,
    /// The database as it was last read. None if the next poll must read it.
    seen: Option<Fingerprint>,
    /// Since when the database has been locked or unfinished, and its header at that time.
    blocked: Option<(Header, Instant)>,
}

impl SessionDatabase {
    /// Creates a reader of the database at `path`.
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            seen: None,
            blocked: None,
        }
    }

    /// Makes the next poll read the database even if it has not changed.
    pub fn forget(&mut self) {
        self.seen = None;
    }

    /// Returns the path of the database.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the database if it has changed. If it is locked at the moment, leaves that to the next poll.
    /// A write transaction that stays open is an error even if the database is readable: x2goserver
    /// can't start sessions during that time.
    pub fn poll(&mut self, now: Instant) -> Result<Option<Reading>, DatabaseError> {
        // Unless `seen` is set again below, the next poll reads the database in any case.
        let seen = self.seen.take();
        let blocked = self.blocked.take();
        let (fingerprint, writer) = Fingerprint::read(&self.path)?;
        let header = fingerprint.header;
        // With another header, a commit has succeeded meanwhile.
        let blocked_since = match blocked {
            Some((before, since)) if before == header => since,
            _ => now,
        };
        let is_blocked_too_long = now.saturating_duration_since(blocked_since) >= BLOCKED_AFTER;
        if let Some(writer) = writer {
            self.blocked = Some((header, blocked_since));
            if is_blocked_too_long {
                return Err(DatabaseError::Locked(writer));
            }
        }
        if seen.as_ref() == Some(&fingerprint) {
            self.seen = seen;
            return Ok(None);
        }
        match self.read(&fingerprint) {
            Err(error @ (DatabaseError::Locked(_) | DatabaseError::Unfinished)) => {
                self.blocked = Some((header, blocked_since));
                if is_blocked_too_long {
                    Err(error)
                } else {
                    Ok(None)
                }
            }
            result => {
                // Invalid content stays invalid until the file changes.
                self.seen = Some(fingerprint);
                result.map(Some)
            }
        }
    }

    fn read(&self, fingerprint: &Fingerprint) -> Result<Reading, DatabaseError> {
        if fingerprint.size() <= MAX_BYTES
            && let Some(reading) = self.in_transaction(fingerprint, rows::read_all)?
        {
            return Ok(reading);
        }
        // Outside of a transaction, since it can take longer than x2goserver waits for the lock.
        let ids = claimed_sessions()?;
        self.in_transaction(fingerprint, |database| rows::read_only(database, &ids))
    }

    fn in_transaction<T>(
        &self,
        fingerprint: &Fingerprint,
        read: impl FnOnce(&Connection) -> Result<T, DatabaseError>,
    ) -> Result<T, DatabaseError> {
        let size = fingerprint.size();
        let stated = fingerprint.stated_size();
        // SQLite would create a missing log, which x2goserver could not write to. A database that is declared
        // immutable needs none.
        let is_immutable = fingerprint.lacks_log();
        let mut connection = self.open(is_immutable)?;
        let transaction = connection.transaction()?;
        let reading = read(&transaction);
        if is_immutable {
            // It was read without a lock, so x2goserver may have written to it meanwhile.
            let is_unchanged =
                Fingerprint::read(&self.path).is_ok_and(|(after, _)| after == *fingerprint);
            if !is_unchanged {
                return Err(DatabaseError::Locked(Locker::Unknown));
            }
        }
        match reading {
            Err(DatabaseError::Sqlite(_)) if size < stated => {
                Err(DatabaseError::Truncated { size, stated })
            }
            reading => reading,
        }
    }

    fn open(&self, is_immutable: bool) -> Result<Connection, DatabaseError> {
        // Escapes each byte, since the path is part of a URI.
        let path: String = self
            .path
            .as_os_str()
            .as_bytes()
            .iter()
            .map(|byte| format!("%{byte:02x}"))
            .collect();
        let uri = format!("file:{path}?immutable={}", u8::from(is_immutable));
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY
            | OpenFlags::SQLITE_OPEN_NO_MUTEX
            | OpenFlags::SQLITE_OPEN_URI;
        let mut connection = Connection::open_with_flags(uri, flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES)?;
        // `true` interrupts the query.
        connection.progress_handler(MAX_STEPS, Some(|| true))?;
        Ok(connection)
    }
}

/// A larger database is not read whole. 10 000 sessions take about 5 MB.
const MAX_BYTES: u64 = 64 << 20;
/// Far more than a valid row, or the definition of a table.
const MAX_VALUE_BYTES: i32 = 64 << 10;
/// How long a poll waits for a lock. A login waits 200 ms for a poll.
const BUSY_TIMEOUT: Duration = Duration::from_millis(50);
/// About a thousand times as long as x2goserver's transactions.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);
/// Limits the steps of SQLite for a query, so that it ends before x2goserver gives up. 10 000 sessions
/// need far fewer.
const MAX_STEPS: i32 = 20_000_000;

#[cfg(test)]
mod tests;
