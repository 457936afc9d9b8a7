//! The folder in which the connections of a user find the owners of the user's desktops.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::host::display::{OWNER, screen_socket};
use anyhow::{Context as _, Result, bail};
use nix::unistd::getuid;
use proto::SessionId;
use tempfile::TempDir;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Instant, sleep};

/// A folder that only the user can use.
pub(super) struct RuntimeDir {
    folder: PathBuf,
    /// Replaces the usual folder if another user has created that. Desktops then work, but are not found again.
    _substitute: Option<TempDir>,
}

/// The socket of an owner. Dropping it removes the file.
pub(super) struct OwnerListener {
    pub(super) socket: UnixListener,
    path: PathBuf,
}

impl RuntimeDir {
    pub(super) fn open() -> Result<Self> {
        // logind empties its folder after the last logout. Login files may have changed XDG_RUNTIME_DIR.
        let of_login = std::env::var_os("XDG_SESSION_ID")
            .map(|_| format!("/run/user/{}/{NAME}", getuid()).into());
        let in_tmp = fs::canonicalize("/tmp")?.join(format!("{NAME}.{}", getuid()));
        if let Some(folder) = of_login
            .into_iter()
            .chain([in_tmp])
            .find(|folder| claim(folder))
        {
            return Ok(Self {
                folder,
                _substitute: None,
            });
        }
        let substitute = Self::temporary()?;
        Ok(Self {
            folder: substitute.path().to_owned(),
            _substitute: Some(substitute),
        })
    }

    pub(super) fn temporary() -> Result<TempDir> {
        private_folder(&fs::canonicalize("/tmp")?)
    }

    /// Creates a folder for the files of one screen.
    pub(super) fn new_folder(&self) -> Result<TempDir> {
        private_folder(&self.folder)
    }

    /// Waits until no other desktop of the user is being started or resumed here. Closing all copies of the file ends
    /// the lock.
    pub(super) async fn lock(&self) -> Result<File> {
        let file = File::create(self.folder.join("lock")).context("no lock can be created")?;
        let until = Instant::now() + LOCK_TIMEOUT;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) if Instant::now() < until => sleep(LOCK_PAUSE).await,
                Err(TryLockError::WouldBlock) => {
                    bail!("another of your desktops is still starting")
                }
                Err(TryLockError::Error(error)) => return Err(error.into()),
            }
        }
    }

    /// Returns a socket to the owner of a session, if it has one.
    pub(super) async fn connect(&self, session: &SessionId) -> Option<UnixStream> {
        UnixStream::connect(self.path_of(OWNER, session)).await.ok()
    }

    /// Only for the holder of the lock.
    pub(super) fn listen(&self, session: &SessionId) -> io::Result<OwnerListener> {
        let path = self.path_of(OWNER, session);
        let _of_killed_owner = fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        Ok(OwnerListener {
            socket: listener,
            path,
        })
    }

    pub(super) fn path_of(&self, kind: &str, session: &SessionId) -> PathBuf {
        self.folder.join(screen_socket(kind, session))
    }
}

impl Drop for OwnerListener {
    fn drop(&mut self) {
        let _is_gone = fs::remove_file(&self.path);
    }
}

/// Creates a folder unless it exists, and returns whether it is the user's alone.
fn claim(folder: &Path) -> bool {
    let _or_exists = DirBuilder::new().mode(0o700).create(folder);
    fs::symlink_metadata(folder).is_ok_and(|found| {
        found.is_dir() && found.uid() == getuid().as_raw() && found.mode() & 0o777 == 0o700
    })
}

fn private_folder(parent: &Path) -> Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("screen-");
    builder.permissions(Permissions::from_mode(0o700));
    let created = builder.tempdir_in(parent);
    created.context("no folder for the screen can be created")
}

const NAME: &str = "x2gobroker-screen";
/// Longer than a start on a server that is overloaded.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);
const LOCK_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::claim;

    #[test]
    fn only_a_private_folder_is_used() {
        let parent = tempfile::tempdir().unwrap();
        let [folder, link] = ["folder", "link"].map(|name| parent.path().join(name));
        assert!(claim(&folder), "new");
        assert!(claim(&folder), "again");
        symlink(&folder, &link).unwrap();
        assert!(!claim(&link));
        fs::set_permissions(&folder, Permissions::from_mode(0o770)).unwrap();
        assert!(!claim(&folder));
    }
}
