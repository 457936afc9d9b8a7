//! A folder as a ZIP archive, which a thread writes only as fast as it is read.
//!
//! Symbolic links are stored as links, so they lead neither out of the folder nor into a loop.

use std::fs::{self, Metadata};
use std::io::{self, BufWriter, PipeReader, Read, Write};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

use anyhow::{Context as _, Result, anyhow, ensure};
use flate2::Compression;
use flate2::write::DeflateEncoder;
use nix::fcntl::OFlag;
use rawzip::path::EntryPath;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, ZipArchiveWriter};

use super::snapshot::Snapshot;

/// Dropping it ends the thread.
pub(super) struct Archive {
    pipe: PipeReader,
    /// Returns the names that it has left out.
    writer: JoinHandle<Result<Vec<PathBuf>>>,
    pub(super) estimated_size: u64,
}

/// A folder and all that is below it.
struct Tree {
    /// The folder's parent. The other paths are relative to it.
    base: PathBuf,
    members: Vec<(PathBuf, Metadata)>,
    skipped: Vec<PathBuf>,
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
    pub(super) fn close(self) -> Result<Option<String>> {
        drop(self.pipe);
        let written = self.writer.join().ok();
        let skipped = written.context("The archive could not be written")??;
        let names = skipped.iter().take(MAX_NAMED);
        let names = Vec::from_iter(names.map(|name| name.to_string_lossy())).join(", ");
        Ok(match skipped.len() {
            0 => None,
            1..=MAX_NAMED => Some(format!("{SKIPPED}: {names}")),
            n => Some(format!("{SKIPPED}: {names} and {} more", n - MAX_NAMED)),
        })
    }
}

impl Read for Archive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.pipe.read(buffer)
    }
}

impl Tree {
    fn scan(folder: &Path) -> Result<Self> {
        let parts = folder.parent().zip(folder.file_name());
        let (base, name) = parts
            .filter(|(_, name)| is_portable(name.as_ref()))
            .context("A folder with this name can't be downloaded")?;
        fs::read_dir(folder)?;
        let mut tree = Self {
            base: base.to_owned(),
            members: Vec::new(),
            skipped: Vec::new(),
        };
        let mut pending = vec![(PathBuf::from(name), fs::metadata(folder))];
        let mut n_found = 0;
        while let Some((name, metadata)) = pending.pop() {
            let Some(metadata) = metadata.ok().filter(|_| is_portable(&name)) else {
                tree.skipped.push(name);
                continue;
            };
            if metadata.is_dir() {
                let Ok(entries) = fs::read_dir(base.join(&name)) else {
                    tree.skipped.push(name);
                    continue;
                };
                for entry in entries {
                    let entry = entry?;
                    n_found += 1;
                    ensure!(n_found <= MAX_MEMBERS, TOO_MANY);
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

    fn write(mut self, output: impl Write) -> Result<Vec<PathBuf>> {
        let mut zip = ZipArchiveWriter::new(output);
        for (name, metadata) in self.members {
            if metadata.is_dir() {
                zip.new_dir(entry_path(&name.join("")))
                    .last_modified(UtcDateTime::from_unix(metadata.mtime()))
                    .unix_permissions(metadata.mode())
                    .create()?;
            } else if let Some(contents) = contents_of(&self.base.join(&name), &metadata) {
                add_file(&mut zip, &name, &metadata, contents)
                    .map_err(|error| anyhow!("{}: {error}", name.display()))?;
            } else {
                self.skipped.push(name);
            }
        }
        zip.finish()?.flush()?;
        self.skipped.sort();
        Ok(self.skipped)
    }
}

fn contents_of(path: &Path, metadata: &Metadata) -> Option<Box<dyn Read>> {
    if metadata.is_symlink() {
        let target = fs::read_link(path).ok()?.into_os_string();
        Some(Box::new(io::Cursor::new(target.into_vec())))
    } else if metadata.is_file() {
        Some(Box::new(Snapshot::open(path, OFlag::O_NOFOLLOW).ok()?))
    } else {
        None
    }
}

fn add_file(
    zip: &mut ZipArchiveWriter<impl Write>,
    name: &Path,
    metadata: &Metadata,
    mut contents: impl Read,
) -> Result<()> {
    // Readers that don't seek need Deflate to find the end of a streamed entry. Without compression, it spares the CPU
    // of a shared server, and the size is predictable.
    let (mut entry, config) = zip
        .new_file(entry_path(name))
        .compression_method(CompressionMethod::DEFLATE)
        .last_modified(UtcDateTime::from_unix(metadata.mtime()))
        .unix_permissions(metadata.mode())
        .start()?;
    let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::none()));
    io::copy(&mut contents, &mut writer)?;
    let (encoder, descriptor) = writer.finish()?;
    encoder.finish()?;
    entry.finish(descriptor)?;
    Ok(())
}

fn entry_path(name: &Path) -> EntryPath<'_> {
    match name.to_str() {
        // The library would remove all that precedes a colon, as a drive letter.
        Some(text) if !text.contains(':') => EntryPath::conformant(text),
        _ => EntryPath::verbatim(name.as_os_str().as_bytes()),
    }
}

/// On Windows, a name such as `..\x` would be extracted outside its folder.
fn is_portable(name: &Path) -> bool {
    !name.as_os_str().as_bytes().contains(&b'\\')
}

/// The page has the same limit for uploads.
const MAX_MEMBERS: usize = 10_000;
const TOO_MANY: &str =
    "This folder has more than 10,000 files and folders; pack it into an archive first";
const SKIPPED: &str = "Left out because of their permissions, type or name";
const MAX_NAMED: usize = 5;
/// The headers, timestamps and descriptor of an entry.
const HEADER_BYTES: u64 = 120;
