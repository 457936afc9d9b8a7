//! Copies of the files that setup replaces. Only root can read them, and a retirement deletes them.

use std::path::{Path, PathBuf};

use provision::Change;
use runtime::files::{PRIVATE, directory_of};

/// Saves a file until its next replacement.
pub(crate) fn latest(path: &Path, content: &[u8]) -> [Change; 2] {
    save(place_of(path), content)
}

/// Saves a file under a name that no other content gets.
pub(crate) fn lasting(path: &Path, content: &[u8]) -> [Change; 2] {
    let digest = runtime::hex(&runtime::sha256::<4>(content));
    let saved = format!("{}.{digest}", place_of(path).display());
    save(saved.into(), content)
}

fn place_of(path: &Path) -> PathBuf {
    Path::new(PREVIOUS_FILES).join(path.strip_prefix("/").unwrap_or(path))
}

fn save(saved: PathBuf, content: &[u8]) -> [Change; 2] {
    let directory = Change::CreateDirectory {
        path: directory_of(&saved).into(),
        mode: 0o700,
    };
    [directory, Change::write(saved, content, PRIVATE)]
}

pub(crate) const PREVIOUS_FILES: &str = "/var/lib/x2gobroker-setup/previous";
