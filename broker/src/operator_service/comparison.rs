//! How the files of brokers differ, and which broker is behind. As in a push, only the revisions tell that. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use logins::sign_on::SETTINGS_FILE;
use proto::operator::{FileRevisions, HealthResponse};
use proto::{Code, Findings, NodeId, Problem};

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

/// How a broker's version of a file relates to another broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relation {
    /// Only the other broker has a change.
    Behind(Change),
    Ahead,
    /// Each has a change that the other one lacks. The value is that of the other broker.
    Conflict(Change),
    /// This broker has no such file.
    Missing,
    /// The revisions do not tell.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Pushed,
    /// No copy has noted it yet.
    Edited,
}

impl Relation {
    fn between(own: &HealthResponse, other: &HealthResponse, path: &str) -> Self {
        let Some((own, other)) = own.revisions.get(path).zip(other.revisions.get(path)) else {
            return Self::Unknown;
        };
        match (unseen_change(own, other), unseen_change(other, own)) {
            (None, Some(change)) => Self::Behind(change),
            (Some(_), None) => Self::Ahead,
            (Some(_), Some(change)) => Self::Conflict(change),
            (None, None) => Self::Unknown,
        }
    }

    fn has_missed_push(self) -> bool {
        matches!(
            self,
            Self::Behind(Change::Pushed) | Self::Conflict(Change::Pushed)
        )
    }
}

/// Returns what the first broker has, and the second one has never had.
fn unseen_change(own: &FileRevisions, other: &FileRevisions) -> Option<Change> {
    if own.ids.last().is_some_and(|id| !other.ids.contains(id)) {
        return Some(Change::Pushed);
    }
    own.is_edited?.then_some(Change::Edited)
}

/// Returns whether either broker has missed a push of the session profiles.
pub(crate) fn is_push_missed(one: &HealthResponse, other: &HealthResponse) -> bool {
    one.profile_files.iter().any(|path| {
        Relation::between(one, other, path).has_missed_push()
            || Relation::between(other, one, path).has_missed_push()
    })
}

/// Returns the files of a broker that differ from those of another one.
fn differing_files<'a>(
    own: &'a HealthResponse,
    other: &'a HealthResponse,
) -> BTreeMap<&'a str, Relation> {
    let related = |path: &'a String| (path.as_str(), Relation::between(own, other, path));
    let mut files = BTreeMap::new();
    let mut names = differing_settings(own, other);
    if have_other_profiles(own, other) {
        // One digest covers all files with profiles.
        let each = own.profile_files.iter().map(related);
        files.extend(each.filter(|(_, relation)| *relation != Relation::Unknown));
        names.extend(files.is_empty().then_some(PROFILES));
    }
    let sources = names.into_iter().filter_map(|name| own.sources.get(name));
    files.extend(sources.map(|file| related(&file.path)));
    let missing = other
        .settings
        .keys()
        .filter(|name| name.starts_with(BROKER_FOLDER) && !own.sources.contains_key(*name));
    files.extend(missing.map(|path| (path.as_str(), Relation::Missing)));
    files
}

/// Returns a warning for each broker that has missed a push of the session profiles, and notes for other differences.
pub(super) fn compare_files(brokers: &BTreeMap<NodeId, HealthResponse>) -> Findings {
    let mut found = Findings::default();
    // A broker that can't read its files has no settings to compare.
    let comparable = brokers.iter().filter(|(_, own)| !own.settings.is_empty());
    for (node, own) in comparable.clone() {
        let mut others_by_file = BTreeMap::<_, BTreeSet<_>>::new();
        for (other, theirs) in comparable.clone() {
            for (path, relation) in differing_files(own, theirs) {
                let is_urgent = |own, theirs: &HealthResponse| {
                    Relation::between(own, theirs, path).has_missed_push()
                        && theirs.profile_files.iter().any(|file| file == path)
                };
                let is_reported = match relation {
                    Relation::Ahead => false,
                    Relation::Behind(_) | Relation::Missing => true,
                    // Once for both brokers.
                    Relation::Conflict(_) | Relation::Unknown => {
                        node < other && !is_urgent(theirs, own)
                    }
                };
                let is_urgent = is_urgent(own, theirs);
                if is_urgent || is_reported {
                    let others = others_by_file.entry((!is_urgent, path, relation));
                    others.or_default().insert(other.as_str());
                }
            }
        }
        for ((is_note, path, relation), others) in others_by_file.into_iter().take(MAX_FILES) {
            let others = Vec::from_iter(others).join(", ");
            if is_note {
                found.notes.push(note(node, path, relation, &others));
            } else {
                found.problems.push(warning(node, path, relation, &others));
            }
        }
    }
    found
}

fn note(node: &NodeId, path: &str, relation: Relation, others: &str) -> String {
    match relation {
        Relation::Behind(_) => format!(
            "{node} is behind: {path} is newer on {others}; if that change is right, run on {others}: x2gobrokerctl push"
        ),
        Relation::Conflict(_) => format!("{path} has changed on both {node} and {others}; {MERGE}"),
        Relation::Missing => format!(
            "{node} lacks {path} of {others}; on {others}, delete it, or run: x2gobrokerctl push"
        ),
        Relation::Ahead | Relation::Unknown => {
            format!("{path} differs between {node} and {others}")
        }
    }
}

fn warning(node: &NodeId, path: &str, relation: Relation, others: &str) -> Problem {
    let missed = format!("{node} has missed a push, so it may admit users who were removed");
    let (text, remedy) = match relation {
        Relation::Conflict(_) => (
            format!("the file has changed on both {node} and {others}, and {missed}"),
            MERGE.to_owned(),
        ),
        _ => (missed, format!("run on {others}: x2gobrokerctl push")),
    };
    let problem = Problem::new(Code::PushMissed, text).with_remedy(remedy);
    problem.in_file(path).on_host(node.as_str())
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
const MERGE: &str = "make all changes on one of them, and run there: x2gobrokerctl push --overwrite; to see the differences first, add --dry-run";
/// For each broker. One command updates all its files.
const MAX_FILES: usize = 10;

#[cfg(test)]
mod tests {
    use proto::operator::{FileRevisions, SourceFile};

    use super::{BROKER_FOLDER, HealthResponse, NodeId, PROFILES, compare_files};

    /// Each word is a file: its name, which is `p` for the profiles; its content, or `?` if that is not compared; a digit for
    /// each revision; and `+` if it was edited since, `=` if it was not, or `?`. Without these, the broker has no revisions.
    fn broker(files: &str) -> HealthResponse {
        let mut health = HealthResponse::default();
        health.settings.insert("a key".to_owned(), Vec::new());
        for word in files.split(' ').map(str::as_bytes) {
            let path = format!("{BROKER_FOLDER}/{}", char::from(word[0]));
            let mut name = path.clone();
            if word[0] == b'p' {
                health.profiles = vec![word[1]];
                health.profile_files.push(path.clone());
                PROFILES.clone_into(&mut name);
            } else if word[1] != b'?' {
                health.settings.insert(path.clone(), vec![word[1]]);
            }
            if let [_, _, ids @ .., state] = word {
                let revisions = FileRevisions {
                    ids: ids.iter().map(|&id| id.into()).collect(),
                    is_edited: (*state != b'?').then_some(*state == b'+'),
                };
                health.revisions.insert(path.clone(), revisions);
            }
            health.sources.insert(name, SourceFile { path });
        }
        health
    }

    #[test]
    fn only_revisions_tell_which_broker_is_behind() {
        let missed = "has missed a push, so it may admit users who were removed";
        for (files, expected) in [
            (&["aX1+", "aX2="][..], String::new()),
            (&["aX", "aY"], "/a differs between b1 and b2".into()),
            (&["pX12=", "pY"], "/p differs between b1 and b2".into()),
            (&["aX1?", "aY1?"], "/a differs between b1 and b2".into()),
            (&["aX1+", "aY1="], "b2 is behind: /a is newer on b1".into()),
            (&["aX12?", "aY1?"], "b2 is behind: /a is newer on b1".into()),
            (&["pX1+", "pY1="], "b2 is behind: /p is newer on b1".into()),
            (&["aX1+", "aY1+"], "/a has changed on both b1 and b2".into()),
            (&["pX1+", "pY1+"], "/p has changed on both b1 and b2".into()),
            (
                &["aX12=", "aY13="],
                "/a has changed on both b1 and b2".into(),
            ),
            (&["pX12=", "pY1="], format!("warning: b2 {missed}")),
            (&["pX1=", "pY12+"], format!("warning: b1 {missed}")),
            (
                &["pX12=", "pY1+"],
                format!("warning: the file has changed on both b2 and b1, and b2 {missed}"),
            ),
            (&["pX12=", "pX12=", "pY1="], format!("warning: b3 {missed}")),
            (
                &["aX1+ bX1=", "aY1= bY12="],
                "b1 is behind: /b is newer on b2|b2 is behind: /a is newer on b1".into(),
            ),
            (&["aX bX", "aX"], "b2 lacks /b of b1".into()),
            (&["aX bX", "aX b? c?"], String::new()),
        ] {
            let named = |(number, files)| {
                let node = NodeId::parse(&format!("b{number}")).unwrap();
                (node, broker(files))
            };
            let found = compare_files(&(1..).zip(files.iter().copied()).map(named).collect());
            let warnings = found.problems.iter();
            let lines = warnings
                .map(|problem| format!("warning: {}", problem.text))
                .chain(found.notes)
                .map(|line| line.split(';').next().unwrap().replace(BROKER_FOLDER, ""));
            assert_eq!(Vec::from_iter(lines).join("|"), expected, "{files:?}");
        }
    }
}
