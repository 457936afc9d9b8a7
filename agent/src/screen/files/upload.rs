//! A file that is being received. It gets its name only when it is complete and on the disk.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, bail, ensure};
use nix::fcntl::OFlag;
use runtime::locked;
use rustix::fs::{Access, AtFlags, CWD, access, linkat};
use tempfile::TempPath;

/// Dropping it discards the file.
pub(super) struct Upload {
    file: File,
    target: PathBuf,
    replaces: bool,
    slot: Slot,
}

/// Holds the temporary name of an upload, on file systems that have no files without a name, such as NFS.
pub(super) type Slot = Arc<Mutex<Option<TempPath>>>;

/// Dropping it removes the file of an unfinished upload, whose thread ends with the process and tidies nothing.
#[derive(Default)]
pub(in crate::screen) struct Leftover(Slot);

impl Upload {
    /// Returns None if the name is in use, unless the upload `replaces` that file.
    pub(super) fn begin(
        folder: &Path,
        name: &str,
        replaces: bool,
        slot: Slot,
    ) -> Result<Option<Self>> {
        let is_plain = Path::new(name).file_name().is_some_and(|last| last == name);
        ensure!(is_plain, "This is not a name for a file");
        let target = folder.join(name);
        let old = match fs::symlink_metadata(&target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            found => Some(found?),
        };
        if let Some(old) = &old {
            // Somebody else may have put a link there, to a file that the user does not mean.
            ensure!(old.is_file(), "A folder or a link has this name");
            if !replaces {
                return Ok(None);
            }
            ensure!(
                access(&target, Access::WRITE_OK).is_ok(),
                "The existing file is write-protected"
            );
        }
        let mode = old
            .as_ref()
            .map_or(0o666, |old| old.permissions().mode() & 0o777);
        let mut unnamed = File::options();
        unnamed
            .write(true)
            .mode(mode)
            .custom_flags(OFlag::O_TMPFILE.bits());
        let upload = Self {
            file: unnamed
                .open(folder)
                .or_else(|_unsupported| create_named(folder, mode, &slot))?,
            target,
            replaces,
            slot,
        };
        if old.is_some() {
            let _or_as_umask_allows = upload.file.set_permissions(Permissions::from_mode(mode));
        }
        Ok(Some(upload))
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    pub(super) fn finish(self) -> Result<()> {
        // NFS may report a full quota only now.
        self.file.sync_all()?;
        let named = locked(&self.slot).take();
        let temporary = named.map_or_else(|| self.link(), Ok)?;
        let renamed = if self.replaces {
            temporary.persist(&self.target)
        } else {
            temporary.persist_noclobber(&self.target)
        };
        match renamed.map_err(io::Error::from) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                bail!("Another file has got this name during the upload")
            }
            renamed => Ok(renamed?),
        }
    }

    /// Gives a temporary name to a file that has none.
    fn link(&self) -> Result<TempPath> {
        let own = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        let folder = self.target.parent().context("There is no such folder")?;
        let link = |path: &Path| Ok(linkat(CWD, &own, CWD, path, AtFlags::SYMLINK_FOLLOW)?);
        Ok(tempfile::Builder::new()
            .prefix(PREFIX)
            .make_in(folder, link)?
            .into_temp_path())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        *locked(&self.slot) = None;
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

const PREFIX: &str = ".x2gobroker-upload-";
