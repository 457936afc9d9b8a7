//! The keys of desktop entries that x2gogetapps does not print.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use proto::reason_line;
use proto::screen::Locales;

use super::desktop_entry::{translated_value_of, value_of};

/// By the keys `Name` and `Exec`.
pub(super) struct EntryFiles(HashMap<[String; 2], EntryFile>);

pub(super) struct EntryFile {
    /// A name or a path.
    pub(super) icon: Option<String>,
    pub(super) working_folder: Option<String>,
    /// The name of the file, and the keys `GenericName` and `Keywords`.
    pub(super) keywords: String,
}

impl EntryFiles {
    /// Reads these folders and their direct subfolders, as x2gogetapps does. Earlier folders take precedence.
    pub(super) fn index(menus: &[PathBuf], locales: &Locales) -> Self {
        let paths = menus.iter().flat_map(|menu| children(menu));
        let paths = paths.flat_map(|path| children(&path).chain([path]));
        let mut files = HashMap::new();
        for path in paths
            .take(MAX_CHILDREN)
            .filter(|path| has_extension(path, &["desktop"]))
        {
            let entry = String::from_utf8_lossy_owned(read(&path));
            let value = |key| value_of(&entry, key).map(str::to_owned);
            let Some((name, exec)) = value("Name").zip(value("Exec")) else {
                continue;
            };
            let words =
                ["GenericName", "Keywords"].map(|key| translated_value_of(&entry, key, locales));
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            let words = Vec::from_iter(stem.into_iter().chain(words.into_iter().flatten()));
            files.entry([name, exec]).or_insert(EntryFile {
                icon: value("Icon"),
                working_folder: value("Path"),
                keywords: reason_line(&words.join(" ")),
            });
        }
        Self(files)
    }

    pub(super) fn find(&self, name: &str, exec: &str) -> Option<&EntryFile> {
        self.0.get(&[name, exec].map(str::to_owned))
    }
}

pub(super) fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .take(MAX_CHILDREN);
    entries.flatten().map(|entry| entry.path())
}

pub(super) fn has_extension(file: &Path, known: &[&str]) -> bool {
    file.extension()
        .is_some_and(|extension| known.iter().any(|known| extension == *known))
}

/// Returns nothing for a file that can't be read.
pub(super) fn read(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    if path.is_file() {
        let _or_empty =
            File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    }
    bytes
}

/// More than an icon may have, so that none is cut unnoticed.
const MAX_FILE_BYTES: u64 = 128 * 1024;
/// The largest themes have a few thousand icons in a folder.
const MAX_CHILDREN: usize = 10_000;
