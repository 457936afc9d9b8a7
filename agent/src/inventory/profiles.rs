//! The profiles of sessions. The session database does not contain them, so they are
//! saved in a file for the next start of the agent.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use proto::{SessionId, SessionProfileId};

/// The profiles of sessions.
pub(super) type Profiles = BTreeMap<SessionId, SessionProfileId>;

/// Reads the file, which has a line `SESSION PROFILE` for each session. Skips invalid lines. Blocks.
pub(super) fn load(path: &Path) -> Profiles {
    let text = runtime::files::read_optional(path).unwrap_or_else(|error| {
        let error = runtime::chain_text(&error);
        tracing::warn!(error, "sessions do not count for the limits of profiles");
        String::new()
    });
    text.lines()
        .filter_map(|line| {
            let (session, profile) = line.split_once(' ')?;
            let session = SessionId::parse(session).ok()?;
            Some((session, SessionProfileId::parse(profile).ok()?))
        })
        .collect()
}

/// Replaces the file. Blocks.
pub(super) fn store(path: &Path, profiles: &Profiles) {
    let text: String = profiles
        .iter()
        .map(|(session, profile)| format!("{session} {profile}\n"))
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
    use proto::{SessionId, SessionProfileId};

    use super::{Profiles, load, store};

    #[test]
    fn released_file_is_read() {
        let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/released");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("profiles");
        std::fs::copy(format!("{released}/6c24205c/agent-state/profiles"), &file).unwrap();
        let session = SessionId::parse("bob-53-1798099642_stDMATE_dp24").unwrap();
        let profile = SessionProfileId::parse("s1only").unwrap();
        assert_eq!(load(&file), Profiles::from([(session, profile)]));
    }

    #[test]
    fn profiles_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("profiles");
        assert_eq!(load(&file), Profiles::new());
        let session = SessionId::parse("alice-50-1795323502_stDMATE_dp24").unwrap();
        let profile = SessionProfileId::parse("CAD with GPU").unwrap();
        let profiles = Profiles::from([(session, profile)]);
        store(&file, &profiles);
        assert_eq!(load(&file), profiles);
    }
}
