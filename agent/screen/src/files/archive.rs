//! A folder as a ZIP archive, which a thread writes only as fast as it is read.
//!
//! Symbolic links are stored as links, so they lead neither out of the folder nor into a loop. Each member is opened through
//! the descriptors of its folders, because other users may replace a folder by a link during the download.

use std::fs::{self, File, Metadata};
use std::io::{self, BufWriter, PipeReader, Read, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::thread::{self, JoinHandle};

use anyhow::{Result, ensure};
use nix::fcntl::OFlag;
use proto::{Text, text};

use super::folders::{open_folder, path_of};
use super::snapshot::Snapshot;
use super::zip::{Entry, ZipWriter};

/// Dropping it ends the thread.
pub(super) struct Archive {
    pipe: PipeReader,
    /// Returns a warning if the archive lacks anything.
    writer: JoinHandle<Result<Option<Text>>>,
    pub(super) estimated_size: u64,
}

/// A folder and all that is below it. Each path begins with the name of that folder.
struct Tree {
    top: File,
    members: Vec<(PathBuf, Metadata)>,
    skipped: Vec<PathBuf>,
    outward_links: Vec<PathBuf>,
}

impl Archive {
    pub(super) fn open(folder: &Path) -> Result<Self> {
        let tree = Tree::scan(folder)?;
        let (pipe, output) = io::pipe()?;
        Ok(Self {
            pipe,
            estimated_size: tree.estimated_size(),
            writer: thread::Builder::new().spawn(|| tree.write(BufWriter::new(output)))?,
        })
    }

    /// Fails unless the archive is complete. Returns a warning if it lacks files.
    pub(super) fn close(self) -> Result<Option<Text>> {
        drop(self.pipe);
        let written = self.writer.join().ok();
        written.ok_or_else(|| text!("The archive could not be written."))?
    }
}

impl Read for Archive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.pipe.read(buffer)
    }
}

impl Tree {
    fn scan(folder: &Path) -> Result<Self> {
        let name = folder
            .file_name()
            .filter(|name| is_portable(name.as_ref()))
            .ok_or_else(|| text!("A folder with this name can't be downloaded."))?;
        let mut tree = Self {
            top: open_folder(folder, OFlag::empty())?,
            members: Vec::new(),
            skipped: Vec::new(),
            outward_links: Vec::new(),
        };
        fs::read_dir(path_of(&tree.top))?;
        let mut pending = vec![(PathBuf::from(name), tree.top.metadata())];
        let mut n_found = 0;
        while let Some((name, metadata)) = pending.pop() {
            let Some(metadata) = metadata.ok().filter(|_| is_portable(&name)) else {
                tree.skipped.push(name);
                continue;
            };
            if metadata.is_dir() {
                let opened = tree.open_subfolder(&name);
                let Ok(entries) = opened.and_then(|folder| fs::read_dir(path_of(&folder))) else {
                    tree.skipped.push(name);
                    continue;
                };
                for entry in entries {
                    let entry = entry?;
                    n_found += 1;
                    ensure!(
                        n_found <= MAX_MEMBERS,
                        text!(
                            "This folder has more than 10,000 files and folders; pack it into an archive first."
                        )
                    );
                    pending.push((name.join(entry.file_name()), entry.metadata()));
                }
            }
            tree.members.push((name, metadata));
        }
        Ok(tree)
    }

    fn estimated_size(&self) -> u64 {
        let sizes = self.members.iter().map(|(name, metadata)| {
            let contents = if metadata.is_dir() { 0 } else { metadata.len() };
            contents + HEADER_BYTES + 2 * name.as_os_str().len() as u64
        });
        sizes.fold(0, u64::saturating_add)
    }

    fn write(mut self, output: impl Write) -> Result<Option<Text>> {
        let mut zip = ZipWriter::new(output);
        for (mut name, metadata) in std::mem::take(&mut self.members) {
            let Some(contents) = self.open_contents(&name, &metadata) else {
                self.skipped.push(name);
                continue;
            };
            if metadata.is_dir() {
                name.push("");
            }
            let modified = times::local_date_time(metadata.mtime().try_into().unwrap_or(0));
            let entry = Entry {
                name: name.as_os_str().as_bytes(),
                mode: metadata.mode(),
                modified: modified.unwrap_or_default(),
            };
            zip.add(&entry, contents).map_err(|error| {
                text!(
                    "{name}: {text}",
                    name = name.display().to_string(),
                    text = super::reason_of(&error)
                )
            })?;
        }
        zip.finish()?;
        let warnings = [
            list(self.skipped).map(|names| {
                text!(
                    "Left out because of their permissions, type or name: {names}.",
                    names
                )
            }),
            list(self.outward_links).map(|names| {
                text!(
                    "Stored without their contents, as links that lead out of the folder: {names}.",
                    names
                )
            }),
        ];
        Ok(warnings.into_iter().flatten().reduce(Text::then))
    }

    fn open_subfolder(&self, name: &Path) -> io::Result<File> {
        name.iter()
            .skip(1)
            .try_fold(self.top.try_clone()?, |parent, part| {
                open_folder(&path_of(&parent).join(part), OFlag::O_NOFOLLOW)
            })
    }

    /// Also notes a link that leads out of the folder.
    fn open_contents(&mut self, name: &Path, metadata: &Metadata) -> Option<Box<dyn Read>> {
        if metadata.is_dir() {
            return Some(Box::new(io::empty()));
        }
        let parent = self.open_subfolder(name.parent()?).ok()?;
        let path = path_of(&parent).join(name.file_name()?);
        if metadata.is_symlink() {
            let target = fs::read_link(path).ok()?;
            if leads_out(name, &target) {
                self.outward_links.push(name.to_owned());
            }
            Some(Box::new(io::Cursor::new(
                target.into_os_string().into_vec(),
            )))
        } else if metadata.is_file() {
            Some(Box::new(Snapshot::open(&path, OFlag::O_NOFOLLOW).ok()?))
        } else {
            None
        }
    }
}

/// Returns whether a link leaves the folder once that is extracted, as each absolute link does.
fn leads_out(link: &Path, target: &Path) -> bool {
    let n_subfolders = link.iter().count().saturating_sub(2);
    let step = |depth: usize, part| match part {
        Component::Normal(_) => Some(depth + 1),
        Component::CurDir => Some(depth),
        Component::ParentDir => depth.checked_sub(1),
        Component::RootDir | Component::Prefix(_) => None,
    };
    target.components().try_fold(n_subfolders, step).is_none()
}

fn list(mut paths: Vec<PathBuf>) -> Option<Text> {
    paths.sort();
    let names = paths.iter().take(MAX_NAMED);
    let names = Vec::from_iter(names.map(|name| name.to_string_lossy())).join(", ");
    match paths.len() {
        0 => None,
        1..=MAX_NAMED => Some(names.into()),
        n => Some(text!(
            "{names} and {count} more",
            names,
            count = (n - MAX_NAMED).to_string()
        )),
    }
}

/// On Windows, a name such as `..\x` would be extracted outside its folder.
fn is_portable(name: &Path) -> bool {
    let bytes = name.as_os_str().as_bytes();
    bytes.len() < MAX_PATH_BYTES && !bytes.contains(&b'\\')
}

/// The page has the same limit for uploads.
const MAX_MEMBERS: usize = 10_000;
const MAX_PATH_BYTES: usize = 4096;
const MAX_NAMED: usize = 5;
/// The headers, timestamps and descriptor of an entry.
const HEADER_BYTES: u64 = 120;
