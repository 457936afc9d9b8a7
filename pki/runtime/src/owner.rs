//! The switch from root to the account that owns a directory.

use std::ffi::CString;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Context as _;
use nix::unistd::{Gid, Uid, User, geteuid, initgroups, setgroups, setresgid, setresuid};

/// The groups of a process after [`become_owner`].
#[derive(Clone, Copy, Debug)]
pub enum OwnerGroups {
    /// Only the group of the directory. The owner needs no account.
    OfDirectory,
    /// All groups of the owner's account.
    OfAccount,
}

/// Switches from root to the owner of a directory, permanently. Does nothing if this process is not root, or if
/// the directory is missing or belongs to root.
pub fn become_owner(dir: &Path, groups: OwnerGroups) -> anyhow::Result<()> {
    let Ok(found) = dir.metadata() else {
        return Ok(());
    };
    if found.uid() == 0 || !geteuid().is_root() {
        return Ok(());
    }
    switch(&found, groups)
        .with_context(|| format!("can't switch to the owner of {}", dir.display()))
}

fn switch(dir: &Metadata, groups: OwnerGroups) -> anyhow::Result<()> {
    let uid = Uid::from_raw(dir.uid());
    let gid = match groups {
        OwnerGroups::OfDirectory => {
            let gid = Gid::from_raw(dir.gid());
            setgroups(&[gid])?;
            gid
        }
        OwnerGroups::OfAccount => {
            let user = User::from_uid(uid)?.context("no account has its user ID")?;
            initgroups(&CString::new(user.name)?, user.gid)?;
            user.gid
        }
    };
    setresgid(gid, gid, gid)?;
    Ok(setresuid(uid, uid, uid)?)
}
