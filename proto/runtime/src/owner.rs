//! Owners of files: the switch from root to one, and the check that nobody else can change a file.

use std::ffi::CString;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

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

/// Returns a part of a path, or of a link's target, that a user outside `trusted` can change or replace.
pub fn untrusted_part(path: &Path, trusted: &[u32]) -> io::Result<Option<PathBuf>> {
    let mut unchecked = vec![std::path::absolute(path)?];
    // Fails for a loop of links.
    path.metadata()?;
    while let Some(path) = unchecked.pop() {
        for part in path.ancestors() {
            let found = part.symlink_metadata()?;
            let is_sticky_folder = found.is_dir() && found.mode() & STICKY != 0;
            let is_open = found.mode() & WRITABLE_BY_OTHERS != 0 && !is_sticky_folder;
            if !trusted.contains(&found.uid()) || (is_open && !found.is_symlink()) {
                return Ok(Some(part.to_owned()));
            }
            if found.is_symlink() {
                unchecked.push(part.with_file_name(part.read_link()?));
            }
        }
    }
    Ok(None)
}

const WRITABLE_BY_OTHERS: u32 = 0o022;
/// In such a directory, only the owner of a file can replace it.
const STICKY: u32 = 0o1000;

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::{geteuid, untrusted_part};

    #[test]
    fn every_directory_and_link_on_the_way_counts() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        for (folder, mode) in [("closed", 0o755), ("sticky", 0o1777), ("open", 0o775)] {
            fs::create_dir(at(folder)).unwrap();
            fs::write(at(folder).join("file"), "").unwrap();
            fs::set_permissions(at(folder).join("file"), Permissions::from_mode(0o755)).unwrap();
            fs::set_permissions(at(folder), Permissions::from_mode(mode)).unwrap();
        }
        symlink("../closed/file", at("open/link")).unwrap();
        symlink(at("open/link"), at("closed/through-open")).unwrap();
        symlink("file", at("closed/link")).unwrap();
        symlink("loop", at("closed/loop")).unwrap();
        let trusted = [0, geteuid().as_raw()];
        for (path, expected) in [
            ("closed/file", None),
            ("closed/link", None),
            ("sticky/file", None),
            ("open/file", Some(at("open"))),
            ("open/link", Some(at("open"))),
            ("closed/through-open", Some(at("open"))),
        ] {
            assert_eq!(
                untrusted_part(&at(path), &trusted).unwrap(),
                expected,
                "{path}"
            );
        }
        assert_eq!(
            untrusted_part(&at("closed/file"), &[]).unwrap(),
            Some(at("closed/file"))
        );
        untrusted_part(&at("closed/loop"), &trusted).unwrap_err();
    }
}
