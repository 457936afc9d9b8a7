//! How the files of brokers differ, and which broker is behind. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use logins::sign_on::SETTINGS_FILE;
use proto::NodeId;
use proto::operator::HealthResponse;

use crate::config::BROKER_FOLDER;

pub(crate) fn have_other_profiles(one: &HealthResponse, other: &HealthResponse) -> bool {
    differ(&one.profiles, &other.profiles)
}

/// Returns the names of the settings that both brokers know, and that differ.
pub(crate) fn differing_settings<'a>(
    one: &'a HealthResponse,
    other: &HealthResponse,
) -> Vec<&'a str> {
    let differs = |(name, digest): &(&String, &Vec<u8>)| {
        other
            .settings
            .get(*name)
            .is_some_and(|theirs| theirs != *digest)
    };
    let mut names = Vec::from_iter(
        one.settings
            .iter()
            .filter(differs)
            .map(|(name, _)| name.as_str()),
    );
    names.sort_unstable();
    if let Some((one, other)) = one.pam.as_ref().zip(other.pam.as_ref()) {
        names.extend((one.code_separator != other.code_separator).then_some(CODE_SEPARATOR));
        names.extend((one.sign_on_digest != other.sign_on_digest).then_some(SETTINGS_FILE));
    }
    names
}

/// Returns a note for each broker and each file of which another broker has a later version.
pub(super) fn notes_on_files(brokers: &BTreeMap<NodeId, HealthResponse>) -> Vec<String> {
    let mut notes = Vec::new();
    // A version up to 0.4.0 names no files.
    for (node, own) in brokers
        .iter()
        .filter(|(_, own)| !own.sources.is_empty() && !own.settings.is_empty())
    {
        let mut newer = BTreeMap::<_, BTreeSet<_>>::new();
        for (other, theirs) in brokers {
            let lacks =
                |name: &&str| name.starts_with(BROKER_FOLDER) && !own.sources.contains_key(*name);
            let mut names = differing_settings(theirs, own);
            names.extend(have_other_profiles(own, theirs).then_some(PROFILES));
            names.extend(theirs.settings.keys().map(String::as_str).filter(lacks));
            for name in names {
                let modified_here = own.sources.get(name).map_or(0, |file| file.modified);
                if let Some(file) = theirs
                    .sources
                    .get(name)
                    .filter(|file| file.modified >= modified_here)
                {
                    newer.entry(&file.path).or_default().insert(other.as_str());
                }
            }
        }
        notes.extend(newer.into_iter().take(MAX_FILES).map(|(path, others)| {
            let others = Vec::from_iter(others).join(", ");
            if !path.starts_with(BROKER_FOLDER) || own.sources.contains_key(path) {
                format!("{node} is behind: {path} is newer on {others}; if that change is right, run there: x2gobroker-setup --push")
            } else {
                format!("{node} lacks {path} of {others}; delete it there, or run there: x2gobroker-setup --push")
            }
        }));
    }
    notes
}

pub(super) fn note_on_host_keys(brokers: &BTreeMap<NodeId, HealthResponse>) -> Option<String> {
    let (first, expected) = brokers
        .iter()
        .find(|(_, broker)| !broker.ssh_host_keys.is_empty())?;
    let others = brokers
        .iter()
        .filter(|(_, broker)| differ(&broker.ssh_host_keys, &expected.ssh_host_keys));
    let others = Vec::from_iter(others.map(|(node, _)| node.as_str())).join(", ");
    (!others.is_empty()).then(|| {
        format!(
            "the SSH host keys of {others} differ from those of {first}, so clients that use SSH refuse one of them under a \
             shared name; see SSH HOST KEYS in x2gobroker-setup(8)"
        )
    })
}

/// An empty digest is unknown.
fn differ(one: &[u8], other: &[u8]) -> bool {
    !one.is_empty() && !other.is_empty() && one != other
}

pub(super) const PROFILES: &str = "the session profiles";
pub(super) const CODE_SEPARATOR: &str = "the code separator";
/// For each broker. One command updates all its files.
const MAX_FILES: usize = 10;

#[cfg(test)]
mod tests {
    use proto::operator::SourceFile;

    use super::{BROKER_FOLDER, HealthResponse, NodeId, notes_on_files};

    /// Each word is a file: its name, its content or `?` if that is not compared, and its time.
    fn broker(files: &str) -> HealthResponse {
        let mut health = HealthResponse::default();
        for word in files.split(' ').map(str::as_bytes) {
            let path = format!("{BROKER_FOLDER}/{}", char::from(word[0]));
            health
                .settings
                .extend((word[1] != b'?').then(|| (path.clone(), vec![word[1]])));
            health.sources.insert(
                path.clone(),
                SourceFile {
                    path,
                    modified: word[2].into(),
                },
            );
        }
        health
    }

    #[test]
    fn broker_is_behind_with_an_older_or_a_missing_file() {
        for (first, second, expected) in [
            ("aX1", "aX2", &[][..]),
            (
                "aX1 bX2",
                "aY2 bY1",
                &[
                    "b1 is behind: /a is newer on b2",
                    "b2 is behind: /b is newer on b1",
                ],
            ),
            ("aX1 bX1", "aX1", &["b2 lacks /b of b1"]),
            ("aX1 bX2", "aX1 b?1 c?1", &[]),
        ] {
            let brokers = [("b1", first), ("b2", second)]
                .map(|(node, files)| (NodeId::parse(node).unwrap(), broker(files)));
            let notes = notes_on_files(&brokers.into());
            let found = notes
                .iter()
                .map(|note| note.split(';').next().unwrap().replace(BROKER_FOLDER, ""));
            assert_eq!(Vec::from_iter(found), expected);
        }
    }
}
