//! The profiles of sessions and reservations. The session database does not contain them, so they are
//! saved in a file for the next start of the agent.
//!
//! The file has a line `SESSION PROFILE` for each session. The line of a reservation has the word `reserved`, its
//! end in seconds since 1970, its user and its profile, separated by tabs. The lines of the [`History`] follow.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proto::{SessionId, SessionProfileId, Username};

use super::history::History;

/// What counts for the limits of profiles, and of suspended sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Profiles {
    pub(super) of_sessions: BTreeMap<SessionId, SessionProfileId>,
    /// Reservations that count for a limit, and when they end, in seconds since 1970.
    pub(super) reserved: BTreeMap<Username, (SessionProfileId, u64)>,
    pub(super) history: History,
}

/// Reads the file. Skips invalid lines. Blocks.
pub(super) fn load(path: &Path) -> Profiles {
    let text = runtime::files::read_optional(path).unwrap_or_else(|error| {
        let error = runtime::chain_text(&error);
        tracing::warn!(error, "sessions do not count for the limits of profiles");
        String::new()
    });
    let mut history = History::default();
    for line in text.lines() {
        let _of_another_kind = history.read_line(line);
    }
    Profiles {
        history,
        of_sessions: text.lines().filter_map(session).collect(),
        reserved: text.lines().filter_map(reservation).collect(),
    }
}

fn session(line: &str) -> Option<(SessionId, SessionProfileId)> {
    let (session, profile) = line.split_once(' ')?;
    let session = SessionId::parse(session).ok()?;
    Some((session, SessionProfileId::parse(profile).ok()?))
}

fn reservation(line: &str) -> Option<(Username, (SessionProfileId, u64))> {
    let (end, rest) = line.strip_prefix("reserved\t")?.split_once('\t')?;
    let (user, profile) = rest.split_once('\t')?;
    let profile = SessionProfileId::parse(profile).ok()?;
    Some((Username::parse(user).ok()?, (profile, end.parse().ok()?)))
}

/// Replaces the file. Blocks briefly: it is not synced, since sessions don't survive their host.
pub(super) fn store(path: &Path, profiles: &Profiles) {
    let sessions = profiles.of_sessions.iter();
    let sessions = sessions.map(|(session, profile)| format!("{session} {profile}\n"));
    let reserved = profiles.reserved.iter();
    let reserved =
        reserved.map(|(user, (profile, end))| format!("reserved\t{end}\t{user}\t{profile}\n"));
    let text: String = sessions
        .chain(reserved)
        .chain(profiles.history.lines())
        .collect();
    let replace = || {
        let new = path.with_extension("new");
        fs::write(&new, text)?;
        fs::rename(&new, path)
    };
    if let Err(error) = replace() {
        let path = path.display();
        tracing::warn!(%path, %error, "after a restart, sessions will not count for the limits of profiles");
    }
}

#[cfg(test)]
mod tests {
    use proto::{SessionId, SessionProfileId, Username};

    use super::{Profiles, load, store};

    #[test]
    fn released_file_is_read() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("profiles");
        for (version, session, profile) in [
            ("6c24205c", "bob-53-1798099642_stDMATE_dp24", "s1only"),
            ("94f91527", "alice-50-1798265966_stDMATE_dp24", "cad"),
        ] {
            std::fs::copy(format!("{released}/{version}/agent-state/profiles"), &file).unwrap();
            let session = SessionId::parse(session).unwrap();
            let profile = SessionProfileId::parse(profile).unwrap();
            let expected = Profiles {
                of_sessions: [(session, profile)].into(),
                ..Profiles::default()
            };
            assert_eq!(load(&file), expected);
        }
    }

    #[test]
    fn released_history_is_read_whole() {
        for released in [
            include_str!("../../../tests/data/released/5f1e0168/agent-state/profiles"),
            include_str!("../../../tests/data/released/d12844eb/agent-state/profiles"),
            include_str!("../../../tests/data/released/5d7334f9/agent-state/profiles"),
            include_str!("../../../tests/data/released/46f98cf0/agent-state/profiles"),
            include_str!("../../../tests/data/released/1fef7a42/agent-state/profiles"),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let file = folder.path().join("profiles");
            std::fs::write(&file, released).unwrap();
            store(&file, &load(&file));
            assert_eq!(std::fs::read_to_string(&file).unwrap(), released);
        }
    }

    #[test]
    fn profiles_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("profiles");
        assert_eq!(load(&file), Profiles::default());
        let session = SessionId::parse("alice-50-1795323502_stDMATE_dp24").unwrap();
        let profile = SessionProfileId::parse("CAD with GPU").unwrap();
        let profiles = Profiles {
            of_sessions: [(session, profile.clone())].into(),
            reserved: [(Username::parse("bob").unwrap(), (profile, 1_795_323_562))].into(),
            ..Profiles::default()
        };
        store(&file, &profiles);
        assert_eq!(load(&file), profiles);
    }
}
