//! The revisions of the shared files, as `x2gobroker-setup` publishes them for the daemon.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use proto::operator::FileRevisions;
use runtime::files;
use serde::{Deserialize, Serialize};

use super::own_settings::{Digest, OwnSettings};

/// Setup writes it after each copy and each update, so it needs no stable format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PublishedRevisions(pub BTreeMap<PathBuf, PublishedFile>);

#[derive(Debug, Serialize, Deserialize)]
pub struct PublishedFile {
    /// The oldest one first.
    pub ids: Vec<u64>,
    /// Of the last revision. None if only root can read the file.
    pub digests: Option<Vec<Digest>>,
}

impl PublishedRevisions {
    /// Returns None if this broker has taken part in no copy. Blocks.
    pub(crate) fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&files::read_up_to(path, MAX_BYTES).ok()?).ok()
    }

    /// Returns the revisions of these files, and whether each was edited since. Blocks.
    pub(crate) fn of_files<'a>(
        &self,
        own: &OwnSettings,
        paths: impl Iterator<Item = &'a Path>,
    ) -> HashMap<String, FileRevisions> {
        let describe = |path: &Path| match self.0.get(path) {
            Some(file) => FileRevisions {
                ids: file.ids.clone(),
                is_edited: file
                    .digests
                    .as_ref()
                    .and_then(|digests| is_edited(own, path, digests)),
            },
            // No copy replaces a link, so a link never gets a revision from one.
            None => FileRevisions {
                ids: Vec::new(),
                is_edited: (!path.is_symlink()).then(|| path.exists()),
            },
        };
        paths
            .map(|path| (path.display().to_string(), describe(path)))
            .collect()
    }
}

/// Returns None if the file can't be read.
fn is_edited(own: &OwnSettings, path: &Path, digests: &[Digest]) -> Option<bool> {
    if !files::exists(path).ok()? {
        return Some(own.differs(path, None, digests));
    }
    let content = files::read_up_to(path, MAX_BYTES).ok()?;
    Some(own.differs(path, Some(&content), digests))
}

pub const REVISIONS_FILE: &str = "/var/lib/x2gobroker-revisions/revisions.json";
/// More than 2,000 files with 200 revisions each need.
const MAX_BYTES: usize = 16 << 20;
