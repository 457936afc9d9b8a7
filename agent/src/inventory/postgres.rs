//! Reads the sessions of this server from a PostgreSQL database that several servers share.
//!
//! x2goserver sends no notifications. So the reader asks for the ID of the current transaction
//! snapshot, which changes with each commit and touches no table. Only after a change does it read
//! the rows, together with the snapshot that they belong to.
//!
//! Its role may only read the table `sessions`. The database sets `creator_id` to the role that
//! inserts a row, so a row with another user's name is recognised.

mod connection;
mod pgpass;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::{NodeId, SessionId, SessionRecord, Username};
use tokio::runtime::Handle;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Row, Statement};

use super::backend::PostgresServer;
use super::reading::{MAX_OF_USER, MAX_ROWS, Reading, Skip, parse_row};
pub use connection::ConnectError;
pub(crate) use connection::Connection;

/// What the agent needs to read a PostgreSQL database.
#[derive(Clone, Debug)]
pub struct PostgresAccess {
    /// This server.
    pub node: NodeId,
    /// File with the password of the role `x2gobroker`.
    pub password_file: PathBuf,
    /// Runs the connection.
    pub runtime: Handle,
}

/// Polls the session database of x2goserver.
#[derive(Debug)]
pub struct PostgresDatabase {
    server: PostgresServer,
    access: PostgresAccess,
    own: OwnRows,
    reader: Option<Reader>,
    next_poll: Option<Instant>,
    /// Time until the next poll, after a success or a failure.
    pause: Duration,
    shortage: Option<i64>,
}

/// Selects the rows that may belong to this server. A row keeps the name that its host had when the session started.
#[derive(Debug)]
struct OwnRows {
    /// The name of this server, and each host name that this process has seen. Only root can add one.
    names: BTreeSet<String>,
    /// Sessions that an earlier process has found here, perhaps under other names.
    earlier: Vec<String>,
}

/// Why the sessions can't be read.
#[derive(Debug, thiserror::Error)]
pub enum PostgresError {
    #[error(
        "x2goserver uses backend=postgres, but the agent can't read the password file {}",
        path.display()
    )]
    Password { path: PathBuf, source: io::Error },
    #[error("other users may read the password file {}; set its mode to 600", path.display())]
    PublicPassword { path: PathBuf },
    #[error("no line of the password file {} matches {wanted}; add one", path.display())]
    NoMatchingLine { path: PathBuf, wanted: String },
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("the PostgreSQL session database can't be read")]
    Query(#[from] tokio_postgres::Error),
    #[error("PostgreSQL on {host} does not answer within {TIMEOUT:?}")]
    Timeout { host: String },
}

impl PostgresDatabase {
    /// Creates a reader of the database on `server`.
    pub fn new(server: PostgresServer, access: PostgresAccess) -> Self {
        let names = [access.node.as_str(), access.node.short()];
        Self {
            own: OwnRows {
                names: names.map(str::to_owned).into(),
                earlier: Vec::new(),
            },
            server,
            access,
            reader: None,
            next_poll: None,
            pause: INTERVAL,
            shortage: None,
        }
    }

    /// Also reads these sessions, whichever server their rows name.
    #[must_use]
    pub fn with_earlier(mut self, sessions: &[SessionId]) -> Self {
        self.own.earlier = sessions.iter().map(ToString::to_string).collect();
        self
    }

    /// Returns the server of the database.
    pub fn server(&self) -> &PostgresServer {
        &self.server
    }

    /// Returns the number of free connections, if there were so few at the last poll that the agent keeps none.
    pub fn shortage(&self) -> Option<i64> {
        self.shortage
    }

    /// Reads the sessions if the database has changed. Does nothing during the pause after the last poll,
    /// unless a login waits (`is_requested`). Blocks for `TIMEOUT` at most.
    pub fn poll(
        &mut self,
        now: Instant,
        is_requested: bool,
    ) -> Result<Option<Reading>, PostgresError> {
        let host_name = nix::unistd::gethostname().ok();
        self.own
            .names
            .extend(host_name.and_then(|name| name.into_string().ok()));
        let is_due = self.next_poll.is_none_or(|at| at <= now);
        // Logins must not cause more attempts to connect.
        let skips_pause = is_requested && self.reader.is_some();
        if !(is_due || skips_pause) {
            return Ok(None);
        }
        let runtime = self.access.runtime.clone();
        let finished = runtime.block_on(async { tokio::time::timeout(TIMEOUT, self.read()).await });
        let polled = match finished {
            Ok(polled) => polled,
            Err(_elapsed) => Err(PostgresError::Timeout {
                host: self.server.host.clone(),
            }),
        };
        if let Err(error) = &polled {
            let longest = match error {
                error if error.is_refusal() => MAX_RETRY,
                PostgresError::Timeout { .. } => MAX_TIMEOUT_RETRY,
                _ => RETRY,
            };
            self.pause = (self.pause * 2).clamp(RETRY, longest);
        }
        // The agents of a farm must not poll at the same moment.
        let jitter = self.pause.mul_f64(fastrand::f64() / 4.0);
        self.next_poll = Some(tokio::time::Instant::now().into_std() + self.pause - jitter);
        polled
    }

    async fn read(&mut self) -> Result<Option<Reading>, PostgresError> {
        // The reader is only put back after a success. Otherwise its connection is closed.
        let mut reader = match self.reader.take() {
            Some(reader) if !reader.connection.client.is_closed() => reader,
            _ => Reader::connect(&self.server, &self.access).await?,
        };
        let began = tokio::time::Instant::now();
        let reading = reader.read(&mut self.own).await?;
        self.pause = match &reading {
            Some(_) => (began.elapsed() * READ_SHARE).clamp(INTERVAL, MAX_PAUSE),
            None => INTERVAL,
        };
        self.shortage = Some(reader.n_free).filter(|n_free| *n_free < MIN_FREE_CONNECTIONS);
        if self.shortage.is_some() {
            // Like x2goserver, which needs the remaining connections, it opens one for each poll.
            self.pause = MAX_PAUSE;
        } else {
            self.reader = Some(reader);
        }
        Ok(reading)
    }
}

impl PostgresError {
    /// Returns whether the server answers, but refuses the agent. Frequent attempts would only
    /// cause load there.
    fn is_refusal(&self) -> bool {
        let (Self::Connect(ConnectError::Refused { source: error, .. }) | Self::Query(error)) =
            self
        else {
            return false;
        };
        let temporary = [
            SqlState::CANNOT_CONNECT_NOW,
            SqlState::ADMIN_SHUTDOWN,
            SqlState::TOO_MANY_CONNECTIONS,
        ];
        error.code().is_some_and(|code| !temporary.contains(code))
    }
}

/// A connection with its prepared queries.
#[derive(Debug)]
struct Reader {
    connection: Connection,
    /// How many connections the server had left after this one.
    n_free: i64,
    snapshot_query: Statement,
    sessions_query: Statement,
    /// The ID of the snapshot that was read last.
    last_snapshot: String,
}

impl Reader {
    async fn connect(
        server: &PostgresServer,
        access: &PostgresAccess,
    ) -> Result<Self, PostgresError> {
        let text = read_password(&access.password_file)?;
        let password = match pgpass::password_in(&text, server, ROLE) {
            Some(password) => password,
            None if pgpass::has_entries(&text) => {
                return Err(PostgresError::NoMatchingLine {
                    path: access.password_file.clone(),
                    wanted: format!("{}:{}:x2go_sessions:{ROLE}", server.host, server.port),
                });
            }
            // The file has only the password.
            None => text,
        };
        let connection = Connection::open(server, ROLE, &password, SETTINGS).await?;
        let client = &connection.client;
        let free: i64 = client.query_one(FREE_CONNECTIONS, &[]).await?.try_get(0)?;
        let snapshot_query = client.prepare(SNAPSHOT).await?;
        let sessions_query = client.prepare(SESSIONS).await?;
        Ok(Self {
            connection,
            n_free: free,
            snapshot_query,
            sessions_query,
            last_snapshot: String::new(),
        })
    }

    /// Returns the sessions if anything was committed since the last call.
    async fn read(&mut self, own: &mut OwnRows) -> Result<Option<Reading>, PostgresError> {
        let client = &self.connection.client;
        let snapshot: String = client
            .query_one(&self.snapshot_query, &[])
            .await?
            .try_get(0)?;
        if snapshot == self.last_snapshot {
            return Ok(None);
        }
        let names = Vec::from_iter(&own.names);
        let rows = client
            .query(&self.sessions_query, &[&names, &own.earlier])
            .await?;
        let mut reading = Reading::default();
        // There is a first row even without sessions.
        if let Some(first) = rows.first() {
            self.last_snapshot = first.try_get("snapshot")?;
            reading.utc_offset = first.try_get("utc_offset")?;
        }
        if rows.len() > MAX_ROWS {
            reading.add(Err(Skip::TooMany));
        }
        for row in rows.iter().take(MAX_ROWS) {
            let nth: Option<i64> = row.try_get("nth_of_creator")?;
            match nth {
                // The row of a server without sessions.
                None => {}
                Some(nth) if nth > MAX_OF_USER => reading.add(Err(Skip::TooMany)),
                Some(_) => reading.add(record(row)),
            }
        }
        // Usually none is left, which keeps the query cheap.
        own.earlier.retain(|id| {
            let mut sessions = reading.sessions.iter();
            sessions.any(|it| it.id.as_str() == id && !own.names.contains(&it.server))
        });
        Ok(Some(reading))
    }
}

fn record(row: &Row) -> Result<SessionRecord, Skip> {
    let column = |name| {
        row.try_get::<_, Option<String>>(name)
            .or(Err(Skip::Invalid(name)))
    };
    let record = parse_row(column)?;
    let creator = column("creator_id")?.unwrap_or_default();
    let writer = creator.strip_prefix("x2gouser_").unwrap_or_default();
    // Sessions that show a desktop are written by the user of the desktop.
    let is_by_watched_user = Username::parse(writer)
        .is_ok_and(|writer| record.summary().watched_user() == Some(&writer.stored()));
    if writer == record.user.as_str() || is_by_watched_user {
        Ok(record)
    } else {
        Err(Skip::Forged)
    }
}

fn read_password(path: &Path) -> Result<String, PostgresError> {
    let unreadable = |source| PostgresError::Password {
        path: path.to_owned(),
        source,
    };
    let file = File::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode();
    let mut text = String::new();
    file.take(MAX_PASSWORD_BYTES)
        .read_to_string(&mut text)
        .map_err(unreadable)?;
    if mode & 0o077 != 0 {
        return Err(PostgresError::PublicPassword {
            path: path.to_owned(),
        });
    }
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// The database role of all agents of a farm.
const ROLE: &str = "x2gobroker";
const SETTINGS: &str = "SET default_transaction_read_only = on; SET statement_timeout = 2000";

/// The connections that x2goserver can still open.
const FREE_CONNECTIONS: &str = "SELECT current_setting('max_connections')::int8 \
    - current_setting('superuser_reserved_connections')::int8 \
    - (SELECT coalesce(sum(numbackends), 0)::int8 FROM pg_stat_database)";

/// Also available before PostgreSQL 13, unlike `pg_current_snapshot()`.
const SNAPSHOT: &str = "SELECT txid_current_snapshot()::text";

/// Returns at least one row, which contains the snapshot. All values are text, as the checks
/// expect. `to_jsonb` returns null for columns that older versions of x2goserver lack.
///
/// A user can insert any number of rows, with any name in them. They must not displace the
/// sessions of others, so the query counts them by role. Nor may they fill the memory: texts can have
/// up to 1 GB.
const SESSIONS: &str = "SELECT txid_current_snapshot()::text AS snapshot, \
        extract(timezone FROM now())::int8 AS utc_offset, own.* \
    FROM (SELECT 1) AS always LEFT JOIN ( \
        SELECT session_id::text, display::text, uname::text, server::text, creator_id::text, \
            host(client) AS client, status::text, cookie::text, agent_pid::text, gr_port::text, \
            sound_port::text, fs_port::text, \
            to_jsonb(sessions) ->> 'tekictrl_port' AS tekictrl_port, \
            to_jsonb(sessions) ->> 'tekidata_port' AS tekidata_port, \
            to_char(init_time, 'YYYY-MM-DD\"T\"HH24:MI:SS') AS started_at, \
            to_char(last_time, 'YYYY-MM-DD\"T\"HH24:MI:SS') AS last_seen_at, \
            row_number() OVER (PARTITION BY creator_id ORDER BY session_id) AS nth_of_creator \
        FROM public.sessions WHERE (server = ANY($1) OR session_id = ANY($2)) \
            AND status NOT IN ('T', 'F') \
            AND octet_length(session_id) <= 500 AND octet_length(uname) <= 500 \
    ) AS own ON own.nth_of_creator <= 201 \
    ORDER BY own.session_id LIMIT 10001";

/// Changes must be visible within 250 ms.
const INTERVAL: Duration = Duration::from_millis(100);
/// Reading takes 5 % of the time at most, since all servers read the same database.
const READ_SHARE: u32 = 20;
/// The longest time between polls of a database that takes long to read.
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Limit of a poll, with a new connection.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time between attempts while the server can't be reached.
const RETRY: Duration = Duration::from_secs(1);
/// The longest time between attempts while the server refuses the agent.
const MAX_RETRY: Duration = Duration::from_secs(30);
/// The longest time between attempts while the server does not answer. If the name service is the
/// cause, each attempt occupies a thread until that gives up, usually for 10 s.
const MAX_TIMEOUT_RETRY: Duration = Duration::from_secs(5);
/// x2goserver opens a connection for each query, and needs several for each new session.
const MIN_FREE_CONNECTIONS: i64 = 10;
/// Enough for a `.pgpass` with hundreds of lines.
const MAX_PASSWORD_BYTES: u64 = 64 * 1024;
