//! The broker's account and its `.ssh` folder, for tools that root starts.

use std::fs::TryLockError;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use broker::cli::privileges;
use clap::Args;
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Group, User, geteuid};
use tempfile::NamedTempFile;

/// Option for the account.
#[derive(Clone, Debug, Args)]
pub(crate) struct AccountOptions {
    /// Broker account whose home directory holds the SSH keys.
    #[arg(long, value_name = "USER", default_value = "x2gobroker")]
    user: String,
}

/// The folder `.ssh` of the broker's account.
#[derive(Debug)]
pub(crate) struct SshFolder(PathBuf);

impl AccountOptions {
    /// Switches to the account permanently and opens its `.ssh`. Root must not work there, since
    /// the account could place symbolic links.
    pub(crate) fn enter(&self) -> Result<SshFolder> {
        let name = &self.user;
        let user = User::from_name(name)
            .context("the account lookup failed")?
            .with_context(|| {
                format!("there is no account {name}; create it, or set another one with --user")
            })?;
        if geteuid() != user.uid {
            ensure!(privileges::is_root(), "run this as root, or as {name}");
            let group = Group::from_gid(user.gid)
                .context("the group lookup failed")?
                .with_context(|| format!("the group of {name} has no name"))?;
            // No package creates it on an X2Go server. The next steps report one that is still missing.
            if user.dir.starts_with("/var/lib") {
                let _missing = privileges::make_folder(&user.dir, name);
            }
            privileges::drop_to(name, &group.name)?;
        }
        umask(Mode::from_bits_truncate(0o022));
        let home = user.dir;
        ensure!(
            home.is_dir(),
            "the home {} of {name} does not exist; create it with: install -d -o {name} -m 755 {0}",
            home.display()
        );
        SshFolder::open(home.join(".ssh"))
    }
}

impl SshFolder {
    fn open(path: PathBuf) -> Result<Self> {
        let created = DirBuilder::new().mode(FOLDER_MODE).create(&path);
        // An existing folder keeps its mode.
        if !path.is_dir() {
            created.with_context(|| format!("{} can't be created", path.display()))?;
        }
        Ok(Self(path))
    }

    /// Locks the folder against other runs of these tools until the returned file is dropped. Fails if
    /// another process holds the lock for longer than 20 seconds.
    pub(crate) fn lock(&self) -> Result<File> {
        let shown = self.0.display();
        let folder = File::open(&self.0).with_context(|| format!("{shown} can't be opened"))?;
        for _ in 0..MAX_LOCK_TRIES {
            match folder.try_lock() {
                Ok(()) => return Ok(folder),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_RETRY_INTERVAL),
                Err(TryLockError::Error(error)) => {
                    return Err(error).with_context(|| format!("{shown} can't be locked"));
                }
            }
        }
        bail!("another process is working in {shown}; try again")
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Returns the content and the permissions of a file; None if it does not exist.
    pub(crate) fn read(&self, name: &str) -> Result<Option<(Vec<u8>, u32)>> {
        let path = self.path(name);
        let read = || -> Result<Option<(Vec<u8>, u32)>> {
            let metadata = match fs::symlink_metadata(&path) {
                Ok(metadata) => metadata,
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            ensure!(metadata.is_file(), "it is not a regular file");
            let mut content = Vec::new();
            let file = File::open(&path)?;
            file.take(MAX_FILE_BYTES + 1).read_to_end(&mut content)?;
            let is_small = content.len() as u64 <= MAX_FILE_BYTES;
            ensure!(is_small, "it is larger than 1 MiB");
            Ok(Some((content, metadata.permissions().mode() & 0o777)))
        };
        read().with_context(|| format!("{} can't be read", path.display()))
    }

    /// Writes a file atomically.
    pub(crate) fn write(&self, name: &str, content: &[u8], mode: u32) -> Result<()> {
        let path = self.path(name);
        let write = || -> std::io::Result<File> {
            let mut file = NamedTempFile::new_in(&self.0)?;
            file.write_all(content)?;
            file.as_file()
                .set_permissions(Permissions::from_mode(mode))?;
            file.as_file().sync_all()?;
            Ok(file.persist(&path)?)
        };
        write().with_context(|| format!("{} can't be written", path.display()))?;
        Ok(())
    }
}

const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// 20 seconds. Another run takes a few at most.
const MAX_LOCK_TRIES: u32 = 400;

/// The same mode as in x2gobroker 0.0.4.3.
const FOLDER_MODE: u32 = 0o750;

/// Maximum file size; enough for more than a thousand keys.
const MAX_FILE_BYTES: u64 = 1024 * 1024;
