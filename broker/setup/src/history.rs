//! The revisions from which each shared file descends, so that a copy can tell whether it would undo a change.
//!
//! A broker notes a revision when a copy in either direction finds a file changed. The revisions travel with the file. A copy
//! undoes nothing if the last revision here is among those of the source.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use broker::config::{Digest, OwnSettings, PublishedFile, PublishedRevisions, REVISIONS_FILE};
use provision::{
    Change, Content, Executor, FileFacts, Host, Owner, Plan, RunOptions, STATE_DIRECTORY,
};
use runtime::Clock;
use runtime::files::{PRIVATE, directory_of};
use serde::{Deserialize, Serialize};

use crate::output::{PROGRAM, warn};
use crate::permissions::Permissions;

/// Empty before the first copy. Later versions read it.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// Unused, but version 0.6.0 takes a file without it for damaged.
    was_source: bool,
    files: BTreeMap<PathBuf, FileHistory>,
}

#[derive(Default, Serialize, Deserialize)]
struct FileHistory {
    /// Of the file on this host.
    digests: Vec<Digest>,
    /// None if there is no file, and up to version 0.6.0.
    form: Option<Form>,
    revisions: Revisions,
}

/// What an admin can change in a file without changing a setting.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Form {
    /// The mode and the group ID on this host.
    permissions: (u32, u32),
    /// A digest.
    comments: String,
}

/// The oldest one first.
pub(crate) type Revisions = Vec<Revision>;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revision {
    /// None if it has come from a broker that keeps no revisions.
    host: Option<String>,
    /// When it was noted, in microseconds since 1970. This only tells revisions apart, so clocks need not agree.
    id: u64,
}

impl History {
    pub(crate) fn read(host: &Host) -> Result<Self> {
        host.file(HISTORY_FILE)?.map_or(Ok(Self::default()), |file| {
            serde_json::from_slice(&file.content)
                .with_context(|| format!("{HISTORY_FILE} is damaged; remove it, and check the next copy with --dry-run"))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns whether this file existed at the last copy in either direction.
    pub(crate) fn has_shared(&self, path: &Path) -> bool {
        let file = self.files.get(path);
        file.is_some_and(|file| !file.digests.is_empty())
    }

    pub(crate) fn revisions(&self) -> BTreeMap<PathBuf, Revisions> {
        let files = self.files.iter();
        files
            .map(|(path, file)| (path.clone(), file.revisions.clone()))
            .collect()
    }

    /// Adds a revision if a file was created, changed or removed on this host.
    pub(crate) fn note(
        &mut self,
        host: &str,
        own: &OwnSettings,
        path: &Path,
        content: Option<&[u8]>,
    ) {
        let file = self.files.entry(path.to_owned()).or_default();
        if own.differs(path, content, &file.digests) {
            file.add_revision(Some(host.to_owned()));
        }
        file.digests = own.digests(path, content);
        file.form.take_if(|_| content.is_none());
    }

    /// Adds a revision if the form of a file was changed on this host, and a copy spreads or undoes that. `after_copy` is
    /// None on the source, and for a removal.
    pub(crate) fn note_form(
        &mut self,
        host: &str,
        path: &Path,
        now: Option<&Form>,
        after_copy: Option<&Form>,
    ) {
        let file = self.files.entry(path.to_owned()).or_default();
        if let Some((before, now)) = file.form.as_ref().zip(now) {
            // A package update can make the same change on all brokers.
            let has_other_permissions = before.permissions != now.permissions
                && after_copy.is_none_or(|new| new.permissions != now.permissions);
            let has_other_comments = before.comments != now.comments
                && after_copy.is_none_or(|new| new.comments != now.comments);
            if has_other_permissions || has_other_comments {
                file.add_revision(Some(host.to_owned()));
            }
        }
        file.form = after_copy.or(now).cloned();
    }

    /// Returns the last revision here, unless the source has it.
    pub(crate) fn unknown_to_source(&self, path: &Path, theirs: &[Revision]) -> Option<&Revision> {
        let file = self.files.get(path)?;
        let last = file.revisions.last()?;
        (!theirs.contains(last)).then_some(last)
    }

    /// Returns whether the source has a revision that this host has never had.
    pub(crate) fn lacks_last_of(&self, path: &Path, theirs: &[Revision]) -> bool {
        !theirs.is_empty() && !self.descends_from(path, theirs)
    }

    pub(crate) fn descends_from(&self, path: &Path, theirs: &[Revision]) -> bool {
        let both = self.files.get(path).zip(theirs.last());
        both.is_some_and(|(file, last)| file.revisions.contains(last))
    }

    /// Returns the revisions here, if this host lacks one of the source that another host has made.
    pub(crate) fn if_behind_others(
        &self,
        path: &Path,
        theirs: &[Revision],
        source: &str,
    ) -> Option<Revisions> {
        let own = &self.files.get(path)?.revisions;
        let mut missed = theirs.iter().filter(|revision| !own.contains(revision));
        missed
            .any(|revision| revision.host.as_deref() != Some(source))
            .then(|| own.clone())
    }

    /// Notes that a file is now the source's.
    pub(crate) fn adopt(&mut self, path: &Path, digests: Vec<Digest>, theirs: &[Revision]) {
        let file = self.files.entry(path.to_owned()).or_default();
        file.digests = digests;
        file.revisions = theirs.to_vec();
    }

    pub(crate) fn store(&self) -> Result<[Change; 2]> {
        Ok([
            Change::CreateDirectory {
                path: STATE_DIRECTORY.into(),
                mode: 0o700,
            },
            Change::write(HISTORY_FILE, serde_json::to_vec(self)?, PRIVATE),
        ])
    }
}

/// Tells the daemon the revisions, for `doctor`. A copy is complete without that.
pub(crate) async fn publish(run: &RunOptions) {
    let publishing = async {
        let executor = Executor::new(PROGRAM, run).await?;
        executor.finish(plan_publication(&run.host())?).await
    };
    if !run.dry_run
        && let Err(error) = publishing.await
    {
        warn(format!(
            "doctor may name the wrong broker as behind: {error:#}"
        ));
    }
}

/// With a digest, the daemon could guess the secret in a file that it can't read.
fn plan_publication(host: &Host) -> Result<Plan> {
    let mut plan = Plan::default();
    let history = History::read(host)?;
    if history.is_empty() {
        return Ok(plan);
    }
    let owner = host.root_with_group("x2gobroker")?;
    let owner = owner.context("there is no group x2gobroker")?;
    let publish = |(path, file): (PathBuf, FileHistory)| {
        let is_readable = Permissions::for_copy(&host.path(&path))
            .is_ok_and(|permissions| permissions.lets_group_read(owner.group));
        let published = PublishedFile {
            ids: file.revisions.iter().map(|revision| revision.id).collect(),
            digests: (is_readable || file.digests.is_empty()).then_some(file.digests),
        };
        (path, published)
    };
    let published = PublishedRevisions(history.files.into_iter().map(publish).collect());
    let directory = Change::CreateDirectory {
        path: directory_of(REVISIONS_FILE.as_ref()).into(),
        mode: 0o755,
    };
    let file = Change::Write {
        path: REVISIONS_FILE.into(),
        content: Content(serde_json::to_vec(&published)?),
        mode: 0o640,
        owner: Some(owner),
    };
    plan.apply([directory, file], "");
    Ok(plan)
}

impl Form {
    pub(crate) fn new(content: &[u8], mode: u32, owner: Owner) -> Self {
        let text = String::from_utf8_lossy(content);
        let words = text.lines().flat_map(|line| {
            let words = line.split_whitespace();
            words.skip_while(|word| !word.starts_with(['#', ';']))
        });
        let comments = Vec::from_iter(words).join(" ");
        Self {
            permissions: (mode, owner.group),
            comments: runtime::hex(&runtime::sha256::<16>(comments.as_bytes())),
        }
    }

    pub(crate) fn from_file(file: &FileFacts) -> Self {
        Self::new(&file.content, file.mode, file.owner)
    }
}

impl FileHistory {
    fn add_revision(&mut self, host: Option<String>) {
        let id = Clock::system()
            .since_epoch()
            .as_micros()
            .try_into()
            .unwrap_or(u64::MAX);
        self.revisions.push(Revision { host, id });
        self.revisions
            .drain(..self.revisions.len().saturating_sub(MAX_REVISIONS));
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "a change that was made on {}",
            self.host
                .as_deref()
                .unwrap_or("a broker with an older version")
        )
    }
}

pub(crate) const HISTORY_FILE: &str = "/var/lib/x2gobroker-setup/history.json";
/// A broker that has missed more changes of one file needs `--overwrite`.
const MAX_REVISIONS: usize = 200;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use provision::Host;

    use super::{History, OwnSettings};

    const BROKERS: [&str; 2] = ["broker1", "broker2"];

    /// Returns the released history of a broker, after it has noted its files with this text added to each.
    fn released(broker: &str, added: &str) -> History {
        let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/released");
        let host = Host::below(&Path::new(data).join("46f98cf0/setup").join(broker));
        let own = OwnSettings {
            config_file: "/etc/x2go/x2gobroker.conf".into(),
            defaults_file: "/etc/x2go/broker/defaults.conf".into(),
            parts: Vec::new(),
            files: Vec::new(),
        };
        let mut history = History::read(&host).unwrap();
        for path in history.revisions().keys() {
            let content = std::fs::read_to_string(host.path(path)).unwrap() + added;
            history.note(broker, &own, path, Some(content.as_bytes()));
        }
        history
    }

    #[test]
    fn released_brokers_agree_and_each_can_push_an_edit() {
        let [first, second] = BROKERS.map(|broker| released(broker, ""));
        assert_eq!(first.revisions().len(), 6);
        assert!(first.revisions() == second.revisions());
        for (source, target) in BROKERS.into_iter().zip([second, first]) {
            let edited = released(source, "\n[new]\nkey = value\n");
            for (path, revisions) in edited.revisions() {
                let unchanged = &target.revisions()[&path];
                assert!(target.unknown_to_source(&path, &revisions).is_none());
                assert!(edited.unknown_to_source(&path, unchanged).is_some());
            }
        }
    }
}
