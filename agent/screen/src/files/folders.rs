//! The user's folders, and what is in them.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use nix::fcntl::OFlag;
use proto::text;
use serde::{Deserialize, Serialize};

/// A path or a name, which need not be UTF-8. In JSON, each of its bytes is one character.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct RawPath(pub(super) PathBuf);

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Listing {
    pub(super) folder: RawPath,
    entries: Vec<Entry>,
    /// How many more names match the filter.
    n_omitted: usize,
}

#[derive(Debug, PartialEq, Serialize)]
struct Entry {
    name: RawPath,
    /// None for a folder.
    size: Option<u64>,
}

impl Listing {
    /// Lists the files and folders whose names contain `filter`, in any case. Hidden ones need a filter that starts with
    /// a dot. Folders come first, so a list that is cut loses files.
    pub(super) fn read(folder: &Path, filter: &str) -> Result<Self> {
        let filter = filter.to_lowercase();
        let mut names = BTreeSet::new();
        let mut n_omitted = 0;
        let mut n_files = 0;
        let mut n_bytes = 0;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let lower = name.to_string_lossy().to_lowercase();
            if lower.contains(&filter) && (filter.starts_with('.') || !lower.starts_with('.')) {
                let is_file = !is_folder(&entry);
                n_files += usize::from(is_file);
                n_bytes += name.len();
                names.insert((is_file, lower, name));
            }
            while (n_files > MAX_FILES || names.len() > MAX_ENTRIES || n_bytes > MAX_NAME_BYTES)
                && let Some((is_file, _, name)) = names.pop_last()
            {
                n_files -= usize::from(is_file);
                n_bytes -= name.len();
                n_omitted += 1;
            }
        }
        let entry = |(_, _, name): (bool, String, OsString)| {
            let found = fs::metadata(folder.join(&name)).ok()?;
            (found.is_file() || found.is_dir()).then(|| Entry {
                name: RawPath(name.into()),
                size: found.is_file().then_some(found.len()),
            })
        };
        Ok(Self {
            folder: RawPath(folder.to_owned()),
            entries: names.into_iter().filter_map(entry).collect(),
            n_omitted,
        })
    }
}

impl From<RawPath> for String {
    fn from(path: RawPath) -> Self {
        path.0
            .as_os_str()
            .as_bytes()
            .iter()
            .copied()
            .map(char::from)
            .collect()
    }
}

impl TryFrom<String> for RawPath {
    type Error = std::char::TryFromCharError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = text.chars().map(u8::try_from).collect::<Result<_, _>>()?;
        Ok(Self(OsString::from_vec(bytes).into()))
    }
}

/// Calls stat(2) only for links, since a file server takes long for thousands of calls.
fn is_folder(entry: &fs::DirEntry) -> bool {
    let kind = entry.file_type();
    kind.is_ok_and(|kind| kind.is_dir() || (kind.is_symlink() && entry.path().is_dir()))
}

/// Returns a descriptor that only serves to reach the entries of a folder.
pub(super) fn open_folder(path: &Path, flags: OFlag) -> io::Result<File> {
    let flags = flags | OFlag::O_PATH | OFlag::O_DIRECTORY;
    File::options()
        .read(true)
        .custom_flags(flags.bits())
        .open(path)
}

/// Returns a path that leads to an open file or folder, whatever happens to its name.
pub(super) fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

pub(super) fn home() -> Result<PathBuf> {
    std::env::home_dir().ok_or_else(|| text!("You have no home folder.").into())
}

/// Returns the folder whose files the desktop shows, or else the home folder.
pub(super) fn desktop() -> Result<PathBuf> {
    let home = home()?;
    let settings = fs::read_to_string(home.join(".config/user-dirs.dirs")).unwrap_or_default();
    let desktop = home.join(desktop_in(&settings));
    Ok(if desktop.is_dir() { desktop } else { home })
}

/// Parses user-dirs.dirs(5). The result is absolute, or relative to the home folder.
pub(super) fn desktop_in(settings: &str) -> &str {
    let mut values = settings
        .lines()
        .filter_map(|line| line.strip_prefix("XDG_DESKTOP_DIR="));
    let value = values
        .next_back()
        .map_or("Desktop", |value| value.trim().trim_matches('"'));
    value
        .strip_prefix("$HOME")
        .map_or(value, |rest| rest.trim_start_matches('/'))
}

/// Nobody reads more; the filter finds the others.
const MAX_FILES: usize = 1000;
const MAX_ENTRIES: usize = 10_000;
/// A byte takes up to six in JSON, and the page accepts frames of 4 MiB.
const MAX_NAME_BYTES: usize = 600_000;
