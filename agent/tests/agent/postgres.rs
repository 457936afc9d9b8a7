//! Session databases on a real PostgreSQL server: reading them, and moving them to SQLite.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use agent::cli::move_sessions::Server;
use agent::inventory::{
    PostgresAccess, PostgresDatabase, PostgresError, PostgresServer, PostgresTls, Reading,
    SessionDatabase, Skip,
};
use proto::{NodeId, Session, SessionId, SessionState};
use tempfile::TempDir;
use tests::postgres::Postgres;
use tests::process::{Process, command, run};
use tests::wait::{Progress, TIMEOUT, now, wait_until};
use tokio::runtime::Runtime;

/// The role as in docs/migration.md, and roles of users as `x2godbadmin --adduser` makes them.
const ROLES: &str = "
    CREATE ROLE x2gobroker LOGIN PASSWORD 'secret' CONNECTION LIMIT 80;
    GRANT SELECT ON sessions TO x2gobroker;
    ALTER ROLE x2godbuser PASSWORD 'secret';
    CREATE ROLE x2gouser_alice LOGIN;
    CREATE ROLE x2gouser_bob LOGIN;
    GRANT INSERT, UPDATE, DELETE ON sessions, used_ports, mounts TO x2gouser_alice, x2gouser_bob;
    GRANT SELECT ON used_ports, sessions_view TO x2gouser_alice, x2gouser_bob;";

struct Fixture {
    postgres: Postgres,
    folder: TempDir,
    runtime: Runtime,
}

impl Fixture {
    fn start(options: &[&str]) -> Self {
        let postgres = Postgres::start(options).unwrap();
        postgres.run("postgres", ROLES).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let password = folder.path().join("password");
        fs::write(&password, "secret\n").unwrap();
        fs::set_permissions(&password, fs::Permissions::from_mode(0o600)).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        Self {
            postgres,
            folder,
            runtime: runtime.unwrap(),
        }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join(name)
    }

    fn database(&self, tls: PostgresTls) -> PostgresDatabase {
        self.database_at(5432, tls)
    }

    fn database_at(&self, port: u16, tls: PostgresTls) -> PostgresDatabase {
        let server = PostgresServer {
            host: self.postgres.host(),
            port,
            tls,
        };
        let access = PostgresAccess {
            node: NodeId::parse("s1").unwrap(),
            password_file: self.path("password"),
            runtime: self.runtime.handle().clone(),
        };
        PostgresDatabase::new(server, access)
    }

    /// Inserts a session as the role of `creator`.
    fn add(&self, creator: &str, user: &str, server: &str, display: u16, state: char) {
        let insert = format!(
            "INSERT INTO sessions (session_id, display, uname, server, client, status, cookie, \
                agent_pid, gr_port, sound_port, fs_port) \
             VALUES ('{user}-{display}-1797520000_stDXFCE_dp24', {display}, '{user}', '{server}', \
                '10.0.0.1', '{state}', '0123456789abcdef0123456789abcdef', 4711, \
                300{display}, 301{display}, 302{display})"
        );
        self.postgres
            .run(&format!("x2gouser_{creator}"), &insert)
            .unwrap();
    }
}

/// Polls until the sessions have changed.
#[track_caller]
fn next(database: &mut PostgresDatabase) -> Reading {
    wait_until(|| match database.poll(now(), false) {
        Ok(Some(reading)) => Progress::Ready(reading),
        other => Progress::NotYet(format!("{other:?}")),
    })
}

fn sessions(reading: &Reading) -> Vec<(&str, u32, SessionState)> {
    let sessions = reading.sessions.iter();
    sessions
        .map(|record| (record.user.as_str(), record.display, record.state))
        .collect()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn sessions_of_this_server_are_read_whenever_they_change() {
    let mut fixture = Fixture::start(&[]);
    let mut database = fixture.database(PostgresTls::Preferred);
    assert_eq!(next(&mut database), Reading::default());

    fixture.add("alice", "alice", "s1", 50, 'R');
    fixture.add("bob", "bob", "s1.example.org", 51, 'S');
    fixture.add("bob", "bob", "s2", 52, 'R');
    fixture.add("bob", "bob", "s1", 53, 'F');
    // Alice writes a session that seems to be bob's.
    fixture.add("alice", "bob", "s1", 54, 'R');
    let infinite = "UPDATE sessions SET init_time = 'infinity', last_time = '-infinity' \
        WHERE display = 54";
    fixture.postgres.run("x2godbuser", infinite).unwrap();
    let mut reading = next(&mut database);
    for state in ["S", "R"] {
        let update = format!("UPDATE sessions SET status = '{state}' WHERE display = 50");
        fixture.postgres.run("x2godbuser", &update).unwrap();
        reading = next(&mut database);
    }
    let alice = ("alice", 50, SessionState::Running);
    assert_eq!(sessions(&reading), [alice]);
    assert_eq!(reading.skipped, BTreeMap::from([(Skip::Forged, 1)]));
    let line = reading.sessions[0].line_for("s1").to_string();
    let fields: Vec<&str> = line.split('|').collect();
    assert_eq!(fields.len(), 14, "{line}");
    assert_eq!(fields[6], "0123456789abcdef0123456789abcdef");
    assert!(matches!(database.poll(now(), true), Ok(None)));

    for denied in [
        "UPDATE sessions SET status = 'F'",
        "SELECT * FROM used_ports",
    ] {
        let error = fixture.postgres.run("x2gobroker", denied).unwrap_err();
        assert!(
            format!("{error:#}").contains("permission denied"),
            "{error:#}"
        );
    }

    fixture.postgres.stop().unwrap();
    let failed = wait_until(|| match database.poll(now(), false) {
        Err(error) => Progress::Ready(error),
        other => Progress::NotYet(format!("{other:?}")),
    });
    println!("{failed:?}");
    fixture.postgres.restart().unwrap();
    assert_eq!(sessions(&next(&mut database)), [alice]);

    let public = fs::Permissions::from_mode(0o640);
    fs::set_permissions(fixture.path("password"), public).unwrap();
    let refused = fixture.database(PostgresTls::Off).poll(now(), false);
    assert!(matches!(refused, Err(PostgresError::PublicPassword { .. })));
}

#[test]
#[ignore = "needs root and PostgreSQL"]
fn renamed_server_reads_its_own_rows_and_no_others() {
    // The test repeats itself with a host name of its own.
    if std::env::var_os("HAS_OWN_HOST_NAME").is_none() {
        let mut again = command("unshare");
        again.env("HAS_OWN_HOST_NAME", "1").arg("--uts");
        again.arg(std::env::current_exe().unwrap());
        let said = run(again.args(["--ignored", "renamed_server_reads_its_own"])).unwrap();
        return assert!(said.contains(" 1 passed"), "{said}");
    }
    let fixture = Fixture::start(&[]);
    let rename = |name: &str| nix::unistd::sethostname(name).unwrap();
    let displays = |database: &mut PostgresDatabase| {
        Vec::from_iter(next(database).sessions.iter().map(|it| it.display))
    };
    rename("s1");
    fixture.add("alice", "alice", "s1", 50, 'S');
    fixture.add("bob", "bob", "s2", 60, 'S');
    let mut database = fixture.database(PostgresTls::Off);
    assert_eq!(displays(&mut database), [50]);
    for (name, display, expected) in [
        ("Desk7", 51, &[50, 51][..]),
        ("s1.example.org", 52, &[50, 51, 52]),
        ("s1", 53, &[50, 51, 52, 53]),
    ] {
        rename(name);
        fixture.add("alice", "alice", name, display, 'R');
        assert_eq!(displays(&mut database), expected, "{name}");
    }

    let earlier = SessionId::parse("alice-51-1797520000_stDXFCE_dp24").unwrap();
    let mut restarted = fixture.database(PostgresTls::Off).with_earlier(&[earlier]);
    for display in [61, 62] {
        fixture.add("bob", "bob", "Desk7", display, 'R');
        assert_eq!(displays(&mut restarted), [50, 51, 53]);
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn functions_of_users_are_not_run() {
    let fixture = Fixture::start(&[]);
    // The default up to PostgreSQL 14.
    let allow = "GRANT CREATE ON SCHEMA public TO PUBLIC";
    fixture.postgres.run("postgres", allow).unwrap();
    let function = "CREATE FUNCTION public.to_jsonb(sessions) RETURNS jsonb LANGUAGE plpgsql \
        AS 'BEGIN RAISE EXCEPTION ''run''; END'";
    fixture.postgres.run("x2gouser_bob", function).unwrap();
    fixture.add("alice", "alice", "s1", 50, 'S');
    let read = fixture.database(PostgresTls::Off).poll(now(), false);
    assert_eq!(read.unwrap().unwrap().sessions.len(), 1);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn password_and_last_connections_are_protected() {
    let fixture = Fixture::start(&["max_connections=16"]);
    let encrypted = "SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) \
        WHERE usename = 'x2gobroker'";
    for (tls, expected) in [
        (PostgresTls::Off, "f\n"),
        (PostgresTls::Preferred, "t\n"),
        (PostgresTls::Required, "t\n"),
    ] {
        let mut database = fixture.database(tls);
        database.poll(now(), false).unwrap();
        let seen = fixture.postgres.run("postgres", encrypted).unwrap();
        assert_eq!(seen, expected, "{tls:?}");
        drop(database);
        wait_until_free(&fixture);
    }

    let mut sleepers: Vec<Process> = (0..5).map(|n| sleeper(&fixture, n)).collect();
    // The agent counts the free connections only when it connects.
    let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'x2gouser_bob'";
    wait_until(|| {
        let connected = fixture.postgres.run("postgres", count).unwrap();
        Progress::when(connected == "5\n", || connected)
    });
    let mut database = fixture.database(PostgresTls::Required);
    wait_until(|| {
        let read = database.poll(now() + TIMEOUT, false).unwrap();
        Progress::when(read.is_some() && database.shortage().is_some(), || {
            format!("{read:?}")
        })
    });
    // It keeps no connection, and returns to one when there is room.
    wait_until_free(&fixture);
    sleepers.clear();
    wait_until(|| {
        database.poll(now() + TIMEOUT, false).unwrap();
        Progress::when(database.shortage().is_none(), || "few are free".to_owned())
    });

    // The server asks for the plain password. The agent must not send it.
    allow(&fixture, "host all all all password");
    let refused = wait_until(
        || match fixture.database(PostgresTls::Required).poll(now(), false) {
            Err(error) => Progress::Ready(error),
            other => Progress::NotYet(format!("{other:?}")),
        },
    );
    assert!(
        runtime::chain_text(&refused).contains("must be stored and checked with SCRAM"),
        "{refused:?}"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn agent_only_reads_and_gives_up_slow_queries() {
    let fixture = Fixture::start(&[]);
    // Hides the session, unless the connection has these settings.
    let policy = "ALTER TABLE sessions ENABLE ROW LEVEL SECURITY;
        CREATE POLICY careful ON sessions USING (current_setting('transaction_read_only') = 'on'
            AND current_setting('statement_timeout') = '2s')";
    fixture.add("alice", "alice", "s1", 50, 'R');
    fixture.postgres.run("postgres", policy).unwrap();
    let count = "SELECT count(*) FROM sessions";
    assert_eq!(fixture.postgres.run("x2gobroker", count).unwrap(), "0\n");
    let reading = next(&mut fixture.database(PostgresTls::Off));
    assert_eq!(sessions(&reading), [("alice", 50, SessionState::Running)]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn server_without_tls_for_the_agent_is_read() {
    let fixture = Fixture::start(&[]);
    let line = format!(
        "{}:5432:x2go_sessions:x2gobroker:secret\n",
        fixture.postgres.host()
    );
    fs::write(fixture.path("password"), line).unwrap();
    allow(&fixture, "hostnossl all all all scram-sha-256");
    let mut database = fixture.database(PostgresTls::Preferred);
    assert_eq!(next(&mut database), Reading::default());
    let refused = fixture.database(PostgresTls::Required).poll(now(), false);
    assert!(
        matches!(refused, Err(PostgresError::Connect(_))),
        "{refused:?}"
    );
}

#[test]
#[ignore = "needs PostgreSQL"]
fn password_file_without_a_matching_line_is_named() {
    let fixture = Fixture::start(&[]);
    fs::write(fixture.path("password"), "other:5432:*:*:secret\n").unwrap();
    let refused = fixture.database(PostgresTls::Off).poll(now(), false);
    let error = refused.unwrap_err().to_string();
    let wanted = format!(
        "matches {}:5432:x2go_sessions:x2gobroker",
        fixture.postgres.host()
    );
    assert!(error.contains(&wanted), "{error}");
}

#[test]
#[ignore = "needs PostgreSQL and PgBouncer"]
fn sessions_are_read_through_pgbouncer() {
    let fixture = Fixture::start(&[]);
    let _pgbouncer = fixture
        .postgres
        .start_pgbouncer("x2gobroker", "secret")
        .unwrap();
    fixture.add("alice", "alice", "s1", 50, 'R');
    let alice = ("alice", 50, SessionState::Running);
    // The second connection can get the first one's connection to PostgreSQL.
    for tls in [PostgresTls::Off, PostgresTls::Preferred] {
        let mut database = fixture.database_at(6432, tls);
        assert_eq!(sessions(&next(&mut database)), [alice], "{tls:?}");
    }
}

/// Lets users connect over the network only as this line of pg_hba.conf says.
fn allow(fixture: &Fixture, line: &str) {
    let hba = fixture.postgres.run("postgres", "SHOW hba_file").unwrap();
    fs::write(hba.trim(), format!("local all all trust\n{line}\n")).unwrap();
    let reload = "SELECT pg_reload_conf()";
    fixture.postgres.run("postgres", reload).unwrap();
}

/// Waits until PostgreSQL has closed the connections of the agent.
fn wait_until_free(fixture: &Fixture) {
    let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'x2gobroker'";
    wait_until(|| {
        let left = fixture.postgres.run("postgres", count).unwrap();
        Progress::when(left == "0\n", || left)
    });
}

/// Occupies a connection.
fn sleeper(fixture: &Fixture, n: usize) -> Process {
    let socket = fixture
        .postgres
        .run("postgres", "SHOW unix_socket_directories");
    let mut psql = command("psql");
    psql.args(["-X", "-U", "x2gouser_bob", "-d", "x2go_sessions", "-h"]);
    psql.arg(socket.unwrap().trim());
    Process::start_tied("psql", &mut psql, &fixture.path(&format!("psql-{n}"))).unwrap()
}

#[test]
#[ignore = "needs PostgreSQL"]
fn server_moves_to_sqlite_with_its_sessions_or_not_at_all() {
    // Another time zone than that of this host.
    let fixture = Fixture::start(&["timezone='Asia/Kolkata'"]);
    fixture.add("alice", "alice", "s1", 50, 'R');
    fixture.add("bob", "bob", "s1", 51, 'S');
    fixture.add("bob", "bob", "s2", 52, 'R');
    let with_session = "
        INSERT INTO used_ports (server, session_id, port)
            VALUES ('s1', 'alice-50-1797520000_stDXFCE_dp24', 30050);
        INSERT INTO mounts (session_id, path, client)
            VALUES ('alice-50-1797520000_stDXFCE_dp24', '/media', '10.0.0.1');";
    fixture
        .postgres
        .run("x2gouser_alice", with_session)
        .unwrap();
    let mut database = fixture.database(PostgresTls::Off);
    let before = published(&next(&mut database));
    assert_eq!(before.len(), 2);

    let settings = |backend: &str| {
        let host = fixture.postgres.host();
        format!("# x2goserver\nbackend={backend}\n[postgres]\nhost={host}\nssl=require\n")
    };
    let server = Server {
        hostname: "s1".to_owned(),
        x2gosql: fixture.path("sql"),
        password_file: fixture.path("password"),
        session_database: fixture.path("x2go_sessions"),
        proc: fixture.path("proc"),
    };
    fs::write(&server.x2gosql, settings("postgres")).unwrap();
    fs::create_dir_all(server.proc.join("17")).unwrap();
    let count = || {
        let rows = "SELECT count(*) FROM sessions WHERE server = 's1'";
        fixture.postgres.run("postgres", rows).unwrap()
    };
    let listed = fixture.runtime.block_on(server.list()).unwrap();
    assert_eq!(listed.len(), 2);
    let move_sessions = || fixture.runtime.block_on(server.move_sessions());
    let fails = |reason: &str| {
        let error = format!("{:#}", move_sessions().unwrap_err());
        assert!(error.contains(reason), "{error}");
        assert_eq!(count(), "2\n");
        let text = fs::read_to_string(&server.x2gosql).unwrap();
        assert_eq!(text, settings("postgres"));
    };

    fails("can't write to");
    let sqlite = tests::session_db::SessionDatabase::create(&server.session_database, "s1");
    let sqlite = sqlite.unwrap();
    // From the time before the server used PostgreSQL.
    let old = "INSERT INTO sessions (session_id, display, uname, server) \
        VALUES ('carol-50-1_stDXFCE_dp24', 50, 'carol', 's1')";
    sqlite.execute(old).unwrap();
    let command_line = server.proc.join("17/cmdline");
    fs::write(
        &command_line,
        "/usr/bin/perl\0/usr/sbin/x2gocleansessions\0",
    )
    .unwrap();
    fails("(systemctl stop x2go");
    fs::remove_file(&command_line).unwrap();
    let obstacle = fixture.path("sql.new");
    fs::create_dir(&obstacle).unwrap();
    fails("can't change");
    fs::remove_dir(&obstacle).unwrap();

    let moved = move_sessions().unwrap();
    assert_eq!((moved.sessions, moved.left), (listed, Vec::new()));
    assert_eq!(count(), "0\n");
    let text = fs::read_to_string(&server.x2gosql).unwrap();
    assert_eq!(text, settings("sqlite"));
    assert_eq!(published(&sqlite_reading(&server.session_database)), before);
    sqlite
        .execute(
            "CREATE TABLE one (n CHECK (n = 1)); INSERT INTO one SELECT count(*) FROM mounts; \
             INSERT INTO one SELECT count(*) FROM used_ports WHERE port = 30050",
        )
        .unwrap();

    // A session that was just starting, with an infinite time, and one that Alice writes for Bob.
    fixture.add("bob", "bob", "s1", 53, 'R');
    fixture.add("alice", "bob", "s1", 54, 'R');
    let infinite = "UPDATE sessions SET init_time = 'infinity' WHERE display = 53";
    fixture.postgres.run("x2godbuser", infinite).unwrap();
    // One of a user with a domain.
    fixture.add("bob", "bob", "s1", 56, 'S');
    let with_domain = r"UPDATE sessions SET uname = 'CORP\ann', creator_id = 'x2gouser_CORP\ann',
        session_id = 'CORPann-56-1797520000_stDXFCE_dp24' WHERE display = 56";
    fixture.postgres.run("x2godbuser", with_domain).unwrap();
    // One that runs on the display of an ended session in SQLite, and one that has ended itself.
    fixture.add("bob", "bob", "s1", 50, 'R');
    fixture.add("alice", "alice", "s1", 51, 'R');
    fs::create_dir(server.proc.join("4711")).unwrap();
    let command_line = "x2goagent\0-name\0X2GO-bob-50-1797520000_stDXFCE_dp24\0:50\0";
    fs::write(server.proc.join("4711/cmdline"), command_line).unwrap();
    // One that starts during the move, and waits for the lock.
    sqlite.execute("BEGIN IMMEDIATE").unwrap();
    let moved = std::thread::scope(|scope| {
        let moved = scope.spawn(move_sessions);
        wait_for_locks(
            &fixture,
            "granted AND mode = 'ExclusiveLock' AND relation IS NOT NULL",
            3,
        );
        scope.spawn(|| fixture.add("bob", "bob", "s1", 55, 'R'));
        wait_for_locks(&fixture, "NOT granted", 1);
        sqlite.execute("COMMIT").unwrap();
        moved.join().unwrap().unwrap()
    });
    assert_eq!(moved.sessions.len(), 4);
    assert_eq!(moved.left, ["bob-55-1797520000_stDXFCE_dp24 R"]);
    let reading = sqlite_reading(&server.session_database);
    let displays = sessions(&reading).into_iter();
    let displays: Vec<_> = displays.map(|(user, display, _)| (user, display)).collect();
    assert_eq!(
        displays,
        [("CORPann", 56), ("bob", 50), ("bob", 51), ("bob", 53)]
    );
    let others = fixture.postgres.run(
        "postgres",
        "SELECT server, display FROM sessions ORDER BY display",
    );
    assert_eq!(others.unwrap(), "s2|52\ns1|55\n");
}

/// Waits until this many locks match the condition.
fn wait_for_locks(fixture: &Fixture, condition: &str, n_locks: u8) {
    let count = format!("SELECT count(*) FROM pg_locks WHERE {condition}");
    wait_until(|| {
        let found = fixture.postgres.run("postgres", &count).unwrap();
        Progress::when(found == format!("{n_locks}\n"), || found)
    });
}

fn published(reading: &Reading) -> Vec<Session> {
    let sessions = reading.sessions.iter();
    let published = sessions.map(|record| Session {
        last_used: reading.last_used(record),
        ..record.summary()
    });
    published.collect()
}

fn sqlite_reading(path: &Path) -> Reading {
    let mut database = SessionDatabase::new(path.to_owned());
    database.poll(now()).unwrap().unwrap()
}
