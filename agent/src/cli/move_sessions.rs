//! The program `x2gobroker-move-sessions`, which moves the sessions of an X2Go server from a shared
//! PostgreSQL database to its own SQLite database. The sessions keep running.
//!
//! All changes in PostgreSQL are one transaction, which locks the tables. It is committed last, so
//! after a failure at any earlier step x2goserver still uses PostgreSQL with all sessions. Rows
//! that are left in SQLite then have no effect, and the next run replaces them.

mod tables;

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use clap::Parser;
use runtime::distribution::Distribution;
use runtime::process::{block_on, finish};

use crate::host;
use crate::inventory::{Backend, Connection, PostgresServer};
use crate::steps::account::suits_sqlite;
use tables::Tables;

/// Migrate an X2Go server's sessions from PostgreSQL to SQLite.
///
/// Moves this server's session records from the PostgreSQL database of x2goserver to the local
/// SQLite database, and selects the SQLite backend in /etc/x2go/x2gosql/sql. Running and suspended
/// sessions are preserved. Stop the x2goserver service before the migration and start it again
/// afterwards.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-move-sessions", version = runtime::version())]
pub struct Cli {
    /// List the sessions without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Migrate even if PostgreSQL has accounts whose names x2goserver refuses with SQLite. They lose access to this server.
    #[arg(long)]
    force: bool,
}

/// The files and the name of the server whose sessions are moved.
#[derive(Clone, Debug)]
pub struct Server {
    /// The host name, as x2goserver writes it into the database.
    pub hostname: String,
    /// File in which x2goserver selects its session database.
    pub x2gosql: PathBuf,
    /// File with the password of the database role `x2godbuser`.
    pub password_file: PathBuf,
    /// The SQLite database.
    pub session_database: PathBuf,
    /// The file system with the running processes.
    pub proc: PathBuf,
}

/// The sessions after a move, each with its state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moved {
    /// The sessions that were moved.
    pub sessions: Vec<String>,
    /// The sessions that started during the move, and are still in PostgreSQL.
    pub left: Vec<String>,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let done = run(&Cli::parse()).map(|()| String::new());
    finish("x2gobroker-move-sessions", done)
}

fn run(cli: &Cli) -> anyhow::Result<()> {
    let server = Server::this_host()?;
    let stranded = runtime::printable(&block_on(server.stranded_accounts())?.join(", "));
    if !stranded.is_empty() {
        let text = format!(
            "with SQLite, x2goserver accepts only names with ASCII letters, digits and ._-@, so these accounts could neither \
             start nor resume sessions here: {stranded}"
        );
        ensure!(
            cli.dry_run || cli.force,
            "nothing was changed: {text}. Rename them, or add --force"
        );
        writeln!(io::stderr(), "x2gobroker-move-sessions: warning: {text}")?;
    }
    if cli.dry_run {
        let sessions = block_on(server.list())?;
        print(&sessions, "to move; nothing was changed")?;
        return Ok(());
    }
    let moved = block_on(server.move_sessions())?;
    let unit = Distribution::of_this_host().x2goserver_unit();
    print(
        &moved.sessions,
        &format!("moved; x2goserver uses SQLite now. Start it again: systemctl start {unit}"),
    )?;
    if !moved.left.is_empty() {
        print(&moved.left, "started meanwhile and are still in PostgreSQL")?;
        bail!("run this program again");
    }
    Ok(())
}

/// Prints the sessions, and a line that says what was done with them.
fn print(sessions: &[String], done: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for session in sessions {
        writeln!(out, "{session}")?;
    }
    writeln!(out, "{} sessions {done}", sessions.len())
}

impl Server {
    fn this_host() -> anyhow::Result<Self> {
        let hostname = nix::unistd::gethostname()
            .context("this host has no name")?
            .into_string()
            .ok()
            .context("the host name is not valid")?;
        let database = host::session_database().context("there is no user x2gouser")?;
        Ok(Self {
            hostname,
            x2gosql: PathBuf::from("/etc/x2go/x2gosql/sql"),
            password_file: PathBuf::from("/etc/x2go/x2gosql/passwords/x2gopgadmin"),
            session_database: database,
            proc: PathBuf::from("/proc"),
        })
    }

    /// Returns the sessions of this server in PostgreSQL, each with its state.
    pub async fn list(&self) -> anyhow::Result<Vec<String>> {
        let mut connection = self.connect().await?;
        let transaction = connection.client.transaction().await?;
        let tables = Tables::read(&transaction, &self.hostname).await?;
        Ok(tables.sessions())
    }

    /// Returns the accounts that can use this server now, but could not after the move.
    async fn stranded_accounts(&self) -> anyhow::Result<Vec<String>> {
        if Backend::read(&self.x2gosql)? == Backend::Sqlite {
            return Ok(Vec::new());
        }
        let connection = self.connect().await?;
        let rows = connection
            .client
            .query(ACCOUNTS, &[])
            .await
            .context("can't read the roles in PostgreSQL")?;
        let mut names = rows
            .iter()
            .map(|row| row.try_get(0))
            .collect::<Result<Vec<String>, _>>()?;
        names.retain(|name| !suits_sqlite(name));
        Ok(names)
    }

    /// Moves the sessions. Also moves those that an earlier run has left.
    ///
    /// After an error, nothing was moved. The only exception is a failure after x2goserver has
    /// changed to SQLite, which the error explains.
    pub async fn move_sessions(&self) -> anyhow::Result<Moved> {
        let mut connection = self.connect().await?;
        let transaction = connection.client.transaction().await?;
        transaction
            .batch_execute(LOCK)
            .await
            .context("can't lock the tables in PostgreSQL")?;
        // Programs that started earlier now wait for the lock, and would write to PostgreSQL later.
        if let Some(program) = running_writer(&self.proc)? {
            let unit = Distribution::of_this_host().x2goserver_unit();
            bail!(
                "{program} is running and writes to PostgreSQL; stop the service \
                 (systemctl stop {unit}), let users wait with logins, and try again"
            );
        }
        let tables = Tables::read(&transaction, &self.hostname).await?;
        Tables::delete(&transaction, &self.hostname).await?;
        // After an unfinished run, x2goserver already uses the rows in SQLite, so they are kept.
        let replaces_all = Backend::read(&self.x2gosql)? != Backend::Sqlite;
        tables
            .write(&self.session_database, replaces_all, &self.proc)
            .with_context(|| format!("can't write to {}", self.session_database.display()))?;
        replace(&self.x2gosql, select_sqlite)
            .with_context(|| format!("can't change {}", self.x2gosql.display()))?;
        transaction.commit().await.context(UNFINISHED)?;
        // Sessions that were starting have waited for the lock, and are written before it is free
        // again.
        let transaction = connection.client.transaction().await.context(UNFINISHED)?;
        transaction.batch_execute(LOCK).await.context(UNFINISHED)?;
        let left = Tables::read(&transaction, &self.hostname)
            .await
            .context(UNFINISHED)?;
        Ok(Moved {
            sessions: tables.sessions(),
            left: left.sessions(),
        })
    }

    async fn connect(&self) -> anyhow::Result<Connection> {
        let password = fs::read_to_string(&self.password_file).with_context(|| {
            let path = self.password_file.display();
            format!("can't read {path}; as root, copy it from another X2Go server of the farm")
        })?;
        let server = PostgresServer::read(&self.x2gosql)?;
        let password = password.trim_end();
        Ok(Connection::open(&server, ROLE, password, SETTINGS).await?)
    }
}

/// Returns a running program that writes to the session database.
fn running_writer(proc: &Path) -> anyhow::Result<Option<String>> {
    for entry in fs::read_dir(proc).context("can't list the processes")? {
        // A process may end at any time, and other entries have no command line.
        let Ok(line) = fs::read(entry?.path().join("cmdline")) else {
            continue;
        };
        let line = String::from_utf8_lossy(&line);
        // The interpreter and an option may come first.
        for word in line.split(['\0', ' ']).take(3) {
            let name = word.rsplit('/').next().unwrap_or_default();
            if WRITERS.contains(&name) {
                return Ok(Some(name.to_owned()));
            }
        }
    }
    Ok(None)
}

/// Returns the settings with `backend=sqlite` instead of another database.
fn select_sqlite(text: &str) -> String {
    let mut changed = String::new();
    let mut is_in_section = false;
    for line in text.split_inclusive('\n') {
        if line.trim_start().starts_with('[') {
            is_in_section = true;
        }
        let key = line.split_once('=').map(|(key, _)| key.trim());
        if key == Some("backend") && !is_in_section {
            changed += "backend=sqlite\n";
        } else {
            changed += line;
        }
    }
    changed
}

/// Replaces the text of a file in one step. Keeps its mode.
fn replace(path: &Path, change: impl FnOnce(&str) -> String) -> io::Result<()> {
    let path = path.canonicalize()?;
    let text = fs::read_to_string(&path)?;
    let new = path.with_extension("new");
    fs::copy(&path, &new)?;
    fs::write(&new, change(&text))?;
    fs::File::open(&new)?.sync_all()?;
    fs::rename(&new, &path)?;
    // Otherwise a power cut could undo this after the commit in PostgreSQL.
    if let Some(folder) = path.parent() {
        let _unsupported = fs::File::open(folder).and_then(|folder| folder.sync_all());
    }
    Ok(())
}

/// x2goserver's role with write access to the sessions of all users. Others, even superusers,
/// delete nothing: rewrite rules of the schema prevent it.
const ROLE: &str = "x2godbuser";
const ACCOUNTS: &str = "SELECT substr(rolname::text, 10) FROM pg_catalog.pg_roles WHERE rolname ~ '^x2gouser_' ORDER BY 1";
/// If this host fails during the move, PostgreSQL must release the locks soon, since no server of
/// the farm can start sessions until then.
const SETTINGS: &str = "SET lock_timeout = 10000; SET statement_timeout = 30000; \
    SET idle_in_transaction_session_timeout = 30000";
/// Readers are not blocked. Sessions of all servers wait for some milliseconds to start or change.
const LOCK: &str = "LOCK TABLE public.sessions, public.used_ports, public.mounts IN EXCLUSIVE MODE";
/// After a failure of the last steps.
const UNFINISHED: &str = "x2goserver uses SQLite now and has all sessions, but some may still be in \
    PostgreSQL, too; run this program again";
const WRITERS: [&str; 5] = [
    "x2gocleansessions",
    "x2gostartagent",
    "x2goresume-session",
    "x2gosuspend-session",
    "x2goterminate-session",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_that_write_sessions_are_found() {
        let proc = tempfile::tempdir().unwrap();
        let rows = [
            ("/usr/bin/perl\0-w\0/usr/sbin/x2gocleansessions\0", true),
            ("/usr/bin/perl\0/usr/bin/x2gostartagent\0800x600\0", true),
            ("x2gocleansessions", true),
            ("/usr/bin/perl\0/usr/bin/x2golistsessions\0", false),
            ("less\0-S\0+1\0x2gocleansessions\0", false),
            ("", false),
        ];
        let process = proc.path().join("17");
        fs::create_dir(&process).unwrap();
        fs::create_dir(proc.path().join("sys")).unwrap();
        for (line, expected) in rows {
            fs::write(process.join("cmdline"), line).unwrap();
            let found = running_writer(proc.path()).unwrap();
            assert_eq!(found.is_some(), expected, "{line:?}: {found:?}");
        }
    }

    #[test]
    fn sqlite_is_selected_without_other_changes() {
        let text = "# backend=x\n backend = postgres\n\n[postgres]\nhost=db\nbackend=y";
        let expected = "# backend=x\nbackend=sqlite\n\n[postgres]\nhost=db\nbackend=y";
        assert_eq!(select_sqlite(text), expected);
        // The last line counts.
        let twice = select_sqlite("backend=sqlite\nbackend=postgres\n");
        assert_eq!(twice, "backend=sqlite\nbackend=sqlite\n");
    }
}
