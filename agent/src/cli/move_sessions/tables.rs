//! The rows of one server in PostgreSQL, and how they are written to SQLite.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rusqlite::{OpenFlags, TransactionBehavior, params_from_iter};
use tokio_postgres::Transaction;

/// A row, with all values as text.
type Row = Vec<Option<String>>;

/// All rows of one server.
#[derive(Debug)]
pub(super) struct Tables {
    sessions: Vec<Row>,
    ports: Vec<Row>,
    mounts: Vec<Row>,
}

impl Tables {
    pub(super) async fn read(from: &Transaction<'_>, hostname: &str) -> anyhow::Result<Self> {
        Ok(Self {
            sessions: rows(from, hostname, SESSIONS).await?,
            ports: rows(from, hostname, PORTS).await?,
            mounts: rows(from, hostname, MOUNTS).await?,
        })
    }

    /// Deletes the rows in PostgreSQL.
    pub(super) async fn delete(from: &Transaction<'_>, hostname: &str) -> anyhow::Result<()> {
        for statement in DELETE {
            from.execute(statement, &[&hostname])
                .await
                .context("can't delete the sessions in PostgreSQL")?;
        }
        let left = rows(from, hostname, SESSIONS).await?;
        ensure!(left.is_empty(), "PostgreSQL does not delete the sessions");
        Ok(())
    }

    /// Writes the rows to SQLite. `replaces_all` deletes the rows there, which are from a time before
    /// the server used PostgreSQL. Otherwise rows there are kept, except those of ended sessions whose
    /// display belongs to a running one: `proc` has the processes.
    pub(super) fn write(
        &self,
        database: &Path,
        replaces_all: bool,
        proc: &Path,
    ) -> rusqlite::Result<()> {
        // Does not create the file, whose owner and mode matter.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
        let mut sqlite = rusqlite::Connection::open_with_flags(database, flags)?;
        sqlite.busy_timeout(BUSY_TIMEOUT)?;
        let transaction = sqlite.transaction_with_behavior(TransactionBehavior::Immediate)?;
        if replaces_all {
            transaction.execute_batch(CLEAR)?;
        }
        // SQLite has at most one row for each display, so those of ended sessions make room.
        for (id, display) in self.sessions.iter().filter_map(|row| running(proc, row)) {
            if !is_display_in_use(&transaction, proc, display, id)? {
                for statement in FREE_DISPLAY {
                    transaction.execute(statement, [display, id])?;
                }
            }
        }
        let tables = [
            (INSERT_SESSION, &self.sessions),
            (INSERT_PORT, &self.ports),
            (INSERT_MOUNT, &self.mounts),
        ];
        for (insert, rows) in tables {
            let mut insert = transaction.prepare(insert)?;
            for row in rows {
                insert.execute(params_from_iter(row))?;
            }
        }
        transaction.commit()
    }

    /// Returns the ID and state of each session.
    pub(super) fn sessions(&self) -> Vec<String> {
        let value = |row, column| text(row, column).unwrap_or_default();
        self.sessions
            .iter()
            .map(|row| format!("{} {}", value(row, SESSION_ID), value(row, STATUS)))
            .collect()
    }
}

/// Returns the text in a column of a row, unless it is null.
fn text(row: &[Option<String>], column: usize) -> Option<&str> {
    row.get(column)?.as_deref()
}

/// Returns the ID and display of a session if its process runs.
fn running<'a>(proc: &Path, session: &'a [Option<String>]) -> Option<(&'a str, &'a str)> {
    let id = text(session, SESSION_ID)?;
    let display = text(session, DISPLAY)?;
    if is_running(proc, id, text(session, AGENT_PID)?) {
        Some((id, display))
    } else {
        None
    }
}

/// Returns whether a session in SQLite other than `id` runs on this display.
fn is_display_in_use(
    sqlite: &rusqlite::Connection,
    proc: &Path,
    display: &str,
    id: &str,
) -> rusqlite::Result<bool> {
    let mut others = sqlite.prepare(OTHERS_ON_DISPLAY)?;
    for other in others.query_map([display, id], |row| Ok((row.get(0)?, row.get(1)?)))? {
        let (other_id, pid): (String, String) = other?;
        if is_running(proc, &other_id, &pid) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether the process `pid` is that of the session `id`. x2goserver passes its name in the
/// command line.
fn is_running(proc: &Path, id: &str, pid: &str) -> bool {
    let command_line = fs::read(proc.join(pid).join("cmdline")).unwrap_or_default();
    let name = format!("X2GO-{id}");
    command_line
        .split(|byte| *byte == 0)
        .any(|argument| argument == name.as_bytes())
}

async fn rows(from: &Transaction<'_>, hostname: &str, query: &str) -> anyhow::Result<Vec<Row>> {
    let query = format!("{OWN} {query}");
    let found = from
        .query(query.as_str(), &[&hostname])
        .await
        .context("can't read the sessions in PostgreSQL")?;
    let mut rows = Vec::new();
    for row in found {
        let columns: Result<Row, _> = (0..row.len()).map(|idx| row.try_get(idx)).collect();
        rows.push(columns?);
    }
    Ok(rows)
}

/// The sessions of this server, as x2goserver writes them.
///
/// A database user can insert rows with any content, also for other users. PostgreSQL shows each
/// user only their own rows, but SQLite does not store who has written a row, so forged ones are
/// not moved. The user who shares a desktop writes the session of the one who watches it.
///
/// x2goserver stores `EXAMPLE\ann` in PostgreSQL, but `EXAMPLEann` in session IDs and in SQLite.
const OWN: &str = "WITH own AS (SELECT * FROM public.sessions, \
        regexp_replace(uname, '[^A-Za-z0-9._@-]', '', 'g') AS stored_name WHERE server = $1 \
        AND octet_length(session_id) <= 500 AND octet_length(uname) <= 100 \
        AND session_id ~ '^[A-Za-z0-9._@-]+$' \
        AND (creator_id = 'x2gouser_' || uname \
            OR left(session_id, length(stored_name)) = stored_name \
                AND substr(session_id, length(stored_name) + 1) ~ '^-[0-9]+-[0-9]+_stS'))";

/// PostgreSQL has the local times of its own host, so they are converted to UTC and back. Users can
/// write infinite times, which can't be converted. `to_jsonb` returns null for columns that older
/// versions of x2goserver lack.
const SESSIONS: &str = "SELECT session_id::text, status::text, display::text, stored_name, \
        server::text, host(client), \
        extract(epoch FROM date_trunc('second', \
            least(greatest(init_time, 'epoch'), localtimestamp)::timestamptz))::int8::text, \
        extract(epoch FROM date_trunc('second', \
            least(greatest(last_time, 'epoch'), localtimestamp)::timestamptz))::int8::text, \
        cookie::text, agent_pid::text, gr_port::text, sound_port::text, fs_port::text, \
        coalesce(to_jsonb(own) ->> 'tekictrl_port', '-1'), \
        coalesce(to_jsonb(own) ->> 'tekidata_port', '-1') \
    FROM own ORDER BY session_id";
/// Columns of `SESSIONS`.
const SESSION_ID: usize = 0;
const STATUS: usize = 1;
const DISPLAY: usize = 2;
const AGENT_PID: usize = 9;
const INSERT_SESSION: &str = "INSERT OR IGNORE INTO sessions (session_id, status, display, uname, \
        server, client, init_time, last_time, cookie, agent_pid, gr_port, sound_port, fs_port, \
        tekictrl_port, tekidata_port) \
    VALUES (?1, ?2, ?3, ?4, ?5, ?6, datetime(CAST(?7 AS INTEGER), 'unixepoch', 'localtime'), \
        datetime(CAST(?8 AS INTEGER), 'unixepoch', 'localtime'), \
        ?9, ?10, ?11, ?12, ?13, ?14, ?15)";

const PORTS: &str = "SELECT own.server::text, session_id::text, port::text \
    FROM public.used_ports JOIN own USING (session_id, creator_id)";
const INSERT_PORT: &str = "INSERT OR IGNORE INTO used_ports (server, session_id, port) \
    VALUES (?1, ?2, ?3)";

const MOUNTS: &str = "SELECT session_id::text, path::text, host(mounts.client) \
    FROM public.mounts JOIN own USING (session_id, creator_id)";
const INSERT_MOUNT: &str = "INSERT OR IGNORE INTO mounts (session_id, path, client) \
    VALUES (?1, ?2, ?3)";

/// In this order, since mounts refer to sessions.
const DELETE: [&str; 3] = [
    "DELETE FROM public.mounts \
        WHERE session_id IN (SELECT session_id FROM public.sessions WHERE server = $1)",
    "DELETE FROM public.used_ports WHERE server = $1",
    "DELETE FROM public.sessions WHERE server = $1",
];
const CLEAR: &str = "DELETE FROM mounts; DELETE FROM used_ports; DELETE FROM sessions;";

const OTHERS_ON_DISPLAY: &str = "SELECT session_id, coalesce(CAST(agent_pid AS TEXT), '') \
    FROM sessions WHERE display = ?1 AND session_id <> ?2";
/// Deletes the other session on a display.
const FREE_DISPLAY: [&str; 3] = [
    "DELETE FROM mounts WHERE session_id IN \
        (SELECT session_id FROM sessions WHERE display = ?1 AND session_id <> ?2)",
    "DELETE FROM used_ports WHERE session_id IN \
        (SELECT session_id FROM sessions WHERE display = ?1 AND session_id <> ?2)",
    "DELETE FROM sessions WHERE display = ?1 AND session_id <> ?2",
];

/// x2goserver locks its database for milliseconds.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
