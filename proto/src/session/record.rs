//! The `|`-separated lines of `x2golistsessions`, which X2Go clients get as `SESSION_INFO:`.

use std::fmt;
use std::str::FromStr;

use super::id::SessionId;
use super::public::{Client, Session, SessionState};
use crate::{Secret, Username};

/// A session with all data that a client needs to resume it.
///
/// Contains the X cookie, so agents send it only to the broker that resumes the session. The
/// debug output hides the cookie. Texts contain neither `|` nor line breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRecord {
    /// PID of the session's X2Go agent process (field 1).
    pub session_agent_pid: u32,
    /// The session ID (field 2).
    pub id: SessionId,
    /// X display number (field 3).
    pub display: u32,
    /// Host name of the server (field 4). X2Go Client connects to this name.
    pub server: String,
    /// Running or suspended (field 5).
    pub state: SessionState,
    /// Start time in the server's format: `2026-11-22T04:58:23` (field 6).
    pub started_at: String,
    /// X authority cookie (field 7).
    pub cookie: Secret,
    /// Address of the last client (field 8).
    pub client: String,
    /// Port of the graphics channel (field 9).
    pub graphics_port: u32,
    /// Port of the sound channel (field 10).
    pub sound_port: u32,
    /// Time of the last change of the state (field 11).
    pub last_seen_at: String,
    /// The owner (field 12).
    pub user: Username,
    /// Seconds since the start (field 13).
    pub age_seconds: u64,
    /// Port of the file-sharing channel (field 14).
    pub sshfs_port: Option<u32>,
    /// Two ports that x2goserver lists only with SQLite (fields 15 and 16); -1 means none.
    pub tekictrl_and_tekidata_ports: Option<(i32, i32)>,
}

/// Why a line is not a valid session record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("a session record has {found} fields, not 14 or 16")]
    FieldCount { found: usize },
    #[error("field {number} of a session record ({name}) is invalid")]
    Field {
        /// Counted from 1, as x2golistsessions(8) does.
        number: usize,
        name: &'static str,
    },
}

impl SessionRecord {
    /// Returns the public data of the session.
    pub fn summary(&self) -> Session {
        Session {
            id: self.id.clone(),
            user: self.user.clone(),
            state: self.state,
            // Unknown: the record has only a local time.
            last_used: 0,
            limits: crate::v1::Limits::default(),
            profile: None,
            client: self.last_client(),
        }
    }

    /// The record does not tell a browser from X2Go Client.
    pub fn last_client(&self) -> Client {
        Client {
            address: self.client.parse().ok(),
            kind: crate::v1::ClientKind::X2go,
        }
    }

    /// Parses a line without its line break.
    pub fn parse(line: &str) -> Result<Self, RecordError> {
        let fields = Fields(line.split('|').collect());
        let found = fields.0.len();
        if found != 14 && found != 16 {
            return Err(RecordError::FieldCount { found });
        }
        let state = |text: &str| match text {
            "R" => Some(SessionState::Running),
            "S" => Some(SessionState::Suspended),
            _ => None,
        };
        let sshfs_port = |text: &str| match text {
            // Valid: the session has no such port.
            "" => Some(None),
            port => port.parse().ok().map(Some),
        };
        Ok(Self {
            session_agent_pid: fields.number(1, "agent pid")?,
            id: fields.get(2, "session ID", |text| SessionId::parse(text).ok())?,
            display: fields.number(3, "display")?,
            server: fields.text(4, "server")?,
            state: fields.get(5, "state", state)?,
            started_at: fields.text(6, "start time")?,
            cookie: Secret::new(fields.text(7, "cookie")?),
            client: fields.text(8, "client")?,
            graphics_port: fields.number(9, "graphics port")?,
            sound_port: fields.number(10, "sound port")?,
            last_seen_at: fields.text(11, "last time")?,
            user: fields.get(12, "user", |text| Username::parse(text).ok())?,
            age_seconds: fields.number(13, "age")?,
            sshfs_port: fields.get(14, "sshfs port", sshfs_port)?,
            tekictrl_and_tekidata_ports: match found {
                16 => Some((
                    fields.number(15, "tekictrl port")?,
                    fields.number(16, "tekidata port")?,
                )),
                _ => None,
            },
        })
    }

    /// Formats the line for a client, without a line break. X2Go Client connects to the address in
    /// field 4, so `server` must be the address that the client was given.
    pub fn line_for<'a>(&'a self, server: &'a str) -> impl fmt::Display + 'a {
        Line {
            record: self,
            server,
        }
    }
}

struct Fields<'a>(Vec<&'a str>);

impl Fields<'_> {
    /// Parses a field. It must not contain control characters.
    fn get<T>(
        &self,
        number: usize,
        name: &'static str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, RecordError> {
        number
            .checked_sub(1)
            .and_then(|idx| self.0.get(idx))
            .filter(|text| !text.chars().any(char::is_control))
            .and_then(|text| parse(text))
            .ok_or(RecordError::Field { number, name })
    }

    fn text(&self, number: usize, name: &'static str) -> Result<String, RecordError> {
        self.get(number, name, |text| Some(text.to_owned()))
    }

    fn number<N: FromStr>(&self, number: usize, name: &'static str) -> Result<N, RecordError> {
        self.get(number, name, |text| text.parse().ok())
    }
}

struct Line<'a> {
    record: &'a SessionRecord,
    server: &'a str,
}

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let r = self.record;
        write!(
            f,
            "{}|{}|{}|{}|",
            r.session_agent_pid, r.id, r.display, self.server
        )?;
        write!(
            f,
            "{}|{}|{}|",
            r.state.letter(),
            r.started_at,
            r.cookie.expose()
        )?;
        write!(f, "{}|{}|{}|", r.client, r.graphics_port, r.sound_port)?;
        write!(f, "{}|{}|{}|", r.last_seen_at, r.user, r.age_seconds)?;
        if let Some(port) = r.sshfs_port {
            write!(f, "{port}")?;
        }
        if let Some((control, data)) = r.tekictrl_and_tekidata_ports {
            write!(f, "|{control}|{data}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};

    use super::{RecordError, SessionRecord};

    // Recorded from x2golistsessions of x2goserver 4.1.0.3: PostgreSQL, then SQLite.
    const FOURTEEN: &str = "2245|alice-50-1795323502_stRTERMINAL_dp24|50|s1|S|2026-11-22T04:58:23|7f6f58b8d2090b344f5dfddadaf20900|10.77.0.20|49024|49025|2026-11-22T04:58:39|alice|34|49026";
    const SIXTEEN: &str = "2245|alice-50-1795323502_stRTERMINAL_dp24|50|s1|S|2026-11-22T04:58:23|7f6f58b8d2090b344f5dfddadaf20900|10.77.0.20|49024|49025|2026-11-22T04:58:39|alice|34|49026|-1|-1";

    #[test]
    fn lines_of_x2goserver_round_trip_byte_for_byte() {
        for line in [FOURTEEN, SIXTEEN] {
            let record = SessionRecord::parse(line).unwrap();
            assert_eq!(record.line_for(&record.server).to_string(), line);
        }
    }

    #[test]
    fn line_for_a_client_has_the_given_address() {
        let record = SessionRecord::parse(FOURTEEN).unwrap();
        let line = record.line_for("10.77.0.101").to_string();
        assert_eq!(line.split('|').nth(3), Some("10.77.0.101"));
    }

    #[test]
    fn debug_output_has_no_cookie() {
        let record = SessionRecord::parse(FOURTEEN).unwrap();
        assert!(!format!("{record:?}").contains("7f6f58b8"));
    }

    #[test]
    fn errors_name_the_invalid_field() {
        let with = |number: usize, value: &str| {
            let mut fields: Vec<&str> = FOURTEEN.split('|').collect();
            fields[number - 1] = value;
            SessionRecord::parse(&fields.join("|")).unwrap_err()
        };
        let too_few = SessionRecord::parse("").unwrap_err();
        assert_eq!(too_few, RecordError::FieldCount { found: 1 });
        for (number, name, value) in [
            (1, "agent pid", ""),
            (2, "session ID", "a b"),
            (5, "state", "T"),
            (9, "graphics port", "-1"),
            (12, "user", "../x"),
        ] {
            assert_eq!(with(number, value), RecordError::Field { number, name });
        }
    }

    /// Generates mostly valid lines. Each field is random text with a probability of 5 %.
    fn lines() -> impl Strategy<Value = String> {
        let random = proptest::option::weighted(0.05, "[ -~]{0,12}");
        let random_fields = proptest::collection::vec(random, 16);
        (random_fields, any::<u16>(), any::<bool>()).prop_map(|(random, number, sqlite)| {
            let fields = SIXTEEN.split('|').zip(random).map(|(valid, random)| {
                random.unwrap_or_else(|| valid.replace("49024", &number.to_string()))
            });
            fields
                .take(if sqlite { 16 } else { 14 })
                .collect::<Vec<_>>()
                .join("|")
        })
    }

    proptest! {
        #[test]
        fn parsing_never_panics_and_valid_lines_round_trip(line in lines()) {
            if let Ok(record) = SessionRecord::parse(&line) {
                let again = record.line_for(&record.server).to_string();
                prop_assert_eq!(SessionRecord::parse(&again), Ok(record));
            }
        }
    }
}
