//! Reads the rows of an SQLite session database, which does not enforce column types.

use std::collections::BTreeMap;

use proto::SessionId;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, ErrorCode, Row};

use super::error::DatabaseError;
use crate::inventory::reading::{MAX_OF_USER, MAX_ROWS, Reading, Skip, parse_row};

/// Reads all sessions. None if the table exceeds a limit.
pub(super) fn read_all(connection: &Connection) -> Result<Option<Reading>, DatabaseError> {
    check_table(connection)?;
    check_columns(connection)?;
    let count =
        format!("SELECT count(*) > {MAX_ROWS} FROM (SELECT 1 FROM sessions LIMIT {MAX_ROWS} + 1)");
    if connection.query_row(&count, [], |row| row.get(0))? {
        return Ok(None);
    }
    let mut reading = Reading::default();
    let mut statement = connection.prepare(&format!("{QUERY} ORDER BY session_id"))?;
    match add_rows(&mut reading, statement.query([])?) {
        Err(error) if is_too_long(&error) => return Ok(None),
        added => added?,
    }
    let mut n_of_users = BTreeMap::new();
    for session in &reading.sessions {
        *n_of_users.entry(&session.user).or_insert(0) += 1;
    }
    let is_within_limits = n_of_users.into_values().all(|n| n <= MAX_OF_USER);
    Ok(is_within_limits.then_some(reading))
}

/// Reads these sessions by their primary key, which takes the same time in a table of any size.
pub(super) fn read_only(
    connection: &Connection,
    ids: &[SessionId],
) -> Result<Reading, DatabaseError> {
    check_table(connection)?;
    check_columns(connection)?;
    let mut reading = Reading::default();
    reading.add(Err(Skip::TooMany));
    let mut statement = connection.prepare(&format!("{QUERY} AND session_id = ?1 LIMIT 1"))?;
    for id in ids {
        match add_rows(&mut reading, statement.query([id.as_str()])?) {
            Err(error) if is_too_long(&error) => {}
            added => added?,
        }
    }
    Ok(reading)
}

fn add_rows(reading: &mut Reading, mut rows: rusqlite::Rows<'_>) -> rusqlite::Result<()> {
    while let Some(row) = rows.next()? {
        reading.utc_offset = row.get(UTC_OFFSET).unwrap_or(0);
        reading.add(parse_row(|name| column(row, name)));
    }
    Ok(())
}

fn is_too_long(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::TooBig)
}

/// Checks that `sessions` is an ordinary table. Reading a view or virtual table could take
/// forever.
fn check_table(connection: &Connection) -> Result<(), DatabaseError> {
    let sql = "SELECT count(*) FROM sqlite_schema WHERE type = 'table' \
               AND name = 'sessions' AND rootpage > 0";
    let n_tables: i64 = connection.query_row(sql, [], |row| row.get(0))?;
    match n_tables {
        1 => Ok(()),
        _ => Err(DatabaseError::NoTable),
    }
}

/// Checks for missing columns, to report them more clearly than SQLite does.
fn check_columns(connection: &Connection) -> Result<(), DatabaseError> {
    let all = connection.prepare("SELECT * FROM sessions LIMIT 0")?;
    let found: Vec<&str> = all.column_names().collect();
    match REQUIRED.iter().find(|name| !found.contains(name)) {
        Some(missing) => Err(DatabaseError::NoColumn(missing)),
        None => Ok(()),
    }
}

/// Returns a value as text, for any type but REAL. Columns that older versions of x2goserver lack
/// are null.
fn column(row: &Row<'_>, name: &'static str) -> Result<Option<String>, Skip> {
    let invalid = Skip::Invalid(name);
    let text = match row.get_ref(name) {
        Err(_missing) => return Ok(None),
        // x2golistsessions prints -1 for an empty tekictrl_port or tekidata_port.
        Ok(ValueRef::Null | ValueRef::Text(b"")) if name.starts_with("teki") => "-1".to_owned(),
        Ok(ValueRef::Null) => return Ok(None),
        Ok(ValueRef::Integer(number)) => number.to_string(),
        Ok(ValueRef::Text(bytes) | ValueRef::Blob(bytes)) => {
            std::str::from_utf8(bytes).or(Err(invalid))?.to_owned()
        }
        Ok(ValueRef::Real(_)) => return Err(invalid),
    };
    Ok(Some(text))
}

/// Columns of all versions of x2goserver.
const REQUIRED: [&str; 10] = [
    "session_id",
    "display",
    "uname",
    "server",
    "client",
    "status",
    "cookie",
    "agent_pid",
    "gr_port",
    "sound_port",
];

/// Returns times in the format of x2golistsessions, or NULL if they are invalid.
const QUERY: &str = "SELECT \
    CAST(strftime('%s', 'now', 'localtime') AS INTEGER) \
        - CAST(strftime('%s', 'now') AS INTEGER), \
    strftime('%Y-%m-%dT%H:%M:%S', init_time) AS started_at, \
    strftime('%Y-%m-%dT%H:%M:%S', last_time) AS last_seen_at, \
    * FROM sessions WHERE (status IS NULL OR status NOT IN ('T', 'F'))";
const UTC_OFFSET: usize = 0;
