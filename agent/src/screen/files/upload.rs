//! A file that is being received. It gets its name only when it is complete and on the disk.

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, bail, ensure};
use nix::fcntl::OFlag;
use nix::unistd::getuid;
use runtime::locked;
use rustix::fs::{
    Access, AtFlags, CWD, XattrFlags, access, fremovexattr, fsetxattr, lgetxattr, linkat,
};
use tempfile::TempPath;

/// Dropping it discards the file.
pub(super) struct Upload {
    file: File,
    /// Below the descriptor of the folder, which nobody can exchange during the upload.
    target: PathBuf,
    _folder: File,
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
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY;
        let opened = File::options()
            .read(true)
            .custom_flags(flags.bits())
            .open(folder)?;
        let folder = &path_of(&opened);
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
        // Somebody else's file must not decide who can read the user's.
        let old = old.filter(|old| old.uid() == getuid().as_raw());
        let mode = if old.is_some() { 0o600 } else { 0o666 };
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
            _folder: opened,
            replaces,
            slot,
        };
        if let Some(old) = old {
            let _or_private = upload.copy_rights(&old);
        }
        Ok(Some(upload))
    }

    /// Gives the same people access as the old file does. The mode comes last, since it means others without the rest.
    fn copy_rights(&self, old: &Metadata) -> io::Result<()> {
        fchown(&self.file, None, Some(old.gid()))?;
        let mut acl = vec![0; MAX_ACL_BYTES];
        match lgetxattr(&self.target, ACL, acl.as_mut_slice()) {
            Ok(length) => fsetxattr(
                &self.file,
                ACL,
                acl.get(..length).unwrap_or_default(),
                XattrFlags::empty(),
            )?,
            // The folder may have given the new file one.
            Err(_has_none) => fremovexattr(&self.file, ACL).unwrap_or_default(),
        }
        self.file
            .set_permissions(Permissions::from_mode(old.mode() & 0o777))
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    pub(super) fn finish(self, size: u64) -> Result<()> {
        ensure!(
            self.file.metadata()?.len() == size,
            "The file has changed during the upload"
        );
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
        let own = path_of(&self.file);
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

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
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

const ACL: &str = "system.posix_acl_access";
/// The limit of the kernel.
const MAX_ACL_BYTES: usize = 64 * 1024;
const PREFIX: &str = ".x2gobroker-upload-";
