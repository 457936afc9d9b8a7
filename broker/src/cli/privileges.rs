//! Switches from root to an unprivileged account.

use std::ffi::CString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use nix::unistd::{
    Gid, Group, Uid, User, getegid, geteuid, getgroups, getresgid, getresuid, initgroups, setegid,
    seteuid, setgroups, setresgid, setresuid,
};

pub fn is_root() -> bool {
    geteuid().is_root()
}

/// Switches to this user and group permanently, and verifies it. Must run before other threads
/// start.
pub fn drop_to(user: &str, group: &str) -> Result<()> {
    switch_to(user, group).with_context(|| format!("can't switch to the account {user}:{group}"))
}

fn switch_to(user: &str, group: &str) -> Result<()> {
    let uid = account(user)?.uid;
    let gid = Group::from_name(group)
        .context("getgrnam failed")?
        .context(
            "there is no such group; create it, or set X2GOBROKER_DAEMON_GROUP in defaults.conf",
        )?
        .gid;
    ensure!(
        !uid.is_root() && gid.as_raw() != 0,
        "this is root; set an unprivileged account for the broker"
    );
    initgroups(&CString::new(user)?, gid).context("initgroups failed")?;
    setresgid(gid, gid, gid).context("setresgid failed")?;
    setresuid(uid, uid, uid).context("setresuid failed")?;
    ensure!(
        is_switched(uid, gid)?,
        "the process still has root privileges after dropping them"
    );
    Ok(())
}

/// Runs `check` with the rights of the daemon's user, if this process is root and the user exists. Root
/// could read files that the daemon can't, and would refuse private keys of the daemon's user.
pub(super) fn as_daemon<R>(user: &str, check: impl FnOnce() -> R) -> R {
    let user = match User::from_name(user) {
        Ok(Some(user)) if geteuid().is_root() && !user.uid.is_root() => user,
        _ => return check(),
    };
    let group = getegid();
    let groups = getgroups().unwrap_or_default();
    let name = CString::new(user.name).unwrap_or_default();
    let become_user = || {
        initgroups(&name, user.gid)?;
        setegid(user.gid)?;
        seteuid(user.uid)
    };
    let become_root = || {
        seteuid(Uid::from_raw(0))?;
        setegid(group)?;
        setgroups(&groups)
    };
    // Root can do this, except in some containers. There, it checks with its own rights.
    let _may_fail = become_user();
    let result = check();
    // Can't fail: the real user ID is still root.
    let _ = become_root();
    result
}

/// Creates a folder for this user unless it exists, like `RuntimeDirectory=` of systemd.
pub fn make_folder(path: &Path, user: &str) -> Result<()> {
    match fs::create_dir(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    let owner = account(user)?;
    chown(path, Some(owner.uid.as_raw()), Some(owner.gid.as_raw()))?;
    fs::set_permissions(path, Permissions::from_mode(0o755))?;
    Ok(())
}

fn account(name: &str) -> Result<User> {
    User::from_name(name)
        .context("getpwnam failed")?
        .context("there is no such user; create it, or set X2GOBROKER_DAEMON_USER in defaults.conf")
}

/// Whether the process has only the rights of this user and group, and can't become root again.
fn is_switched(uid: Uid, gid: Gid) -> Result<bool> {
    let users = getresuid()?;
    let groups = getresgid()?;
    let has_no_other_rights = [users.real, users.effective, users.saved] == [uid; 3]
        && [groups.real, groups.effective, groups.saved] == [gid; 3]
        && getgroups()?.iter().all(|group| group.as_raw() != 0);
    // The attempt must fail.
    let root = Uid::from_raw(0);
    Ok(has_no_other_rights && setresuid(root, root, root).is_err())
}

#[cfg(test)]
mod tests {
    use super::drop_to;

    #[test]
    fn unknown_accounts_and_root_are_rejected() {
        for (user, group, reason) in [
            ("no such user", "root", "there is no such user"),
            ("root", "no such group", "there is no such group"),
            ("root", "root", "this is root"),
            ("root", "nogroup", "this is root"),
            ("nobody", "root", "this is root"),
        ] {
            let error = format!("{:#}", drop_to(user, group).unwrap_err());
            assert!(error.contains(reason), "{user}:{group}: {error}");
        }
    }
}
