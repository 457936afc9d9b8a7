//! Formats sessions like x2golistsessions(8).

use std::fmt::Write as _;
use std::time::Duration;

use proto::{NodeId, Session};

/// Returns a line for each session, with 16 fields as with an SQLite session database. The fields
/// that only the session's own server knows are empty: process, cookie, client and ports.
pub(super) fn format_all(sessions: &[(NodeId, Session)], since_epoch: Duration) -> String {
    let mut lines = String::new();
    for (node, session) in sessions {
        let started = session.started().unwrap_or(0);
        let _infallible = writeln!(
            lines,
            "|{id}|{display}|{node}|{state}|{started_at}|||||{last_used}|{user}|{age}|||",
            id = session.id,
            display = session.display().unwrap_or(0),
            state = session.state.letter(),
            started_at = local_time(started),
            last_used = local_time(session.last_used),
            user = session.user,
            age = since_epoch.as_secs().saturating_sub(started),
        );
    }
    lines
}

/// Empty after the year 9999, since IDs can contain any number.
fn local_time(time: u64) -> String {
    let local = times::local_date_time(time);
    local.map_or_else(String::new, |it| {
        it.strftime("%Y-%m-%dT%H:%M:%S").to_string()
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::{NodeId, Session, SessionId, SessionState, Username};

    #[test]
    fn lines_have_the_fields_of_x2golistsessions_without_secrets() {
        let session = |id: &str| Session {
            id: SessionId::parse(id).unwrap(),
            user: Username::parse("alice").unwrap(),
            state: SessionState::Suspended,
            last_used: 1_795_323_519,
            limits: proto::policy::Limits::default(),
            profile: None,
            client: proto::Client::default(),
        };
        let node = NodeId::parse("s2").unwrap();
        let sessions = [
            (
                node.clone(),
                session("alice-50-1795323502_stRTERMINAL_dp24"),
            ),
            (node, session("alice-51-18446744073709551615_stD")),
        ];
        let lines = super::format_all(&sessions, Duration::from_secs(1_795_323_536));
        let lines: Vec<Vec<&str>> = lines
            .lines()
            .map(|line| line.split('|').collect())
            .collect();
        let [first, second] = lines.try_into().unwrap();
        assert_eq!(first.len(), 16);
        assert_eq!(
            first[..5],
            ["", "alice-50-1795323502_stRTERMINAL_dp24", "50", "s2", "S"]
        );
        // The date depends on the time zone.
        assert!(
            first[5].ends_with(":22") && first[5].len() == 19,
            "{first:?}"
        );
        assert_eq!(first[6..10], [""; 4]);
        assert!(first[10].ends_with(":39"), "{first:?}");
        assert_eq!(first[11..], ["alice", "34", "", "", ""]);
        assert_eq!((second[5], second[12]), ("", "0"));
    }
}
