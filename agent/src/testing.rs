//! An X2Go server for unit tests: its session database, a process for each session, and a fake setuid
//! program. The test changes the database as x2goserver would.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::{Generation, SessionId};
use runtime::Clock;
use rusqlite::Connection;
use tempfile::TempDir;
use tests::session_process::SessionProcess;
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::inventory::{Inventory, SessionDatabase};
use crate::shim_client::ShimClient;

pub(crate) struct Server {
    pub(crate) folder: TempDir,
    writer: Connection,
    processes: RefCell<Vec<(String, SessionProcess)>>,
    pub(crate) inventory: Inventory,
    pub(crate) shim: ShimClient,
    pub(crate) stop: CancellationToken,
    _stop: DropGuard,
    _tasks: JoinSet<()>,
}

impl Server {
    /// Starts the inventory, and waits until it is ready. `script` replaces the setuid program.
    pub(crate) async fn start(clock: Clock, script: &str) -> Self {
        Self::start_limited(clock, script, None).await
    }

    /// Like [`Self::start`], with a maximum number of sessions.
    pub(crate) async fn start_limited(
        clock: Clock,
        script: &str,
        max_sessions: Option<u32>,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x2go_sessions");
        let writer = Connection::open(&path).unwrap();
        let schema = "CREATE TABLE sessions(session_id, display, uname, server, client, status, \
            init_time, last_time, cookie, agent_pid, gr_port, sound_port)";
        writer.execute_batch(schema).unwrap();
        let database = SessionDatabase::new(path);
        let (inventory, poller) =
            Inventory::build(Generation(7), database, folder.path(), max_sessions, clock);
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let mut tasks = JoinSet::new();
        tasks.spawn(inventory.clone().run(stop.clone()));
        let stopped = stop.clone();
        tasks.spawn_blocking(move || poller.without_owner_check().run(&stopped));
        let mut snapshots = inventory.snapshots();
        let ready = snapshots.wait_for(|snapshot| snapshot.state.readiness.is_ready());
        tokio::time::timeout(TIMEOUT, ready).await.unwrap().unwrap();

        let program = folder.path().join("program");
        write_program(&program, script);
        Self {
            folder,
            writer,
            processes: RefCell::default(),
            inventory,
            shim: ShimClient::new(&program),
            _stop: guard,
            stop,
            _tasks: tasks,
        }
    }

    /// Adds a session of `user`, who has no other.
    pub(crate) fn session(&self, user: &str, status: &str) -> SessionId {
        self.session_on(50, user, status)
    }

    /// Adds a session with this display.
    pub(crate) fn session_on(&self, display: u32, user: &str, status: &str) -> SessionId {
        let id = format!("{user}-{display}-1795323502_stRTERMINAL_dp24");
        let process = SessionProcess::start(&id, display).unwrap();
        let pid = process.pid();
        self.processes.borrow_mut().push((user.to_owned(), process));
        let insert = "INSERT INTO sessions VALUES (?1, ?5, ?2, 's1', '10.77.0.20', ?3, \
            '2026-11-22 04:58:23', '2026-11-22 04:58:39', '7f6f58b8d2090b344f5dfddadaf20900', \
            ?4, 49024, 49025)";
        let row = rusqlite::params![id, user, status, pid, display];
        self.writer.execute(insert, row).unwrap();
        SessionId::parse(&id).unwrap()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the lines that `script` has written to the file `ran`, sorted.
    pub(crate) fn ran(&self) -> Vec<String> {
        let text = fs::read_to_string(self.path("ran")).unwrap_or_default();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    pub(crate) async fn wait_until(&self, good: impl Fn(&[String]) -> bool) {
        for _ in 0..4000 {
            if good(&self.ran()) {
                return;
            }
            wait_real_time().await;
        }
        panic!("ran {:?}", self.ran());
    }

    pub(crate) async fn wait_until_ran(&self, expected: &[&str]) {
        self.wait_until(|ran| ran == expected).await;
    }

    /// Waits until pending work is done, then checks what the setuid program was run for.
    pub(crate) async fn assert_ran(&self, expected: &[&str]) {
        for _ in 0..10 {
            self.inventory.refresh().await;
            wait_real_time().await;
        }
        assert_eq!(self.ran(), expected);
    }

    /// Changes when the user's session was suspended.
    pub(crate) fn suspended_at(&self, user: &str, time: &str) {
        let update = "UPDATE sessions SET last_time = ?2 WHERE uname = ?1";
        assert_eq!(self.writer.execute(update, [user, time]).unwrap(), 1);
    }

    /// Changes the state of the user's session. The process of one that has ended ends, too.
    pub(crate) fn set(&self, user: &str, status: &str) {
        if ["T", "F"].contains(&status) {
            self.processes
                .borrow_mut()
                .retain(|(owner, _)| owner != user);
        }
        self.set_state(user, status);
    }

    /// Ends all sessions of the user.
    pub(crate) fn end_all(&self, user: &str) {
        self.writer
            .execute("DELETE FROM sessions WHERE uname = ?1", [user])
            .unwrap();
        self.processes
            .borrow_mut()
            .retain(|(owner, _)| owner != user);
    }

    /// Changes only the row of the user's session.
    pub(crate) fn set_state(&self, user: &str, status: &str) {
        let update = "UPDATE sessions SET status = ?2 WHERE uname = ?1";
        assert_eq!(self.writer.execute(update, [user, status]).unwrap(), 1);
    }
}

/// Gives threads and processes 5 ms of real time, without advancing the runtime's time.
pub(crate) async fn wait_real_time() {
    let moment = || std::thread::sleep(Duration::from_millis(5));
    tokio::task::spawn_blocking(moment).await.unwrap();
}

/// Writes a shell script that replaces the setuid program.
pub(crate) fn write_program(path: &Path, script: &str) {
    // Write and rename: a file that is open for writing can't be run.
    let draft = path.with_extension("draft");
    fs::write(&draft, format!("#!/bin/sh\n{script}")).unwrap();
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755)).unwrap();
    fs::rename(draft, path).unwrap();
}

/// Timeout for steps that take milliseconds on an idle machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);
