//! The workaround for print jobs in a session without a printer.
//!
//! x2goprint runs as root, and creates the user's spool folder if it is missing. X2Go Client could then mount no printer there.
//!
//! Symptom: after a print job in a browser, printing fails in X2Go Client. Affects x2goserver 4.1.0.6.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

/// `folder` is the session's folder, or the link to it.
pub(crate) fn create_folder(folder: &Path) {
    let spool = fs::canonicalize(folder).map(|folder| folder.with_file_name("spool"));
    let _exists = spool.and_then(|spool| DirBuilder::new().mode(0o700).create(spool));
}
