//! The switch from root to the account of the agent.

use std::ffi::CString;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Context as _;
use nix::unistd::{Uid, User, geteuid, initgroups, setresgid, setresuid};

/// Switches from root to the owner of the agent's certificate, permanently. The agent runs as this account,
/// whatever its name is: it refuses the keys of others.
pub(super) fn become_owner(identity: &Path) -> anyhow::Result<()> {
    // The check of the certificate reports a missing one.
    let Ok(found) = identity.metadata() else {
        return Ok(());
    };
    let uid = Uid::from_raw(found.uid());
    if uid.is_root() || !geteuid().is_root() {
        return Ok(());
    }
    switch_to(uid).with_context(|| format!("can't switch to the owner of {}", identity.display()))
}

fn switch_to(uid: Uid) -> anyhow::Result<()> {
    let User { name, gid, .. } = User::from_uid(uid)?.context("no account has its user ID")?;
    initgroups(&CString::new(name)?, gid)?;
    setresgid(gid, gid, gid)?;
    Ok(setresuid(uid, uid, uid)?)
}
