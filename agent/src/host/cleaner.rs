//! The process of x2gocleansessions.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Returns whether this folder in `/proc` is that of the cleaner.
pub fn is_cleaner(process: &Path) -> bool {
    // The kernel keeps 15 bytes of a name.
    fs::read(process.join("comm")).is_ok_and(|name| name == b"x2gocleansessio\n")
        && process.metadata().is_ok_and(|it| it.uid() == 0)
}
