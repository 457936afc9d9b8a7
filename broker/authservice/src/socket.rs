//! The Unix socket of the authservice, and its access rules.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use nix::unistd::{Group, User, getegid, setegid};
use runtime::socket::LocalSocket;

/// An open socket.
#[derive(Debug)]
pub struct Socket {
    /// Accepts connections.
    pub(crate) listener: LocalSocket,
    pub(crate) path: PathBuf,
    /// The group whose processes may send requests. Those of root may, too.
    pub(crate) group: u32,
}

impl Socket {
    /// Opens the socket. Its group and mode are right from the moment of creation: a later
    /// `chown` by path would be unsafe, since its directory may be writable by other users. Only an `owner`
    /// other than root still needs one.
    pub fn open(path: &Path, owner: &str, group: &str, mode: u32) -> Result<Self> {
        let owner = User::from_name(owner)
            .context("the lookup of the owner failed")?
            .with_context(|| format!("there is no user {owner}"))?;
        let group = Group::from_name(group)
            .context("the lookup of the group failed")?
            .with_context(|| format!("there is no group {group}"))?;
        let failed = || format!("the owner or group of {} can't be set", path.display());
        let own_group = getegid();
        setegid(group.gid).with_context(failed)?;
        let bound = LocalSocket::bind(path, mode);
        // Also after a failure.
        setegid(own_group).with_context(failed)?;
        let listener = bound?;
        let owner = owner.uid.as_raw();
        if fs::symlink_metadata(path).with_context(failed)?.uid() != owner {
            lchown(path, Some(owner), None).with_context(failed)?;
        }
        Ok(Self {
            listener,
            path: path.to_owned(),
            group: group.gid.as_raw(),
        })
    }
}
