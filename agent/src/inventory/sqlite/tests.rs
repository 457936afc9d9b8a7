use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::unistd::{Uid, setfsuid};
use proto::SessionState;
use rusqlite::{Connection, params};
use tempfile::TempDir;

use super::{DatabaseError, SessionDatabase};
use crate::inventory::reading::{Reading, Skip, age};

// From x2goserver 4.1.0.3, reduced to the relevant table.
const SCHEMA: &str = "CREATE TABLE sessions(
    session_id varchar(500) primary key, display integer not null,
    uname varchar(100) not null, server varchar(100) not null, client inet,
    status char(1) not null default 'R',
    init_time timestamp not null default CURRENT_TIMESTAMP,
    last_time timestamp not null default CURRENT_TIMESTAMP,
    cookie char(33), agent_pid int, gr_port int, sound_port int, fs_port int,
    tekictrl_port int, tekidata_port int, unique(display));";

struct Fixture {
    _folder: TempDir,
    path: PathBuf,
    database: SessionDatabase,
    start: Instant,
}

impl Fixture {
    fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x2go sessions?#%41");
        let database = SessionDatabase::new(path.clone());
        let start = tokio::time::Instant::now().into_std();
        Self {
            _folder: folder,
            path,
            database,
            start,
        }
    }

    fn with_schema() -> Self {
        let fixture = Self::empty();
        fixture.writer().execute_batch(SCHEMA).unwrap();
        fixture
    }

    fn writer(&self) -> Connection {
        Connection::open(&self.path).unwrap()
    }

    /// Inserts a complete row, then applies the SQL assignments in `change`.
    fn row(&self, id: &str, display: u32, change: &str) {
        let writer = self.writer();
        writer
            .execute(
                "INSERT INTO sessions VALUES (?1, ?2, 'alice', 's1', '10.77.0.20', 'S', \
                 '2026-11-22 04:58:23', '2026-11-22 04:58:39', \
                 '7f6f58b8d2090b344f5dfddadaf20900', 2245, 49024, 49025, 49026, -1, -1)",
                params![id, display],
            )
            .unwrap();
        if !change.is_empty() {
            let sql = format!("UPDATE sessions SET {change} WHERE session_id = ?1");
            writer.execute(&sql, [id]).unwrap();
        }
    }

    fn poll_after(&mut self, since_start: Duration) -> Result<Option<Reading>, DatabaseError> {
        self.database.poll(self.start + since_start)
    }

    #[track_caller]
    fn reading(&mut self) -> Reading {
        self.poll_after(Duration::ZERO).unwrap().unwrap()
    }

    #[track_caller]
    fn error(&mut self) -> DatabaseError {
        self.poll_after(Duration::ZERO).unwrap_err()
    }

    #[track_caller]
    fn is_unchanged(&mut self) {
        assert_eq!(self.poll_after(Duration::ZERO).unwrap(), None);
    }
}

fn ids(reading: &Reading) -> Vec<&str> {
    let sessions = reading.sessions.iter();
    sessions.map(|record| record.id.as_str()).collect()
}

#[test]
fn record_equals_the_line_of_x2golistsessions() {
    let mut fixture = Fixture::with_schema();
    fixture.row("alice-50-1795323502_stRTERMINAL_dp24", 50, "");
    let mut record = fixture.reading().sessions.remove(0);
    // 2026-11-22T04:58:57 in local seconds: x2golistsessions subtracts local times.
    record.age_seconds = age(&record.started_at, 1_795_323_537).unwrap();
    // Recorded from x2golistsessions of x2goserver 4.1.0.3.
    let expected = "2245|alice-50-1795323502_stRTERMINAL_dp24|50|s1|S|2026-11-22T04:58:23|\
        7f6f58b8d2090b344f5dfddadaf20900|10.77.0.20|49024|49025|2026-11-22T04:58:39|alice|34|\
        49026|-1|-1";
    assert_eq!(record.line_for("s1").to_string(), expected);
    assert_eq!(age(&record.started_at, 0), Some(0));
    assert_eq!(age("garbage", 0), None);
}

#[test]
fn each_change_is_read_exactly_once() {
    let mut fixture = Fixture::with_schema();
    assert_eq!(fixture.reading().sessions, []);
    fixture.is_unchanged();
    fixture.row("a-50-1", 50, "");
    assert_eq!(ids(&fixture.reading()), ["a-50-1"]);
    fixture.is_unchanged();
    // An update may keep the file's size and time stamp, but always changes the change counter.
    for n in 0..20 {
        let status = if n % 2 == 0 { "R" } else { "S" };
        fixture
            .writer()
            .execute("UPDATE sessions SET status = ?1", [status])
            .unwrap();
        fixture.reading();
        fixture.is_unchanged();
    }
}

#[test]
fn invalid_rows_are_skipped_and_other_column_types_accepted() {
    let mut fixture = Fixture::with_schema();
    // Columns: SQL change, whether the session is found.
    let rows = [
        ("", true),
        ("agent_pid = '2245', gr_port = ' 49024 '", true),
        (
            "agent_pid = NULL, cookie = NULL, gr_port = NULL, sound_port = NULL, client = NULL",
            false,
        ),
        (
            "agent_pid = '', cookie = '', gr_port = '', sound_port = '', client = ''",
            false,
        ),
        ("cookie = NULL", false),
        ("client = NULL", true),
        (
            "fs_port = NULL, tekictrl_port = NULL, tekidata_port = ''",
            true,
        ),
        ("status = 'R'", true),
        ("status = 'T'", false),
        ("status = 'F'", false),
        ("status = 'X'", false),
        ("status = ''", false),
        ("server = 'former-name'", true),
        ("server = 'a|b'", false),
        ("uname = '../root'", false),
        ("uname = x'ff00'", false),
        ("uname = CAST('alice' AS BLOB)", true),
        ("gr_port = 'x'", false),
        ("gr_port = 4.5", false),
        ("gr_port = -1", false),
        ("agent_pid = 99999999999", false),
        ("client = 'a|b'", false),
        ("client = 'a' || char(10) || 'SERVER:evil:22'", false),
        ("cookie = printf('%.1000c', 'x')", false),
        ("session_id = 'xpra:50:1001'", false),
        ("init_time = 'garbage'", true),
        ("init_time = '2026-11-22T04:58:23.25', last_time = 0", true),
    ];
    for (n, (change, there)) in rows.iter().enumerate() {
        let n = u32::try_from(n).unwrap();
        fixture.row(&format!("alice-{n:02}"), n, change);
        let reading = fixture.reading();
        let id = format!("alice-{n:02}");
        let mut sessions = reading.sessions.iter();
        let record = sessions.find(|record| record.id.as_str() == id);
        assert_eq!(record.is_some(), *there, "{change}");
        let Some(record) = record else { continue };
        let state = if change.contains("'R'") {
            SessionState::Running
        } else {
            SessionState::Suspended
        };
        assert_eq!(record.state, state, "{change}");
    }
    let expected = BTreeMap::from([
        (Skip::Invalid("server"), 1),
        (Skip::UnknownState, 1),
        (Skip::Invalid("agent_pid"), 1),
        (Skip::Invalid("client"), 2),
        (Skip::Invalid("cookie"), 1),
        (Skip::Invalid("gr_port"), 3),
        (Skip::Invalid("session_id"), 1),
        (Skip::Invalid("status"), 1),
        (Skip::Invalid("uname"), 2),
    ]);
    fixture.row("alice-last", 1000, "");
    assert_eq!(fixture.reading().skipped, expected);
}

#[test]
fn older_databases_without_some_port_columns_are_read() {
    let mut fixture = Fixture::with_schema();
    fixture.row("alice-50-1", 50, "");
    let drop_columns = "ALTER TABLE sessions DROP COLUMN tekictrl_port;
        ALTER TABLE sessions DROP COLUMN tekidata_port; ALTER TABLE sessions DROP COLUMN fs_port;";
    fixture.writer().execute_batch(drop_columns).unwrap();
    let record = fixture.reading().sessions.remove(0);
    assert_eq!(
        (record.sshfs_port, record.tekictrl_and_tekidata_ports),
        (None, None)
    );
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the process ends when its input is closed"
)]
fn no_forged_rows_hide_a_session_that_has_a_process() {
    let id = "victim-50-1";
    let mut process = std::process::Command::new("sh")
        .args(["-c", "echo; read line", &format!("X2GO-{id}")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    process.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    for (n_rows, user, client) in [
        (10_001, "'user' || i", "''"),
        (201, "'victim'", "''"),
        (1, "'bob'", "zeroblob(100000)"),
        (70, "'bob'", "zeroblob(1000000)"),
    ] {
        let mut fixture = Fixture::with_schema();
        let fill = format!(
            "INSERT INTO sessions (session_id, display, uname, client, server, cookie, agent_pid, gr_port, sound_port) \
             WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {n_rows}) \
             SELECT 'forged-' || i, 100 + i, {user}, {client}, 's1', 'c0', 1, 2, 3 FROM n"
        );
        fixture.writer().execute(&fill, []).unwrap();
        fixture.row(id, 50, "uname = 'victim'");
        let reading = fixture.reading();
        assert_eq!(ids(&reading), [id], "{n_rows} rows");
        assert!(reading.skipped.contains_key(&Skip::TooMany));
    }
    process.wait().unwrap();
}

#[test]
fn shadow_rows_that_others_write_do_not_hide_a_session() {
    let mut fixture = Fixture::with_schema();
    let fill = "INSERT INTO sessions (session_id, display, uname, server) \
        WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 400) \
        SELECT 'alice-' || i || '-1000000000_stS1XSHADbobXSHADPP0_dp24', i, 'alice', 's1' FROM n";
    fixture.writer().execute(fill, []).unwrap();
    fixture.row("alice-50-1", 50, "uname = 'alice'");
    assert!(ids(&fixture.reading()).contains(&"alice-50-1"));
}

#[test]
fn unusable_files_are_reported_until_replaced() {
    let mut fixture = Fixture::with_schema();
    fixture.row("alice-50-1", 50, "");
    let good = fs::read(&fixture.path).unwrap();
    assert_eq!(ids(&fixture.reading()), ["alice-50-1"]);

    let cut = good[..good.len() / 2].to_vec();
    let mut scribbled = good.clone();
    // The schema table starts at byte 100.
    scribbled[100..400].fill(0xa5);
    let noise: Vec<u8> = (0..8192u32)
        .map(|i| i.wrapping_mul(2_654_435_761).to_be_bytes()[0])
        .collect();
    let rows: [(&str, Option<&[u8]>, &str); 7] = [
        ("missing", None, "No such file"),
        ("empty", Some(b""), "is not an SQLite database"),
        ("noise", Some(&noise), "is not an SQLite database"),
        ("text", Some(b"[sessions]\n"), "is not an SQLite database"),
        ("header only", Some(&good[..100]), "is truncated: 100 of"),
        ("cut", Some(&cut), "is truncated"),
        ("scribbled", Some(&scribbled), "SQLite can't read it"),
    ];
    for (name, content, expected) in rows {
        match content {
            Some(bytes) => fs::write(&fixture.path, bytes).unwrap(),
            None => fs::remove_file(&fixture.path).unwrap(),
        }
        let error = fixture.error().to_string();
        assert!(
            error.contains(expected) && !error.contains('\n'),
            "{name}: {error}"
        );
        fs::write(&fixture.path, &good).unwrap();
        assert_eq!(ids(&fixture.reading()), ["alice-50-1"], "{name}");
        fixture.is_unchanged();
    }
}

#[test]
fn database_with_another_schema_is_rejected() {
    let rows = [
        ("CREATE TABLE t(x)", "it has no table sessions"),
        (
            "CREATE TABLE sessions(session_id, status, init_time, last_time)",
            "no column display",
        ),
        ("CREATE TABLE sessions(session_id)", "no column display"),
        (
            "CREATE TABLE sessions(session_id, display, uname, server, client, status, cookie, \
             agent_pid, gr_port, sound_port)",
            "SQLite can't read it",
        ),
        (
            "CREATE VIEW sessions AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) \
             SELECT i FROM n",
            "it has no table sessions",
        ),
    ];
    for (sql, expected) in rows {
        let mut fixture = Fixture::empty();
        fixture.writer().execute_batch(sql).unwrap();
        let error = fixture.error().to_string();
        assert!(error.contains(expected), "{sql}: {error}");
        // The same content is not read again.
        fixture.is_unchanged();
    }
}

#[test]
fn directory_or_pipe_is_rejected_without_blocking() {
    let mut fixture = Fixture::empty();
    fs::create_dir(&fixture.path).unwrap();
    assert!(matches!(fixture.error(), DatabaseError::NotSqlite));
    fs::remove_dir(&fixture.path).unwrap();
    nix::unistd::mkfifo(&fixture.path, nix::sys::stat::Mode::S_IRWXU).unwrap();
    assert!(matches!(fixture.error(), DatabaseError::NotSqlite));
}

#[test]
fn changes_in_write_ahead_mode_are_read() {
    let mut fixture = Fixture::with_schema();
    let writer = fixture.writer();
    writer
        .execute_batch("PRAGMA journal_mode = wal; PRAGMA wal_autocheckpoint = 0")
        .unwrap();
    let with_suffix = |suffix| PathBuf::from(format!("{}{suffix}", fixture.path.display()));
    let (log, index) = (with_suffix("-wal"), with_suffix("-shm"));
    for n in 0..20 {
        let sql = "INSERT INTO sessions (session_id, display, uname, server, \
            cookie, agent_pid, gr_port, sound_port) \
                   VALUES ('a-' || ?1, ?1, 'alice', 's1', 'c0', 1, 2, 3)";
        writer.execute(sql, [n]).unwrap();
        assert_eq!(
            fixture.reading().sessions.len(),
            usize::try_from(n).unwrap() + 1
        );
        fixture.is_unchanged();
    }
    assert!(log.exists() && index.exists());
    // The last connection removes the log when it closes. Reading must not create it again,
    // since it would then belong to the agent's user.
    drop(writer);
    assert_eq!(fixture.reading().sessions.len(), 20);
    fixture.is_unchanged();
    assert!(!log.exists() && !index.exists());
}

#[test]
fn commits_are_read_in_every_journal_mode() {
    for mode in ["delete", "truncate", "persist", "memory", "off"] {
        let mut fixture = Fixture::with_schema();
        let writer = fixture.writer();
        writer
            .execute_batch(&format!("PRAGMA journal_mode = {mode}"))
            .unwrap();
        for display in 0..5 {
            let sql = "INSERT INTO sessions (session_id, display, uname, server, \
            cookie, agent_pid, gr_port, sound_port) \
                       VALUES ('a-' || ?1, ?1, 'alice', 's1', 'c0', 1, 2, 3)";
            writer.execute(sql, [display]).unwrap();
            assert_eq!(
                fixture.reading().sessions.len(),
                usize::try_from(display).unwrap() + 1
            );
            fixture.is_unchanged();
        }
    }
}

#[test]
fn unfinished_transaction_is_reported_and_not_read() {
    let mut fixture = Fixture::with_schema();
    fixture.row("alice-50-1", 50, "");
    assert_eq!(ids(&fixture.reading()), ["alice-50-1"]);
    let journal = PathBuf::from(format!("{}-journal", fixture.path.display()));
    // A hot journal without its writer: pages of the database may be incomplete.
    let magic = [0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7];
    fs::write(&journal, [&magic[..], &[0; 504]].concat()).unwrap();
    fixture.database.forget();
    fixture.is_unchanged();
    let result = fixture.poll_after(Duration::from_secs(3));
    assert!(
        matches!(result, Err(DatabaseError::Unfinished)),
        "{result:?}"
    );
    fs::remove_file(&journal).unwrap();
    assert_eq!(ids(&fixture.reading()), ["alice-50-1"]);
}

#[test]
fn missing_read_permission_is_reported() {
    let mut fixture = Fixture::with_schema();
    fs::set_permissions(&fixture.path, fs::Permissions::from_mode(0o0)).unwrap();
    // Root can read every file. For other users, this changes nothing.
    let own = setfsuid(Uid::from_raw(65_534));
    let error = fixture.error().to_string();
    setfsuid(own);
    assert!(error.contains("Permission denied"), "{error}");
}
