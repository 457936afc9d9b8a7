//! The group and mode of a copied file. Folders and ACLs do not travel, so the file itself gets their protection.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use runtime::files::{FileError, cannot};
use rustix::buffer::spare_capacity;
use rustix::io::Errno;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Permissions {
    pub(crate) mode: u32,
    pub(crate) gid: u32,
}

impl Permissions {
    /// Returns permissions that grant nobody more in an open folder than this file does where it is.
    pub(crate) fn for_copy(path: &Path) -> Result<Self, FileError> {
        let real = fs::canonicalize(path).map_err(cannot("read", path))?;
        let mut folders = real.ancestors().skip(1);
        folders.try_fold(Self::read(&real)?, |file, folder| {
            Ok(file.within(Self::read(folder)?))
        })
    }

    /// Returns whether an account that has only this group can read the file.
    pub(crate) fn lets_group_read(self, gid: u32) -> bool {
        self.mode & if self.gid == gid { 0o040 } else { 0o004 } != 0
    }

    fn read(path: &Path) -> Result<Self, FileError> {
        let metadata = fs::metadata(path).map_err(cannot("read", path))?;
        let mut acl = Vec::with_capacity(MAX_ATTRIBUTE_BYTES);
        match rustix::fs::getxattr(path, "system.posix_acl_access", spare_capacity(&mut acl)) {
            Ok(_) | Err(Errno::NODATA | Errno::NOTSUP) => {}
            Err(error) => return Err(cannot("read", path)(error.into())),
        }
        Ok(Self {
            mode: without_acl(metadata.mode() & 0o777, &acl),
            gid: metadata.gid(),
        })
    }

    /// Removes the rights of those who can't enter `folder`.
    fn within(self, folder: Self) -> Self {
        let (mut group, mut others) = (self.mode >> 3 & 7, self.mode & 7);
        let admitted = match folder.mode & 0o011 {
            0o011 => return self,
            0o010 => 0o770,
            0o001 => 0o707,
            _ => 0o700,
        };
        if self.gid != folder.gid {
            // Whoever enters may or may not be in the file's group.
            group &= others;
            others = group;
        }
        let mode = (self.mode & 0o700 | group << 3 | others) & admitted;
        let gid = if mode & 0o077 == 0 {
            self.gid
        } else {
            folder.gid
        };
        Self { mode, gid }
    }
}

/// With an ACL, the group bits are its mask, and its entries can also deny. See acl(5), and the kernel's
/// `posix_acl_xattr.h`: a version of four bytes, and entries with a tag, the rights and an ID.
fn without_acl(mode: u32, acl: &[u8]) -> u32 {
    let (entries, _) = acl.get(4..).unwrap_or_default().as_chunks::<8>();
    entries
        .iter()
        .fold(mode, |narrowed, &[tag, _, rights, ..]| {
            let rights = u32::from(rights) & mode >> 3 & 7;
            narrowed
                & match tag {
                    ACL_USER => 0o700 | rights << 3 | rights,
                    ACL_GROUP_OBJ => 0o707 | rights << 3,
                    ACL_GROUP => 0o770 | rights,
                    _ => 0o777,
                }
        })
}

const ACL_USER: u8 = 2;
const ACL_GROUP_OBJ: u8 = 4;
const ACL_GROUP: u8 = 8;
/// The kernel's limit.
const MAX_ATTRIBUTE_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::{ACL_GROUP, ACL_GROUP_OBJ, ACL_USER, Permissions, without_acl};

    /// `groups` has a bit for each group of a user.
    fn rights(file: Permissions, groups: u32) -> u32 {
        file.mode >> (3 * (groups >> file.gid & 1)) & 7
    }

    #[test]
    fn copy_grants_nobody_more_and_with_one_group_nobody_less() {
        let in_each_group = |mode| (0..3).map(move |gid| Permissions { mode, gid });
        let folders = || {
            [0o700, 0o750, 0o705, 0o711]
                .into_iter()
                .flat_map(in_each_group)
        };
        for file in (0o600..0o700).flat_map(in_each_group) {
            for path in folders().flat_map(|inner| folders().map(move |outer| [inner, outer])) {
                let copy = path.into_iter().fold(file, Permissions::within);
                for groups in 0..8 {
                    let enters = path.iter().all(|folder| rights(*folder, groups) & 1 == 1);
                    let before = if enters { rights(file, groups) } else { 0 };
                    let after = rights(copy, groups);
                    assert_eq!(after & !before, 0, "{file:?} {path:?} {groups}");
                    if path.iter().all(|folder| folder.gid == file.gid) {
                        assert_eq!(after, before, "{file:?} {path:?} {groups}");
                    }
                }
            }
        }
    }

    #[test]
    fn mask_of_an_acl_grants_nothing_and_its_denials_stay() {
        for (mode, entries, expected) in [
            (0o640, [(ACL_USER, 4), (ACL_GROUP_OBJ, 0)], 0o600),
            (0o640, [(ACL_USER, 4), (ACL_GROUP_OBJ, 4)], 0o640),
            (0o644, [(ACL_USER, 0), (ACL_GROUP_OBJ, 4)], 0o600),
            (0o644, [(ACL_GROUP_OBJ, 4), (ACL_GROUP, 0)], 0o640),
        ] {
            let bytes = entries.map(|(tag, rights)| [tag, 0, rights, 0, 9, 0, 0, 0]);
            let acl = [&[2, 0, 0, 0], bytes.as_flattened()].concat();
            assert_eq!(without_acl(mode, &acl), expected, "{entries:?}");
        }
    }
}
