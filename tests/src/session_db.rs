//! SQLite session databases, written in the same way as x2goserver.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use rusqlite::{Connection, params};

use crate::process::command;
use crate::session_process::SessionProcess;

/// A SQLite session database with x2goserver's schema, and the processes of its sessions. Each step
/// is one transaction in the default journal mode, as in x2goserver.
#[derive(Debug)]
pub struct SessionDatabase {
    connection: Connection,
    server: String,
    /// Processes by session ID.
    processes: RefCell<BTreeMap<String, SessionProcess>>,
}

impl SessionDatabase {
    /// Creates a database at `path` for the X2Go server `server`.
    pub fn create(path: &Path, server: &str) -> anyhow::Result<Self> {
        ensure!(!path.exists(), "{} already exists", path.display());
        let database = Self::open_any(path, server)?;
        database
            .connection
            .execute_batch(SCHEMA)
            .context("writing the schema")?;
        Ok(database)
    }

    /// Opens the existing database at `path` of the X2Go server `server`.
    pub fn open(path: &Path, server: &str) -> anyhow::Result<Self> {
        ensure!(
            path.exists(),
            "there is no session database {}",
            path.display()
        );
        Self::open_any(path, server)
    }

    /// Starts the process of a rootless terminal session, and writes its row. Returns the session ID.
    pub fn run(&self, user: &str, display: u16) -> anyhow::Result<String> {
        self.run_kind("RTERMINAL", user, display)
    }

    /// Like [`Self::run`], for a session of another kind. This is the part after `_st` in its ID.
    pub fn run_kind(&self, kind: &str, user: &str, display: u16) -> anyhow::Result<String> {
        self.run_with(command("bash"), kind, user, display)
    }

    /// Like [`Self::run_kind`], with a command that runs bash on the server.
    pub fn run_with(
        &self,
        bash: Command,
        kind: &str,
        user: &str,
        display: u16,
    ) -> anyhow::Result<String> {
        let id = format!("{user}-{display}-{}_st{kind}_dp24", unix_seconds());
        let process = SessionProcess::start_with(bash, &id, display.into())?;
        let cookie = format!("{:032x}", 0xc00c_1e00_u64 + u64::from(display));
        let port = 30_000 + 3 * display;
        let inserted = self.connection.execute(
            INSERT,
            params![
                id,
                display,
                user,
                self.server,
                cookie,
                process.pid(),
                port,
                port + 1,
                port + 2,
            ],
        );
        inserted.with_context(|| format!("writing session {id}"))?;
        self.processes.borrow_mut().insert(id.clone(), process);
        Ok(id)
    }

    /// Marks a session as suspended.
    pub fn suspend(&self, id: &str) -> anyhow::Result<()> {
        let suspend = "UPDATE sessions SET status = 'S', last_time = datetime('now', 'localtime') \
            WHERE session_id = ?1";
        self.change(id, suspend)
    }

    /// Deletes a session.
    pub fn delete(&self, id: &str) -> anyhow::Result<()> {
        self.processes.borrow_mut().remove(id);
        self.change(id, "DELETE FROM sessions WHERE session_id = ?1")
    }

    /// Runs arbitrary SQL, for example to write invalid rows or to hold a lock.
    pub fn execute(&self, sql: &str) -> anyhow::Result<()> {
        self.connection
            .execute_batch(sql)
            .with_context(|| sql.to_owned())
    }

    fn open_any(path: &Path, server: &str) -> anyhow::Result<Self> {
        let open = || {
            let connection = Connection::open(path)?;
            connection.busy_timeout(BUSY_TIMEOUT)?;
            Ok::<_, rusqlite::Error>(connection)
        };
        let connection = open().with_context(|| format!("opening {}", path.display()))?;
        Ok(Self {
            connection,
            server: server.to_owned(),
            processes: RefCell::default(),
        })
    }

    fn change(&self, id: &str, sql: &str) -> anyhow::Result<()> {
        let changed = self
            .connection
            .execute(sql, [id])
            .context("changing a session")?;
        ensure!(changed == 1, "there is no session {id}");
        Ok(())
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "x2goserver puts the wall time into the session ID"
)]
fn unix_seconds() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

const SCHEMA: &str = include_str!("../golden/x2goserver-sqlite.sql");
const INSERT: &str = "INSERT INTO sessions VALUES (?1, ?2, ?3, ?4, '10.77.0.20', 'R', \
    datetime('now', 'localtime'), datetime('now', 'localtime'), ?5, ?6, ?7, ?8, ?9, -1, -1)";
/// Long enough, since the program under test holds its locks only briefly.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
