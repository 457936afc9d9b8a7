//! Why the SQLite session database can't be read.

use std::{fmt, io};

use rusqlite::ErrorCode;

use crate::inventory::processes::ProcError;

/// Why the session database can't be read.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is not an SQLite database")]
    NotSqlite,
    #[error("it is truncated: {size} of {stated} bytes")]
    Truncated { size: u64, stated: u64 },
    #[error(transparent)]
    Processes(#[from] ProcError),
    /// A process holds a write lock for too long, which blocks x2goserver.
    #[error("it is locked by {0}")]
    Locked(Locker),
    #[error("it has an unfinished transaction; x2goserver's next command rolls it back")]
    Unfinished,
    /// There is no ordinary table with this name.
    #[error("it has no table sessions")]
    NoTable,
    #[error("its table sessions has no column {0}")]
    NoColumn(&'static str),
    #[error("SQLite can't read it")]
    Sqlite(#[source] rusqlite::Error),
}

/// A process that has locked the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locker {
    /// The process with this ID.
    Process(i32),
    /// The kernel does not tell which one.
    Unknown,
}

impl fmt::Display for Locker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Process(id) => write!(f, "process {id}"),
            Self::Unknown => f.write_str("another process"),
        }
    }
}

impl From<rusqlite::Error> for DatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy) => Self::Locked(Locker::Unknown),
            // Only a process that may write to the database can repair it.
            Some(ErrorCode::ReadOnly | ErrorCode::CannotOpen) => Self::Unfinished,
            _ => Self::Sqlite(error),
        }
    }
}
