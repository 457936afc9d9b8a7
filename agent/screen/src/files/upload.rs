//! A file that is being received. It gets its name only when it is complete and on the disk.

use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use flate2::Crc;
use nix::fcntl::OFlag;
use nix::sys::stat::{self, Mode};
use proto::text;
use runtime::locked;
use rustix::fs::{Access, AtFlags, CWD, access, linkat};
use serde::Deserialize;
use tempfile::TempPath;

use super::folders::{open_folder, path_of};
use super::permissions::{self, has_default_acl};
use super::snapshot::Snapshot;

/// Dropping it discards the file.
pub(super) struct Upload {
    file: File,
    received: Crc,
    /// Precedes `folder`, whose descriptor is needed to remove the name.
    temporary: Leftover,
    /// Below the descriptor of the folder, which nobody can exchange during the upload.
    target: PathBuf,
    folder: File,
    replaces: bool,
}

/// Identifies the contents of a file.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(super) struct Fingerprint {
    pub(super) size: u64,
    pub(super) crc32: u32,
}

/// Holds the temporary name of an upload, on file systems that have no files without a name, such as NFS.
pub(super) type Slot = Arc<Mutex<Option<TempPath>>>;

/// Dropping it removes the file of an unfinished upload, whose thread ends with the process and tidies nothing.
#[derive(Default)]
pub(crate) struct Leftover(Slot);

impl Upload {
    /// Returns None if the name is in use, unless the upload `replaces` that file.
    pub(super) fn begin(
        opened: File,
        name: &str,
        replaces: bool,
        umask: Mode,
        slot: Slot,
    ) -> Result<Option<Self>> {
        let folder = &path_of(&opened);
        let target = path_in(&opened, name)?;
        let exists = existing_file(&target)?.is_some();
        if exists && !replaces {
            return Ok(None);
        }
        let mode = if exists { 0o600 } else { 0o666 };
        let upload = Self {
            file: create(folder, mode, umask, &slot)?,
            received: Crc::new(),
            temporary: Leftover(slot),
            target,
            folder: opened,
            replaces: exists,
        };
        upload.prepare_replacement()?;
        Ok(Some(upload))
    }

    /// Checks that the user may replace the existing file, if any, and copies its permissions.
    fn prepare_replacement(&self) -> Result<()> {
        let Some(old) = existing_file(&self.target)? else {
            return Ok(());
        };
        ensure!(
            self.replaces,
            text!("Another file has got this name during the upload.")
        );
        ensure!(
            access(&self.target, Access::WRITE_OK).is_ok(),
            text!("The existing file is write-protected.")
        );
        let folder = self.folder.metadata()?;
        let is_sticky = folder.mode() & Mode::S_ISVTX.bits() != 0;
        ensure!(
            !is_sticky || [old.uid(), folder.uid()].contains(&self.file.metadata()?.uid()),
            text!("In this folder, only the owner of a file may replace it.")
        );
        permissions::copy(&self.target, &old, &self.file)
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.received.update(bytes);
        self.file.write_all(bytes)
    }

    pub(super) fn finish(self, size: u64, crc32: u32) -> Result<()> {
        ensure!(
            self.file.metadata()?.len() == size,
            text!("The file has changed during the upload.")
        );
        ensure!(
            crc32 == self.received.sum(),
            text!("The file was damaged on its way.")
        );
        // NFS may report a full quota only now.
        self.file.sync_all()?;
        // The existing file may have changed during the upload.
        self.prepare_replacement()?;
        let slot = &self.temporary.0;
        let name = locked(slot).as_deref().map(Path::to_owned);
        let temporary = if let Some(name) = name {
            // Some FUSE file systems store a file only when it is closed.
            drop(self.file);
            verify(&name, size, crc32)?;
            locked(slot)
                .take()
                .ok_or_else(|| text!("The connection was lost."))?
        } else {
            verify(&path_of(&self.file), size, crc32)?;
            self.link()?
        };
        if self.replaces {
            return Ok(temporary.persist(&self.target)?);
        }
        temporary.persist_noclobber(&self.target).or_else(|failed| {
            ensure!(
                existing_file(&self.target)?.is_none(),
                text!("Another file has got this name during the upload.")
            );
            // Some file systems, such as rclone, have neither RENAME_NOREPLACE nor hard links.
            Ok(failed.path.persist(&self.target)?)
        })
    }

    /// Gives a temporary name to a file that has none.
    fn link(&self) -> Result<TempPath> {
        let own = path_of(&self.file);
        let link = |path: &Path| Ok(linkat(CWD, &own, CWD, path, AtFlags::SYMLINK_FOLLOW)?);
        Ok(tempfile::Builder::new()
            .prefix(PREFIX)
            .make_in(path_of(&self.folder), link)?
            .into_temp_path())
    }
}

impl Fingerprint {
    pub(super) fn is_stored(self, folder: &File, name: &str) -> bool {
        path_in(folder, name)
            .is_ok_and(|path| self.matches(&path, OFlag::O_NOFOLLOW).unwrap_or(false))
    }

    fn matches(self, path: &Path, flags: OFlag) -> io::Result<bool> {
        let mut stored = Snapshot::open(path, flags)?;
        Ok(stored.size() == self.size && stored.checksum()? == self.crc32)
    }
}

impl Leftover {
    pub(super) fn slot(&self) -> Slot {
        Arc::clone(&self.0)
    }
}

impl Drop for Leftover {
    fn drop(&mut self) {
        *locked(&self.0) = None;
    }
}

/// Creates a path below `base` as needed, and opens its last folder. Follows no link below `base`.
pub(super) fn create_folders(base: &Path, names: &[String], umask: Mode) -> Result<File> {
    ensure!(
        names.len() <= MAX_DEPTH,
        text!("The folders are nested too deeply.")
    );
    let mut folder = open_folder(base, OFlag::empty())?;
    for name in names {
        let path = path_in(&folder, name)?;
        match fs::symlink_metadata(&path) {
            Ok(found) => ensure!(
                found.is_dir(),
                text!("A file or a link has the name of a folder.")
            ),
            Err(_) => with_umask(umask, || fs::create_dir(&path))?,
        }
        folder = open_folder(&path, OFlag::O_NOFOLLOW)?;
    }
    Ok(folder)
}

fn path_in(folder: &File, name: &str) -> Result<PathBuf> {
    let is_plain = Path::new(name).file_name().is_some_and(|last| last == name);
    ensure!(is_plain, text!("This is not a name for a file."));
    Ok(path_of(folder).join(name))
}

fn existing_file(path: &Path) -> Result<Option<Metadata>> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    // Somebody else may have put a link there, to a file that the user does not mean.
    ensure!(found.is_file(), text!("A folder or a link has this name."));
    Ok(Some(found))
}

/// Reads a file back, unless the user may only write it, as in a drop box.
fn verify(path: &Path, size: u64, crc32: u32) -> Result<()> {
    let expected = Fingerprint { size, crc32 };
    match expected.matches(path, OFlag::empty()) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        matches => ensure!(
            matches?,
            text!("The server has not stored the file correctly.")
        ),
    }
    Ok(())
}

/// Leaves the choice between the umask and an inherited ACL to the file system. No other thread creates files.
fn with_umask<T>(umask: Mode, create: impl FnOnce() -> T) -> T {
    let previous = stat::umask(umask);
    let created = create();
    stat::umask(previous);
    created
}

fn create(folder: &Path, mode: u32, umask: Mode, slot: &Slot) -> io::Result<File> {
    // Before Linux 6.0, O_TMPFILE ignores the umask on file systems without ACLs.
    let unnamed_mode = if has_default_acl(folder) {
        mode
    } else {
        mode & !umask.bits()
    };
    with_umask(umask, || {
        File::options()
            .write(true)
            .mode(unnamed_mode)
            .custom_flags(OFlag::O_TMPFILE.bits())
            .open(folder)
            .or_else(|_unsupported| create_named(folder, mode, slot))
    })
}

pub(super) fn create_named(folder: &Path, mode: u32, slot: &Slot) -> io::Result<File> {
    let create = |path: &Path| {
        File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)
    };
    let (file, path) = tempfile::Builder::new()
        .prefix(PREFIX)
        .make_in(folder, create)?
        .into_parts();
    *locked(slot) = Some(path);
    Ok(file)
}

const MAX_DEPTH: usize = 64;
const PREFIX: &str = ".x2gobroker-upload-";
