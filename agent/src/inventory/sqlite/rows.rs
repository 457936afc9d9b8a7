//! Reads the rows of an SQLite session database, which does not enforce column types.

use proto::NodeId;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Row};

use super::error::DatabaseError;
use crate::inventory::reading::{MAX_OF_USER, MAX_ROWS, Reading, Skip, parse_row};

/// Reads the sessions of `node`.
pub(super) fn read(connection: &Connection, node: &NodeId) -> Result<Reading, DatabaseError> {
    check_table(connection)?;
    check_columns(connection)?;
    let mut statement = connection.prepare(QUERY)?;
    let mut rows = statement.query([])?;
    let mut reading = Reading::default();
    let mut n_rows = 0;
    while let Some(row) = rows.next()? {
        if row.get(NTH_OF_USER).unwrap_or(0) > MAX_OF_USER {
            reading.add(Err(Skip::TooMany));
            continue;
        }
        n_rows += 1;
        if n_rows > MAX_ROWS {
            reading.add(Err(Skip::TooMany));
            break;
        }
        reading.utc_offset = row.get(UTC_OFFSET).unwrap_or(0);
        reading.add(parse_row(node, |name| column(row, name)));
    }
    Ok(reading)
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
///
/// Finished sessions stay in the table for a long time, and a user can create any number of rows.
/// Neither may displace sessions of other users. So the query excludes finished sessions, and
/// returns at most [`MAX_OF_USER`] + 1 rows per user. Shadow sessions count apart, because anybody can
/// write one for another user.
const QUERY: &str = "SELECT \
    sessions.nth_of_user, \
    CAST(strftime('%s', 'now', 'localtime') AS INTEGER) \
        - CAST(strftime('%s', 'now') AS INTEGER), \
    strftime('%Y-%m-%dT%H:%M:%S', init_time) AS started_at, \
    strftime('%Y-%m-%dT%H:%M:%S', last_time) AS last_seen_at, \
    sessions.* FROM (SELECT *, \
            row_number() OVER (PARTITION BY uname, instr(session_id, 'XSHAD') > 0 \
                ORDER BY session_id) AS nth_of_user \
        FROM sessions WHERE status IS NULL OR status NOT IN ('T', 'F')) AS sessions \
    WHERE nth_of_user <= 201 ORDER BY sessions.session_id";
const NTH_OF_USER: usize = 0;
const UTC_OFFSET: usize = 1;
