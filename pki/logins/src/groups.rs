//! The groups of an account.

use std::ffi::CString;

use nix::unistd::{Group, User, getgrouplist};

/// Returns the names of the groups that have one, as sshd does. Blocks.
pub fn group_names(account: &User) -> Option<Vec<String>> {
    let ids = getgrouplist(&CString::new(account.name.as_str()).ok()?, account.gid).ok()?;
    let groups: nix::Result<Vec<_>> = ids.into_iter().map(Group::from_gid).collect();
    Some(
        groups
            .ok()?
            .into_iter()
            .flatten()
            .map(|group| group.name)
            .collect(),
    )
}
