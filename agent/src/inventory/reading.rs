//! The sessions of this server as x2goserver's database contains them.
//!
//! Users can write any values into the database, so this module checks each column. Invalid rows are
//! skipped and counted.

use std::collections::BTreeMap;

use proto::{Secret, SessionId, SessionRecord, SessionState, Username};
use time::PrimitiveDateTime;
use time::macros::format_description;

/// The content of the session database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// Running and suspended sessions, sorted by ID. Their ages are 0, since they grow all the time.
    pub sessions: Vec<SessionRecord>,
    /// Rows for which the kernel confirms no session. Some are real, for example while the name service is down.
    pub unconfirmed: Vec<SessionRecord>,
    /// The accounts with which the kernel has confirmed the sessions.
    pub owners: BTreeMap<SessionId, Owner>,
    /// Offset of local time from UTC in seconds. x2goserver writes local times, with PostgreSQL
    /// those of the database host.
    pub utc_offset: i64,
    /// The number of skipped rows, by reason.
    pub skipped: BTreeMap<Skip, u32>,
}

/// The account that a session process runs as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub(super) uid: u32,
    /// The user of the session. Another account than `uid` if the session shows the desktop of `uid`.
    pub(super) user: Username,
}

/// Why a row is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skip {
    /// The session has ended, or has no process yet. In the second case, its user has a reservation if
    /// a broker placed it.
    NotRunning,
    /// The database account of another user has written the row.
    Forged,
    UnknownState,
    /// This column is invalid.
    Invalid(&'static str),
    /// The kernel does not confirm the session: the user has no such process.
    Unconfirmed,
    /// The database has more rows than the limits allow.
    TooMany,
}

impl Reading {
    /// Adds a session, or counts the skipped row.
    pub(super) fn add(&mut self, row: Result<SessionRecord, Skip>) {
        match row {
            Ok(record) => self.sessions.push(record),
            // Usual, so it is not counted.
            Err(Skip::NotRunning) => {}
            Err(reason) => *self.skipped.entry(reason).or_default() += 1,
        }
    }

    /// Returns when the state of a session last changed, in seconds since 1970-01-01 UTC. 0 if unknown.
    pub fn last_used(&self, record: &SessionRecord) -> u64 {
        seconds(&record.last_seen_at)
            .and_then(|local| local.saturating_sub(self.utc_offset).try_into().ok())
            .unwrap_or(0)
    }
}

/// Converts a time of a record to seconds of local time. None if it is invalid.
fn seconds(time: &str) -> Option<i64> {
    let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]");
    let time = PrimitiveDateTime::parse(time, format).ok()?;
    Some(time.assume_utc().unix_timestamp())
}

/// Returns the seconds from a time of a record until `local_now`. None if the time is invalid, 0 if it
/// is in the future.
///
/// Like in x2golistsessions, this is the difference of two local times, so it jumps with daylight
/// saving.
pub(super) fn age(time: &str, local_now: i64) -> Option<u64> {
    let age = local_now.saturating_sub(seconds(time)?);
    Some(u64::try_from(age).unwrap_or(0))
}

/// Checks a row of the table `sessions`. `column` returns the value of a column as text, or none
/// if it is null. The columns `started_at` and `last_seen_at` have local times in the format of
/// x2golistsessions, or null if they are invalid.
///
/// The column `server` proves nothing, since a host can be renamed. The kernel tells which sessions run here.
pub(super) fn parse_row(
    column: impl Fn(&'static str) -> Result<Option<String>, Skip>,
) -> Result<SessionRecord, Skip> {
    let row = Row { column };
    let state = match row.required("status")?.as_str() {
        "R" => SessionState::Running,
        "S" => SessionState::Suspended,
        "T" | "F" => return Err(Skip::NotRunning),
        _ => return Err(Skip::UnknownState),
    };
    let server = row.required("server")?;
    let id = SessionId::parse(&row.required("session_id")?).or(Err(Skip::Invalid("session_id")))?;
    if id.is_xpra() {
        // A row must not replace an xpra session.
        return Err(Skip::Invalid("session_id"));
    }
    let user = Username::parse(&row.required("uname")?).or(Err(Skip::Invalid("uname")))?;
    let pid = row.number("agent_pid")?;
    let cookie = row.text("cookie")?;
    let graphics_port = row.number("gr_port")?;
    let sound_port = row.number("sound_port")?;
    // They are missing until the session has a process.
    let (Some(session_agent_pid), Some(cookie), Some(graphics_port), Some(sound_port)) =
        (pid, cookie, graphics_port, sound_port)
    else {
        return Err(Skip::NotRunning);
    };
    let control_port = row.number::<i32>("tekictrl_port")?;
    let data_port = row.number::<i32>("tekidata_port")?;
    Ok(SessionRecord {
        session_agent_pid,
        id,
        display: row.number("display")?.ok_or(Skip::Invalid("display"))?,
        server,
        state,
        started_at: row.text("started_at")?.unwrap_or_default(),
        cookie: Secret::new(cookie),
        client: row.text("client")?.unwrap_or_default(),
        graphics_port,
        sound_port,
        last_seen_at: row.text("last_seen_at")?.unwrap_or_default(),
        user,
        age_seconds: 0,
        sshfs_port: row.number("fs_port")?,
        tekictrl_and_tekidata_ports: control_port.zip(data_port),
    })
}

/// Checks the values of a row.
struct Row<F> {
    column: F,
}

impl<F: Fn(&'static str) -> Result<Option<String>, Skip>> Row<F> {
    fn required(&self, name: &'static str) -> Result<String, Skip> {
        self.text(name)?.ok_or(Skip::Invalid(name))
    }

    /// Returns the value of a column, or none if it is null or empty.
    fn text(&self, name: &'static str) -> Result<Option<String>, Skip> {
        let text = (self.column)(name)?.filter(|text| !text.is_empty());
        let is_valid = |text: &String| {
            text.len() <= MAX_TEXT_BYTES && !text.chars().any(|c| c == '|' || c.is_control())
        };
        match text {
            Some(text) if !is_valid(&text) => Err(Skip::Invalid(name)),
            text => Ok(text),
        }
    }

    fn number<N: std::str::FromStr>(&self, name: &'static str) -> Result<Option<N>, Skip> {
        let text = self.text(name)?;
        text.map(|text| text.trim().parse())
            .transpose()
            .or(Err(Skip::Invalid(name)))
    }
}

/// More than a user can need on one server.
pub(super) const MAX_OF_USER: i64 = 200;

/// Far more sessions than one server can run.
pub(super) const MAX_ROWS: usize = 10_000;

/// The widest column of x2goserver's schema holds 500 characters.
const MAX_TEXT_BYTES: usize = 512;
