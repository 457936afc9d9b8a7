//! Tests that x2goserver can write while the agent polls the session database, and that the agent
//! never reads an incomplete transaction.
//!
//! SQLite's locks belong to a process, so the writer must be a separate process. It is this test
//! program again, running one of the helper "tests" below, which otherwise do nothing.
#![expect(clippy::panic, reason = "a test fails by panicking")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use agent::inventory::{DatabaseError, Locker, Reading, SessionDatabase};
use proto::{SessionRecord, SessionState};
use rusqlite::Connection;

const SCHEMA: &str = include_str!("../../../tests/golden/x2goserver-sqlite.sql");

#[test]
fn continuous_writer_never_fails_and_is_read_completely() {
    // With synchronous = off a transaction takes about 50 µs, so there are hardly any pauses.
    let rows = [
        ("delete", "full"),
        ("truncate", "off"),
        ("persist", "off"),
        ("wal", "off"),
    ];
    for (journal, synchronous) in rows {
        let folder = tempfile::tempdir().unwrap();
        let path = database(folder.path());
        let setup = format!("PRAGMA journal_mode = {journal}; PRAGMA synchronous = {synchronous}");
        let mut writer = Process::start("writes_without_a_pause", &path, &setup);
        let mut reader = reader(&path);
        // The time does not advance, so a locked database is never an error.
        let begun = now();
        // Without syncs, there are hardly any pauses on a busy machine.
        let enough = if synchronous == "full" { 10 } else { 1 };
        let mut n_readings = 0;
        let mut last = None;
        while !writer.has_ended() {
            assert!(
                now() < begun + Duration::from_secs(120),
                "{journal}: only {n_readings} readings"
            );
            if let Some(reading) = reader.poll(begun).unwrap() {
                check_invariant(&reading);
                last = Some(reading);
                n_readings += 1;
                if n_readings == enough {
                    std::fs::write(path.with_extension(WAS_READ), "").unwrap();
                }
            }
        }
        let output = writer.output();
        assert_eq!(output.trim(), "all committed", "{journal}");
        let last = reader.poll(begun).unwrap().or(last);
        // The last transaction has an even number, so carol is gone.
        assert_eq!(last.unwrap().sessions.len(), 2, "{journal}");
    }
}

/// Checks what holds after each transaction: alice's and bob's sessions have opposite states and
/// the same sound port, and carol's session exists after every second transaction.
fn check_invariant(reading: &Reading) {
    let session = |user: &str| {
        let mut sessions = reading.sessions.iter();
        sessions.find(|record| record.user.as_str() == user)
    };
    let (Some(alice), Some(bob)) = (session("alice"), session("bob")) else {
        panic!("half a transaction: {reading:?}");
    };
    assert_ne!(alice.state, bob.state, "half a transaction: {reading:?}");
    let is_odd = alice.state == SessionState::Suspended;
    assert_eq!(
        session("carol").is_some(),
        is_odd,
        "half a transaction: {reading:?}"
    );
    let port = |record: &SessionRecord| record.sound_port;
    assert_eq!(port(alice), port(bob), "half a transaction: {reading:?}");
}

#[test]
fn writes_without_a_pause() {
    let Some((path, setup)) = helper() else {
        return;
    };
    let mut writer = Connection::open(&path).unwrap();
    // As long as x2goserver.
    writer.busy_timeout(Duration::from_secs(2)).unwrap();
    writer.execute_batch(&setup).unwrap();
    for n in 0u32.. {
        let (alice, bob) = if n % 2 == 0 { ("R", "S") } else { ("S", "R") };
        let transaction = writer.transaction().unwrap();
        let update = "UPDATE sessions SET status = ?1, sound_port = ?2 WHERE uname = ?3";
        transaction
            .execute(update, (alice, n % 1000, "alice"))
            .unwrap();
        // Fills and empties pages in between, so that the two rows are written at different times.
        if n % 2 == 0 {
            transaction.execute_batch("DELETE FROM filler").unwrap();
            transaction
                .execute("DELETE FROM sessions WHERE uname = 'carol'", [])
                .unwrap();
        } else {
            let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 8) \
                        INSERT INTO filler SELECT randomblob(3000) FROM n";
            transaction.execute(fill, []).unwrap();
            transaction.execute_batch(&row("carol", 52, "S")).unwrap();
        }
        transaction.execute(update, (bob, n % 1000, "bob")).unwrap();
        transaction.commit().unwrap();
        if n >= 200 && n % 2 == 0 && path.with_extension(WAS_READ).exists() {
            break;
        }
    }
    say("all committed");
}

#[test]
fn long_lock_is_reported_with_its_process_until_released() {
    for lock in ["BEGIN EXCLUSIVE", "BEGIN IMMEDIATE"] {
        let folder = tempfile::tempdir().unwrap();
        let path = database(folder.path());
        let mut reader = reader(&path);
        assert!(reader.poll(now()).unwrap().is_some());
        let mut holder = Process::start("holds_a_lock", &path, lock);
        holder.wait_for_line("locked");
        // A short lock is normal, and the rows stay readable.
        assert_eq!(reader.poll(now()).unwrap(), None);
        let later = now() + Duration::from_secs(3);
        match reader.poll(later) {
            Err(DatabaseError::Locked(locker)) => {
                assert_eq!(locker, Locker::Process(holder.pid()), "{lock}");
            }
            other => panic!("{lock}: {other:?}"),
        }
        holder.end();
        let reading = reader.poll(later).unwrap().unwrap();
        assert_eq!(reading.sessions.len(), 2, "{lock}");
    }
}

#[test]
fn holds_a_lock() {
    let Some((path, lock)) = helper() else { return };
    let connection = Connection::open(path).unwrap();
    connection.execute_batch(&lock).unwrap();
    say("locked");
    // Waits until the test closes standard input.
    let _ended = std::io::stdin().read(&mut [0]);
}

#[test]
fn utc_offset_is_that_of_the_server() {
    // x2goserver writes local times, so ages would be wrong by hours otherwise.
    for (zone, expected) in [("UTC", "0"), ("AAA-2", "7200"), ("BBB+5:30", "-19800")] {
        let folder = tempfile::tempdir().unwrap();
        let path = database(folder.path());
        let mut process = Process::start_in_zone("tells_the_difference_to_utc", &path, "", zone);
        assert_eq!(process.output().trim(), expected, "{zone}");
    }
}

#[test]
fn tells_the_difference_to_utc() {
    let Some((path, _)) = helper() else { return };
    let reading = reader(&path).poll(now()).unwrap().unwrap();
    say(&reading.utc_offset.to_string());
}

/// The extension of a file that tells the writer that the database was read often enough.
const WAS_READ: &str = "read";
const HELPER_PATH: &str = "AGENT_TEST_HELPER_PATH";
const HELPER_WORDS: &str = "AGENT_TEST_HELPER_WORDS";

fn row(user: &str, display: u32, status: &str) -> String {
    format!(
        "INSERT INTO sessions VALUES ('{user}-{display}-1_stRTERMINAL_dp24', {display}, '{user}', \
         's1', '10.77.0.20', '{status}', '2026-11-22 04:58:23', '2026-11-22 04:58:39', \
         '7f6f58b8d2090b344f5dfddadaf20900', 2245, 49024, 0, 49026, -1, -1);"
    )
}

fn database(folder: &Path) -> PathBuf {
    let path = folder.join("x2go_sessions");
    let writer = Connection::open(&path).unwrap();
    writer.execute_batch(SCHEMA).unwrap();
    writer.execute_batch("CREATE TABLE filler(x)").unwrap();
    writer.execute_batch(&row("alice", 50, "R")).unwrap();
    // Finished sessions, so that alice's and bob's rows are on different pages.
    let fill = "INSERT INTO sessions (session_id, display, uname, server, client, status) \
                WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000) \
                SELECT 'old-' || i, 1000 + i, 'old', 's1', printf('%.400c', 'x'), 'F' FROM n";
    writer.execute(fill, []).unwrap();
    writer.execute_batch(&row("bob", 51, "S")).unwrap();
    path
}

fn reader(path: &Path) -> SessionDatabase {
    SessionDatabase::new(path.to_owned())
}

fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Returns the arguments of this process, if it is a helper.
fn helper() -> Option<(PathBuf, String)> {
    Some((
        std::env::var_os(HELPER_PATH)?.into(),
        std::env::var(HELPER_WORDS).ok()?,
    ))
}

/// Prints a line to standard error. The test harness would capture `println`.
fn say(line: &str) {
    std::io::stderr()
        .write_all(format!("{line}\n").as_bytes())
        .unwrap();
}

/// A helper process, killed at the end of the test.
struct Process {
    child: Child,
}

impl Process {
    fn start(name: &str, path: &Path, words: &str) -> Self {
        Self::start_in_zone(name, path, words, "UTC")
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the writer must be a process of its own"
    )]
    fn start_in_zone(name: &str, path: &Path, words: &str, zone: &str) -> Self {
        let child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                &format!("session_database::{name}"),
                "--nocapture",
            ])
            .env(HELPER_PATH, path)
            .env(HELPER_WORDS, words)
            .env("TZ", zone)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        Self { child }
    }

    fn pid(&self) -> i32 {
        i32::try_from(self.child.id()).unwrap()
    }

    fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    fn wait_for_line(&mut self, expected: &str) {
        let mut lines = BufReader::new(self.child.stderr.as_mut().unwrap()).lines();
        assert!(
            lines.any(|line| line.unwrap() == expected),
            "the helper did not say {expected}"
        );
    }

    fn output(&mut self) -> String {
        let mut text = String::new();
        self.child
            .stderr
            .as_mut()
            .unwrap()
            .read_to_string(&mut text)
            .unwrap();
        text
    }

    fn end(mut self) {
        drop(self.child.stdin.take());
        self.child.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}
