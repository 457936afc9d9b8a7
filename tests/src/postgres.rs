//! A PostgreSQL server with x2goserver's session database.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::process::{Process, command, run};

/// A running PostgreSQL server, on a loopback address of its own. Its data is deleted when this
/// value is dropped.
#[derive(Debug)]
pub struct Postgres {
    // Dropped before its folder.
    process: Process,
    programs: PathBuf,
    folder: TempDir,
}

impl Postgres {
    /// Creates the database and its role x2godbuser, and starts the server with a self-signed
    /// certificate, as PostgreSQL's manual makes them (X.509 v1), and `options`, such as `max_connections=20`.
    /// Needs the Debian package postgresql.
    pub fn start(options: &[&str]) -> anyhow::Result<Self> {
        let find = "ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1";
        let programs = run(command("sh").args(["-c", find]))?;
        let programs = PathBuf::from(programs.trim());
        ensure!(programs.is_dir(), "PostgreSQL is not installed");
        let folder = tempfile::tempdir().context("creating a folder")?;
        let path = folder.path().display();
        let init = format!(
            "if [ \"$(id -u)\" = 0 ]; then chown postgres '{path}'; fi
             {AS_POSTGRES} '{}/initdb' --no-sync --locale=C.UTF-8 --username=postgres \
             --auth-local=trust --auth-host=scram-sha-256 -D '{path}/data'
             {AS_POSTGRES} openssl req -new -newkey rsa:2048 -nodes -subj /CN=db \
             -keyout '{path}/data/server.key' -out '{path}/data/server.csr'
             {AS_POSTGRES} openssl x509 -req -in '{path}/data/server.csr' -days 30 \
             -signkey '{path}/data/server.key' -out '{path}/data/server.crt'",
            programs.display()
        );
        run(command("sh").args(["-ec", &init]).current_dir("/"))?;
        let options = options.iter().chain(&["ssl=on"]);
        let options = options.map(|option| format!("{option}\n"));
        let settings = folder.path().join("data/postgresql.auto.conf");
        std::fs::write(settings, options.collect::<String>()).context("writing the settings")?;
        let server = Self {
            process: start(&programs, &folder)?,
            programs,
            folder,
        };
        server.sql("template1", "postgres", "CREATE DATABASE x2go_sessions")?;
        server.run("postgres", SCHEMA)?;
        Ok(server)
    }

    /// Returns the address of the server. Its port is 5432.
    pub fn host(&self) -> String {
        host()
    }

    /// Runs SQL in the session database as `role`, and returns the rows as `a|b` lines.
    pub fn run(&self, role: &str, sql: &str) -> anyhow::Result<String> {
        self.sql("x2go_sessions", role, sql)
    }

    /// Stops the server like an operator does, and closes all connections.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        self.process.signal("INT")?;
        self.process.wait_exit().map(drop)
    }

    /// Starts the server again.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.process = start(&self.programs, &self.folder)?;
        Ok(())
    }

    /// Starts PgBouncer for one role, on port 6432 of the same address and with the same certificate. It has its
    /// default pool mode, `session`. Needs the Debian package pgbouncer.
    pub fn start_pgbouncer(&self, role: &str, password: &str) -> anyhow::Result<Process> {
        let path = self.folder.path().display();
        let host = host();
        let start = format!(
            "cd '{path}'
             umask 022
             echo '\"{role}\" \"{password}\"' >users
             printf '%s\\n' '[databases]' 'x2go_sessions = host={host} port=5432' '[pgbouncer]' \
             listen_addr={host} listen_port=6432 unix_socket_dir= auth_type=scram-sha-256 \
             auth_file=users client_tls_sslmode=allow client_tls_key_file=data/server.key \
             client_tls_cert_file=data/server.crt >pgbouncer.ini
             exec {AS_POSTGRES} /usr/sbin/pgbouncer pgbouncer.ini"
        );
        let log = self.folder.path().join("pgbouncer.log");
        let mut process = Process::start("pgbouncer", command("sh").args(["-ec", &start]), &log)?;
        process.wait_for_log(&["process up"])?;
        Ok(process)
    }

    fn sql(&self, database: &str, role: &str, sql: &str) -> anyhow::Result<String> {
        let mut psql = command(self.programs.join("psql"));
        psql.args(["-X", "-q", "-At", "-v", "ON_ERROR_STOP=1", "-U", role]);
        psql.args(["-d", database, "-c", sql, "-h"]);
        run(psql.arg(self.folder.path()))
    }
}

fn start(programs: &Path, folder: &TempDir) -> anyhow::Result<Process> {
    let path = folder.path().display();
    let start = format!(
        "exec {AS_POSTGRES} '{}/postgres' -D '{path}/data' -c fsync=off -c autovacuum=off \
         -c listen_addresses={} -c port=5432 -c unix_socket_directories='{path}'",
        programs.display(),
        host()
    );
    let mut shell = command("sh");
    let log = folder.path().join("log");
    // A new log each time, since the line below must not be from an earlier start.
    let _missing = std::fs::remove_file(&log);
    let mut process = Process::start(
        "postgres",
        shell.args(["-c", &start]).current_dir("/"),
        &log,
    )?;
    process.wait_for_log(&["ready to accept connections"])?;
    Ok(process)
}

/// Returns a loopback address that no other running process gets, so the port can be fixed.
fn host() -> String {
    let [_, a, b, c] = std::process::id().to_be_bytes();
    format!("127.{}.{b}.{c}", a | 0x80)
}

const SCHEMA: &str = include_str!("../golden/x2goserver-postgres.sql");
/// PostgreSQL refuses to run as root. The server ends with the thread that starts it.
const AS_POSTGRES: &str = "$([ \"$(id -u)\" != 0 ] || \
    echo setpriv --reuid=postgres --regid=postgres --init-groups --pdeathsig=KILL)";
