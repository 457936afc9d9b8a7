//! The process of a replica, which is one running daemon: readiness, new log files and the PID file.

use std::fs::{File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt, PermissionsExt as _};
use std::path::{Path, PathBuf};

use runtime::files::FileError;
use runtime::process::notify_ready;
use tokio::net::TcpSocket;
use tracing::{error, warn};

use crate::telemetry::log::Log;

/// Process resources that the command line prepares for a replica.
#[derive(Debug)]
pub struct Process {
    pub log: Log,
    /// Sockets that were bound before the process dropped its privileges.
    pub reserved: Vec<(SocketAddr, TcpSocket)>,
    /// Whether the process that started the daemon in the background waits until clients are
    /// served.
    pub is_awaited: bool,
    /// Removed when the process ends.
    pub pid_file: Option<PidFile>,
}

/// Whether clients are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The replica does not know the farm yet.
    Starting,
    /// It serves clients.
    Ready,
    /// It reaches no server, and refuses connections, so that clients use another replica.
    CutOff,
    /// Its certificate or that of its authservice has expired. It refuses connections, too.
    Expired,
    /// Its authservice or its directory has failed, and another replica works. It refuses connections, too.
    WithoutLogins,
    /// Another replica serves, and asks for a second factor that this one lacks. It refuses connections, too.
    WithoutFactor,
    /// It accepts no new connections.
    Stopping,
}

impl Phase {
    pub(crate) fn sends_clients_on(self) -> bool {
        matches!(
            self,
            Self::CutOff | Self::Expired | Self::WithoutLogins | Self::WithoutFactor
        )
    }
}

/// A file with the process ID. Its lock shows that the process still runs.
#[derive(Debug)]
pub struct PidFile {
    path: PathBuf,
    locked: File,
}

impl Process {
    /// Reports to systemd and to a waiting parent process that clients are served.
    pub fn ready(&mut self) {
        notify_ready();
        if self.is_awaited {
            self.is_awaited = false;
            if let Err(error) = notify_parent(&self.log) {
                error!(error = %error, "the parent process could not be notified of readiness");
            }
        }
    }
}

/// Opens the log files again, after log rotation has renamed them.
pub(crate) fn reopen_log(log: &Log) {
    if let Err(error) = log.reopen() {
        let error = runtime::chain_text(&error);
        error!(
            error,
            "the log files could not be reopened; the old ones stay in use"
        );
    }
    // Without files, the log is standard error.
    if log.error_file().is_some()
        && let Err(error) = redirect_stderr(log)
    {
        error!(error = %error, "standard error could not be redirected to the new log file");
    }
}

/// Notifies the parent process, and detaches from the terminal.
fn notify_parent(log: &Log) -> io::Result<()> {
    let mut parent = io::stdout();
    parent.write_all(READY)?;
    parent.flush()?;
    let null = OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/null")?;
    nix::unistd::dup2_stdout(&null)?;
    redirect_stderr(log)
}

/// Redirects standard error to its log file, or discards it if the log has no files.
fn redirect_stderr(log: &Log) -> io::Result<()> {
    match log.error_file() {
        Some(file) => nix::unistd::dup2_stderr(&*file)?,
        None => nix::unistd::dup2_stderr(OpenOptions::new().write(true).open("/dev/null")?)?,
    }
    Ok(())
}

impl PidFile {
    /// Creates the file, unless a running process holds its lock.
    pub fn create(path: &Path) -> Result<Self, FileError> {
        let locked = lock_and_write(path).map_err(|error| {
            let path = path.display();
            FileError::because(format!("the PID file {path} can't be written"), error)
        })?;
        Ok(Self {
            path: path.to_owned(),
            locked,
        })
    }
}

fn lock_and_write(path: &Path) -> io::Result<File> {
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        // Root may write to a folder of the broker's account, which could place links there.
        .custom_flags(nix::libc::O_NOFOLLOW)
        .open(path)?;
    let found = file.metadata()?;
    if !found.is_file() || found.nlink() != 1 {
        return Err(io::Error::other("it is not an ordinary file; remove it"));
    }
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            // The process ID only improves the message, so errors are ignored.
            let _ = (&file).take(MAX_PID).read_to_string(&mut pid);
            let pid = pid.trim();
            let text = format!("it belongs to a running daemon with process ID {pid}");
            return Err(io::Error::other(text));
        }
        Err(TryLockError::Error(error)) => return Err(error),
    }
    // Whatever the umask is, since the broker's account may not own it.
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.set_len(0)?;
    writeln!(file, "{}", std::process::id())?;
    Ok(file)
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // Without privileges, the file may be impossible to remove. An empty one names no other process.
        let removed = std::fs::remove_file(&self.path).or_else(|_denied| self.locked.set_len(0));
        if let Err(error) = removed {
            warn!(path = %self.path.display(), error = %error, "the PID file could not be removed");
        }
    }
}

/// The daemon writes this to its parent process when clients are served.
pub(crate) const READY: &[u8] = b".";

/// Bytes read from the file; a process ID has at most ten digits.
const MAX_PID: u64 = 16;

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::PidFile;

    #[test]
    fn pid_file_is_locked_by_one_process_and_removed_at_its_end() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("daemon.pid");
        // The file of a process that was killed does not prevent a start.
        std::fs::write(&path, "4194304000\n").unwrap();
        let first = PidFile::create(&path).unwrap();
        let own = format!("{}\n", std::process::id());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), own);
        let second = PidFile::create(&path).unwrap_err();
        let reason = second.source().unwrap().to_string();
        assert!(reason.ends_with(own.trim()), "{reason}");
        drop(first);
        assert!(!path.exists());
        assert!(PidFile::create(&directory.path().join("none/pid")).is_err());
        let other = directory.path().join("other");
        std::fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, &path).unwrap();
        PidFile::create(&path).unwrap_err();
        std::fs::remove_file(&path).unwrap();
        std::fs::hard_link(&other, &path).unwrap();
        PidFile::create(&path).unwrap_err();
        assert_eq!(std::fs::read_to_string(&other).unwrap(), "kept");
    }
}
