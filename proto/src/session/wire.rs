//! Conversions between sessions and their form in messages.

use super::{Client, RecordError, Session, SessionId, SessionRecord, SessionState};
use crate::node::WireError;
use crate::{SessionProfileId, Username, v1};

impl From<SessionState> for v1::SessionState {
    fn from(state: SessionState) -> Self {
        match state {
            SessionState::Running => Self::Running,
            SessionState::Suspended => Self::Suspended,
        }
    }
}

impl From<Session> for v1::Session {
    fn from(session: Session) -> Self {
        Self {
            id: session.id.as_str().to_owned(),
            user: session.user.as_str().to_owned(),
            state: v1::SessionState::from(session.state).into(),
            last_used: session.last_used,
            client_address: session
                .client
                .address
                .map(|address| address.to_string())
                .unwrap_or_default(),
            client_kind: session.client.kind.into(),
            limits: Some(session.limits).filter(|limits| !limits.is_empty()),
            profile: session.profile.map(|id| id.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::Session> for Session {
    type Error = WireError;

    fn try_from(wire: v1::Session) -> Result<Self, WireError> {
        Ok(Self {
            id: SessionId::parse(&wire.id).or(Err(WireError::new("Session", "id")))?,
            user: Username::parse(&wire.user).or(Err(WireError::new("Session", "user")))?,
            state: match v1::SessionState::try_from(wire.state) {
                Ok(v1::SessionState::Suspended) => SessionState::Suspended,
                // An unknown state is one of a later version. The session exists, so its user must not get a second one.
                Ok(v1::SessionState::Running) | Err(_) => SessionState::Running,
                Ok(v1::SessionState::Unspecified) => {
                    return Err(WireError::new("Session", "state"));
                }
            },
            last_used: wire.last_used,
            limits: wire.limits.unwrap_or_default(),
            client: Client {
                address: wire.client_address.parse().ok(),
                kind: wire.client_kind(),
            },
            profile: SessionProfileId::parse(&wire.profile).ok(),
        })
    }
}

/// Returns the line of x2golistsessions(8) with the cookie and the server's own address. Clients may get another
/// address.
impl From<SessionRecord> for String {
    fn from(record: SessionRecord) -> Self {
        record.line_for(&record.server).to_string()
    }
}

impl TryFrom<String> for SessionRecord {
    type Error = WireError;

    fn try_from(line: String) -> Result<Self, WireError> {
        Self::parse(&line).map_err(|error| {
            let field = match error {
                RecordError::Field { name, .. } => name,
                RecordError::FieldCount { .. } => "line",
            };
            WireError::new("SessionRecord", field)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::SessionRecord;

    #[test]
    fn agent_can_not_inject_a_second_line_into_an_answer() {
        let line = |client: &str| {
            format!("2245|alice-50-1_stRTERMINAL_dp24|50|s1|S||7f6f|{client}|1|2||alice|34|")
        };
        let record = SessionRecord::try_from(line("10.77.0.20")).unwrap();
        assert_eq!(String::from(record), line("10.77.0.20"));
        for (client, field) in [("x\nSERVER:evil:22", "client"), ("a|b", "line")] {
            let error = SessionRecord::try_from(line(client)).unwrap_err();
            assert_eq!(error.field, field);
        }
    }
}
