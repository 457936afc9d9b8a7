//! Permanent drop of root privileges.

use std::ffi::CString;

use nix::unistd::{
    Gid, Uid, geteuid, getgid, getresgid, getresuid, getuid, initgroups, setresgid, setresuid,
};
use shim::Refusal;
use shim::caller::AllowedCaller;
use shim::error::OS_ERROR;
use shim::target::Target;

use crate::process_state::failed;

/// Proof that this process runs as the target user or the caller, and can't become root again.
#[derive(Debug)]
pub(crate) struct Dropped {
    user: u32,
}

impl Dropped {
    /// Returns the ID of the user that this process runs as.
    pub(crate) fn user(&self) -> u32 {
        self.user
    }
}

pub(crate) fn real_user() -> u32 {
    getuid().as_raw()
}

pub(crate) fn effective_user() -> u32 {
    geteuid().as_raw()
}

/// Switches to the target user, with the groups of a login.
pub(crate) fn switch_to_target(_: AllowedCaller, target: &Target) -> Result<Dropped, Refusal> {
    let account = target.account();
    let group = Gid::from_raw(account.group);
    let step = "setting the user's groups";
    let name = CString::new(account.name.as_str()).map_err(failed(step))?;
    initgroups(&name, group).map_err(failed(step))?;
    drop_privileges(Uid::from_raw(account.user), group)?;
    Ok(Dropped { user: account.user })
}

/// Switches back to the caller, for tasks without a target user. If the caller is root, the
/// process stays root.
pub(crate) fn switch_to_caller(_: AllowedCaller) -> Result<(), Refusal> {
    let user = getuid();
    if user.is_root() {
        return Ok(());
    }
    drop_privileges(user, getgid())
}

/// Like [`switch_to_caller`], for a task that starts a program. That must not run as root.
pub(crate) fn switch_to_unprivileged_caller(_: AllowedCaller) -> Result<Dropped, Refusal> {
    let user = getuid();
    if user.is_root() {
        return Err(Refusal::invalid(
            "run this task as the agent's account, not as root",
        ));
    }
    drop_privileges(user, getgid())?;
    Ok(Dropped {
        user: user.as_raw(),
    })
}

fn drop_privileges(user: Uid, group: Gid) -> Result<(), Refusal> {
    setresgid(group, group, group).map_err(failed("switching to the user's group"))?;
    setresuid(user, user, user).map_err(failed("switching to the user"))?;
    let users = getresuid().map_err(failed("reading the user IDs"))?;
    let groups = getresgid().map_err(failed("reading the group IDs"))?;
    let is_user = [users.real, users.effective, users.saved] == [user; 3];
    let is_group = [groups.real, groups.effective, groups.saved] == [group; 3];
    let root = Uid::from_raw(0);
    // All of these must fail.
    let can_regain_root = setresuid(root, root, root).is_ok()
        || nix::unistd::seteuid(root).is_ok()
        || setresgid(Gid::from_raw(0), Gid::from_raw(0), Gid::from_raw(0)).is_ok();
    if is_user && is_group && !can_regain_root {
        Ok(())
    } else {
        let text = "root privileges could not be dropped permanently";
        Err(Refusal::new(OS_ERROR, text))
    }
}
