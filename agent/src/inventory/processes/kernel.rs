//! Facts about processes, from `/proc`.

use std::collections::{BTreeMap, BTreeSet};

use proto::{SessionId, SessionRecord};
use runtime::procfs::{self, Process, Status};

use crate::inventory::reading::{MAX_OF_USER, MAX_ROWS};

/// Why sessions can't be confirmed.
#[derive(Debug, thiserror::Error)]
pub enum ProcError {
    #[error(
        "the processes of users are hidden from the agent; add its account to the group in the \
         option gid= of the mount /proc, or mount it without hidepid="
    )]
    Hidden,
    #[error("the processes can't be listed")]
    Unlisted(#[from] std::io::Error),
}

/// Checks that processes of other users are visible.
pub(super) fn check_visibility() -> Result<(), ProcError> {
    procfs::shows_all().then_some(()).ok_or(ProcError::Hidden)
}

/// Returns the user ID of a session's process. None if it does not exist or does not belong to
/// this session.
pub(super) fn owner_of_session(record: &SessionRecord) -> Option<u32> {
    let process = Process::new(record.session_agent_pid);
    if !is_for_session(&process.command_line()?, record) {
        return None;
    }
    owner(&process.status()?)
}

/// Returns the sessions that processes name in their command lines, sorted. Limits apply to the owners of the processes,
/// so that no user can displace the sessions of another.
pub(in crate::inventory) fn claimed_sessions() -> Result<Vec<SessionId>, ProcError> {
    check_visibility()?;
    let mut of_owners = BTreeMap::<u32, BTreeSet<SessionId>>::new();
    for process in procfs::processes()? {
        if let Some((uid, id)) = claim(&process) {
            let ids = of_owners.entry(uid).or_default();
            if i64::try_from(ids.len()).is_ok_and(|n| n < MAX_OF_USER) {
                ids.insert(id);
            }
        }
    }
    let mut of_owners = Vec::from_iter(of_owners.into_values());
    of_owners.sort_by_key(BTreeSet::len);
    let ids = BTreeSet::from_iter(of_owners.into_iter().flatten().take(MAX_ROWS));
    Ok(Vec::from_iter(ids))
}

/// Returns the owner of a process, and the session that it names.
fn claim(process: &Process) -> Option<(u32, SessionId)> {
    let command_line = process.command_line()?;
    let mut arguments = command_line.split('\0');
    let id = arguments.find_map(|argument| argument.strip_prefix("X2GO-"))?;
    let id = SessionId::parse(id).ok()?;
    Some((owner(&process.status()?)?, id))
}

/// Returns whether a command line names the session and its display. The one of x2goagent ends
/// with `-name X2GO-SESSION :DISPLAY`.
fn is_for_session(command_line: &str, record: &SessionRecord) -> bool {
    let session = format!("X2GO-{}", record.id);
    let display = format!(":{}", record.display);
    let has = |wanted: &str| command_line.split('\0').any(|argument| argument == wanted);
    has(&session) && has(&display)
}

/// Returns the user ID in a `status` file. None if real, effective, saved and file system ID
/// differ, as in a setuid program.
fn owner(status: &Status) -> Option<u32> {
    let ids = Vec::from_iter(status.field("Uid")?.split_ascii_whitespace());
    let first = ids.first()?;
    if ids.iter().any(|id| id != first) {
        return None;
    }
    first.parse().ok()
}

#[cfg(test)]
mod tests {
    use proto::SessionRecord;

    use super::{Status, is_for_session, owner};

    #[test]
    fn command_line_must_name_session_and_display() {
        let line = "332|alice-50-1797530176_stRTERMINAL_dp24|50|s1|S|2026-12-17T17:56:17|\
            7c328fc503e13bf465e53fa3a7cb1236|10.77.0.20|36395|36396|2026-12-17T17:56:24|alice|47|\
            36397|-1|-1";
        let record = SessionRecord::parse(line).unwrap();
        // Recorded with x2goserver 4.1.0.3.
        let recorded = "x2goagent\0-nolisten\0tcp\0-nolisten\0tcp\0-R\0-auth\0\
            /home/alice/.Xauthority\0-geometry\x00800x600\0-name\0\
            X2GO-alice-50-1797530176_stRTERMINAL_dp24\0:50\0";
        let rows = [
            (recorded.to_owned(), true),
            (recorded.replace(":50", ":51"), false),
            (recorded.replace("_dp24", "_dp241"), false),
            (recorded.replace("X2GO-alice", "X2GO-bob"), false),
            (String::new(), false),
        ];
        for (command_line, expected) in rows {
            let found = is_for_session(&command_line, &record);
            assert_eq!(found, expected, "{command_line:?}");
        }
    }

    #[test]
    fn setuid_process_has_no_owner() {
        let rows = [
            (
                "Name:\tx\nUid:\t2001\t2001\t2001\t2001\nGid:\t1\t1\t1\t1\n",
                Some(2001),
            ),
            ("Uid:\t2002\t2001\t2001\t2001\n", None),
            ("Uid:\n", None),
            ("", None),
        ];
        for (status, expected) in rows {
            assert_eq!(owner(&Status(status.to_owned())), expected, "{status:?}");
        }
    }
}
