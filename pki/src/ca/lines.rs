//! Lists of the CA, with an entry in each line.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::LogLimit;
use runtime::files::{self, FileError, PRIVATE};

/// An entry of a list. Its `Display` is the line.
pub(super) trait Entry: fmt::Display + Sized {
    fn parse(line: &str) -> Option<Self>;

    /// Whether a later version has added words, which have no effect here.
    fn has_unknown_words(&self) -> bool {
        false
    }
}

/// A list.
#[derive(Debug)]
pub(super) struct List<T> {
    pub(super) entries: Vec<T>,
    /// Lines that are not understood. They stay in the file, since a later version may have written them.
    pub(super) unclear: Vec<String>,
}

impl<T: Entry> List<T> {
    /// Reads a list, and warns of lines that are not understood.
    pub(super) fn read(path: &Path) -> Result<Self, FileError> {
        let text = files::read_optional_up_to(path, MAX_LIST_BYTES)?;
        let mut list = Self {
            entries: Vec::new(),
            unclear: Vec::new(),
        };
        for (number, line) in (1..).zip(text.lines()) {
            if line.trim().is_empty() {
                continue;
            }
            let Some(entry) = T::parse(line) else {
                warn(path, number);
                list.unclear.push(line.to_owned());
                continue;
            };
            if entry.has_unknown_words() {
                warn(path, number);
            }
            list.entries.push(entry);
        }
        Ok(list)
    }
}

/// Replaces a list, unless it could not be read afterwards.
pub(super) fn write_lines(
    path: &Path,
    entries: &[impl Entry],
    unclear: &[String],
) -> Result<(), FileError> {
    let unclear = unclear.iter().map(|line| format!("{line}\n"));
    let entries = entries.iter().map(|entry| format!("{entry}\n"));
    let text: String = unclear.chain(entries).collect();
    if text.len() > MAX_LIST_BYTES {
        let (path, limit) = (path.display(), MAX_LIST_BYTES >> 20);
        return Err(FileError::new(format!(
            "{path} would be larger than {limit} MB"
        )));
    }
    files::write_file(path, text, PRIVATE)
}

/// The size of the list of leaves at which no more are issued: about 17,000 members, each with four. If all are
/// revoked, members can still read the list of revocations.
pub const MAX_ISSUED_BYTES: usize = 6 << 20;
/// Leaves room to revoke all of them.
pub(super) const MAX_LIST_BYTES: usize = 4 * MAX_ISSUED_BYTES;

/// Warns at most once an hour, since the CA service reads its lists with each call.
fn warn(path: &Path, line: usize) {
    static WARNINGS: LogLimit<PathBuf> = LogLimit::new(Duration::from_secs(60 * 60));
    if WARNINGS.record(path.to_owned()).is_some() {
        tracing::warn!(
            "{}:{line}: this line is not understood, so it permits nothing; correct it, or update \
             x2gobroker-ca",
            path.display()
        );
    }
}
