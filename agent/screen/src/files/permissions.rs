//! The permissions of a file that replaces another.

use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use anyhow::{Result, ensure};
use proto::text;
use runtime::files::directory_of;
use rustix::fs::{
    Access, XattrFlags, access, fgetxattr, fremovexattr, fsetxattr, fstatfs, getxattr, lgetxattr,
};
use rustix::io::Errno;

/// Gives `new` the group, ACL and mode of the `old` file at `path`. Fails if the group would lose access, or anyone
/// would gain some.
///
/// Some file systems refuse or ignore changes of group and mode, so only the result counts.
pub(super) fn copy(path: &Path, old: &Metadata, new: &File) -> Result<()> {
    ensure!(
        !has_hidden_acls(fstatfs(new)?.f_type),
        text!(
            "The permissions of the existing file can't be kept; upload yours under another name."
        )
    );
    // Asks the folder, since rclone answers for files with an I/O error.
    let is_supported = |name| getxattr(directory_of(path), name, &mut [0; 0]) != Err(Errno::NOTSUP);
    let old_acl = |name| {
        if is_supported(name) {
            read_acl(|buffer| lgetxattr(path, name, buffer))
        } else {
            Ok(None)
        }
    };
    let keep_acl = |name, acl| !is_supported(name) || set_acl(new, name, acl).is_ok();
    let posix_acl = old_acl(POSIX_ACL)?;
    let nfs_acl = old_acl(NFS_ACL)?;
    let [mut owner, group, others] = [6, 3, 0].map(|shift| (old.mode() >> shift) & 0o7);

    let _checked_below = fchown(new, None, Some(old.gid()));
    let created = new.metadata()?;
    let is_group_irrelevant = posix_acl.is_none() && group == others;
    ensure!(
        created.gid() == old.gid() || is_group_irrelevant,
        text!(
            "The existing file belongs to a group that you are not in; upload yours under another name."
        )
    );
    if created.uid() != old.uid() {
        // The previous owner becomes one of the group or of the others.
        ensure!(
            (group | others) & !owner == 0,
            text!(
                "The permissions of the existing file can't be kept; upload yours under another name."
            )
        );
        owner = own_access(path);
    }

    // Before the mode, which would activate the entries that the file has inherited from its folder.
    ensure!(
        keep_acl(POSIX_ACL, posix_acl.as_deref()),
        text!(
            "The permissions of the existing file can't be kept; upload yours under another name."
        )
    );
    let mode = (owner << 6) | (group << 3) | others;
    let _checked_below = new.set_permissions(Permissions::from_mode(mode));
    // After the mode, which rewrites this kind of ACL.
    ensure!(
        keep_acl(NFS_ACL, nfs_acl.as_deref()),
        text!(
            "The permissions of the existing file can't be kept; upload yours under another name."
        )
    );
    ensure!(
        new.metadata()?.mode() & 0o777 == mode,
        text!(
            "The permissions of the existing file can't be kept; upload yours under another name."
        )
    );
    Ok(())
}

/// Returns whether a file system of this type, as statfs(2) reports it, has ACLs that [`copy`] can neither see nor set.
///
/// On an SMB mount, the mode and the group usually come from the mount's options, and a new file inherits the Windows ACL
/// of its folder.
fn has_hidden_acls(kind: impl Into<i128>) -> bool {
    // The type's width and sign depend on the architecture.
    SMB_TYPES.contains(&(kind.into() & 0xffff_ffff))
}

pub(super) fn has_default_acl(folder: &Path) -> bool {
    matches!(
        read_acl(|buffer| getxattr(folder, DEFAULT_ACL, buffer)),
        Ok(Some(_))
    )
}

/// Returns what the user may do with a file, as one digit of a mode.
pub(super) fn own_access(path: &Path) -> u32 {
    [
        (Access::READ_OK, 4),
        (Access::WRITE_OK, 2),
        (Access::EXEC_OK, 1),
    ]
    .into_iter()
    .filter_map(|(kind, bit)| access(path, kind).is_ok().then_some(bit))
    .sum()
}

fn read_acl(get: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> io::Result<Option<Vec<u8>>> {
    let mut acl = vec![0; MAX_ACL_BYTES];
    match get(&mut acl) {
        Err(Errno::NODATA | Errno::NOTSUP) => return Ok(None),
        length => acl.truncate(length?),
    }
    Ok(Some(acl))
}

fn set_acl(file: &File, name: &str, acl: Option<&[u8]>) -> io::Result<()> {
    if read_acl(|buffer| fgetxattr(file, name, buffer))?.as_deref() == acl {
        return Ok(());
    }
    match acl {
        Some(acl) => Ok(fsetxattr(file, name, acl, XattrFlags::empty())?),
        None => Ok(fremovexattr(file, name)?),
    }
}

pub(super) const POSIX_ACL: &str = "system.posix_acl_access";
pub(super) const DEFAULT_ACL: &str = "system.posix_acl_default";
const NFS_ACL: &str = "system.nfs4_acl";
/// The limit of the kernel.
const MAX_ACL_BYTES: usize = 64 * 1024;
/// `CIFS_SUPER_MAGIC` for SMB 1, and `SMB2_SUPER_MAGIC` for SMB 2 and 3; see linux/magic.h.
const SMB_TYPES: [i128; 2] = [0xff53_4d42, 0xfe53_4d42];

#[cfg(test)]
mod tests {
    use super::has_hidden_acls;

    #[test]
    fn files_on_smb_mounts_are_not_replaced() {
        for (name, magic, expected) in [
            ("SMB 1", *b"\xffSMB", true),
            ("SMB 2 and 3", *b"\xfeSMB", true),
            ("ext4", [0, 0, 0xef, 0x53], false),
            ("Btrfs", [0x91, 0x23, 0x68, 0x3e], false),
            ("NFS", [0, 0, 0x69, 0x69], false),
            ("FUSE", *b"eUsF", false),
        ] {
            let on_64_bits = has_hidden_acls(i64::from(u32::from_be_bytes(magic)));
            let on_32_bits = has_hidden_acls(i32::from_be_bytes(magic));
            assert_eq!([on_64_bits, on_32_bits], [expected; 2], "{name}");
        }
    }
}
