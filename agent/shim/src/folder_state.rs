//! Whether a login could create its files in a folder.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::close;

/// The state of a folder and its file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderState {
    /// It has room.
    Usable,
    /// There is no such folder.
    Missing,
    /// This process may not look at it, for example without a Kerberos ticket.
    Hidden,
    /// Its file system has no room, or none for this user.
    Full,
    /// Its file system can't be changed.
    ReadOnly,
    /// Its file system answers with an error, such as a stale handle of NFS.
    Broken,
}

impl FolderState {
    /// Asks the file system. That of a network asks its server, so this can block forever.
    pub fn of(folder: &Path) -> Self {
        let disk = match statvfs(folder) {
            Ok(disk) => disk,
            Err(Errno::ENOENT | Errno::ENOTDIR) => return Self::Missing,
            Err(Errno::EIO | Errno::ESTALE | Errno::ENOTCONN | Errno::EHOSTDOWN) => {
                return Self::Broken;
            }
            Err(_) => return Self::Hidden,
        };
        // A file system without a fixed number of blocks or inodes reports 0 for both total and free ones.
        let free_bytes = disk.blocks_available().saturating_mul(disk.fragment_size());
        let lacks_blocks = disk.blocks() > 0 && free_bytes < MIN_BYTES;
        let lacks_inodes = disk.files() > 0 && disk.files_available() < MIN_FILES;
        if disk.flags().contains(FsFlags::ST_RDONLY) {
            Self::ReadOnly
        } else if lacks_blocks || lacks_inodes {
            Self::Full
        } else {
            Self::Usable
        }
    }

    /// Like [`Self::of`], but also finds a user who is over quota. Only an attempt to write shows that on all file
    /// systems, so this creates a file, and removes it at once.
    pub fn of_home(home: &Path) -> Self {
        let write = || {
            let path = home.join(format!(".x2gobroker-probe-{}", std::process::id()));
            let mut file = File::create_new(&path)?;
            fs::remove_file(path)?;
            file.write_all(&[0; PROBE_BYTES])?;
            // NFS reports the error only now.
            io::Result::Ok(close(file)?)
        };
        match Self::of(home) {
            Self::Usable => match write().map_err(|error| error.kind()) {
                Err(ErrorKind::QuotaExceeded | ErrorKind::StorageFull) => Self::Full,
                Ok(()) | Err(_) => Self::Usable,
            },
            other => other,
        }
    }

    /// Returns its line in an answer.
    pub fn line(self) -> &'static str {
        match self {
            Self::Usable => "usable\n",
            Self::Missing => "missing\n",
            Self::Hidden => "hidden\n",
            Self::Full => "full\n",
            Self::ReadOnly => "read-only\n",
            Self::Broken => "broken\n",
        }
    }

    /// Parses a line of an answer.
    pub fn parse(line: &str) -> Option<Self> {
        let all = [
            Self::Usable,
            Self::Missing,
            Self::Hidden,
            Self::Full,
            Self::ReadOnly,
            Self::Broken,
        ];
        all.into_iter().find(|state| state.line() == line)
    }
}

/// x2goserver writes some kilobytes in a dozen files to start a session.
const MIN_BYTES: u64 = 256 * 1024;
const MIN_FILES: u64 = 16;
/// More than file systems store in an inode.
const PROBE_BYTES: usize = 4096;
