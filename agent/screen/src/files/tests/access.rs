//! Property tests of who can access an upload. The kernel answers for each account.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use nix::sys::stat::{Mode, umask};
use proptest::prelude::*;
use proptest::sample::select;
use rustix::fs::{Gid, Uid, XattrFlags, setxattr};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

use super::super::permissions::{DEFAULT_ACL, POSIX_ACL, own_access};
use super::{FileReply, Site};

/// The uploader, and her primary group.
const ALICE: u32 = 61_001;
const BOB: u32 = 61_002;
const CAROL: u32 = 61_003;
const TEAM: u32 = 61_010;
/// A group without Alice.
const BOARD: u32 = 61_011;
const GROUPS: [u32; 3] = [ALICE, TEAM, BOARD];

/// A file with its access ACL, or a folder with its default ACL.
#[derive(Clone, Debug)]
struct Inode {
    owner: u32,
    group: u32,
    mode: u32,
    acl: Option<Acl>,
}

#[derive(Clone, Debug)]
struct Acl {
    user: u32,
    group: u32,
    /// For the owner, the named user, the owning group, the named group, the mask and the others.
    digits: [u16; 6],
}

impl Inode {
    fn apply(&self, path: &Path, attribute: &str) {
        chown(path, Some(self.owner), Some(self.group)).unwrap();
        if let Some(acl) = &self.acl {
            setxattr(path, attribute, &acl.encode(), XattrFlags::empty()).unwrap();
        }
        fs::set_permissions(path, Permissions::from_mode(self.mode)).unwrap();
    }
}

impl Acl {
    /// See `linux/posix_acl_xattr.h`.
    fn encode(&self) -> Vec<u8> {
        let entries = [
            (1_u16, 0),
            (2, self.user),
            (4, 0),
            (8, self.group),
            (16, 0),
            (32, 0),
        ];
        let mut bytes = 2_u32.to_le_bytes().to_vec();
        for ((tag, id), digit) in entries.into_iter().zip(self.digits) {
            bytes.extend([tag, digit].map(u16::to_le_bytes).concat());
            bytes.extend(id.to_le_bytes());
        }
        bytes
    }
}

fn inodes(modes: impl Strategy<Value = u32>) -> impl Strategy<Value = Inode> {
    let acls = (
        select(&[ALICE, BOB, CAROL]),
        select(&GROUPS),
        prop::array::uniform6(0..8_u16),
    )
        .prop_map(|(user, group, digits)| Acl {
            user,
            group,
            digits,
        });
    (
        select(&[ALICE, BOB]),
        select(&GROUPS),
        modes,
        prop::option::of(acls),
    )
        .prop_map(|(owner, group, mode, acl)| Inode {
            owner,
            group,
            mode,
            acl,
        })
}

fn folders() -> impl Strategy<Value = Inode> {
    inodes(select(&[0o777, 0o2777, 0o1777, 0o3777, 0o2775, 0o733]))
}

/// On Linux, each thread has its own credentials.
fn run_as<T>(id: u32, groups: &[u32], action: impl FnOnce() -> T) -> T {
    let (uid, gid) = (Uid::from_raw(id), Gid::from_raw(id));
    set_thread_groups(&Vec::from_iter(groups.iter().copied().map(Gid::from_raw))).unwrap();
    set_thread_res_gid(gid, gid, Gid::ROOT).unwrap();
    set_thread_res_uid(uid, uid, Uid::ROOT).unwrap();
    let result = action();
    set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT).unwrap();
    result
}

/// On a disk, each case would wait for fsync(2).
fn site_in_memory() -> Site {
    Site {
        folder: tempfile::tempdir_in("/dev/shm").unwrap(),
        ..Site::new("upload")
    }
}

/// Returns the access of Alice, and of the other users in several combinations of groups.
fn access_by_user(path: &Path) -> Vec<(u32, u32)> {
    let memberships: [&[u32]; 5] = [&[], &[ALICE], &[TEAM], &[BOARD], &GROUPS];
    [BOB, CAROL]
        .into_iter()
        .flat_map(|uid| memberships.map(|groups| (uid, groups)))
        .chain([(ALICE, [TEAM].as_slice())])
        .map(|(uid, groups)| (uid, run_as(uid, groups, || own_access(path))))
        .collect()
}

fn upload(site: &mut Site, mask: u32) -> FileReply {
    site.server.desktop_umask = Box::new(move || Mode::from_bits_truncate(mask));
    run_as(ALICE, &[TEAM], || match site.create("file", true) {
        FileReply::Created { .. } => {
            site.write("new");
            site.finish(3)
        }
        refusal => refusal,
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(500) })]

    #[test]
    #[ignore = "needs root"]
    fn new_upload_is_like_a_file_of_the_desktop(folder in folders(), mask in 0..0o1000_u32) {
        let mut site = site_in_memory();
        folder.apply(site.folder.path(), DEFAULT_ACL);
        let (model, path) = (site.path("model"), site.path("file"));
        let previous = umask(Mode::from_bits_truncate(mask));
        let is_allowed = run_as(ALICE, &[TEAM], || fs::write(&model, "").is_ok());
        umask(previous);

        let answer = upload(&mut site, mask);
        prop_assert_eq!(answer == FileReply::Done, is_allowed, "{:?}", answer);
        prop_assert_eq!(access_by_user(&path), access_by_user(&model));
    }

    #[test]
    #[ignore = "needs root"]
    fn replacement_grants_nobody_more_or_is_refused(
        folder in folders(),
        old in inodes(prop_oneof![select(&[0o600, 0o640, 0o660, 0o664, 0o666, 0o770]), 0..0o10000_u32]),
        mask in 0..0o100_u32,
    ) {
        let mut site = site_in_memory();
        let path = site.path("file");
        fs::write(&path, "old").unwrap();
        old.apply(&path, POSIX_ACL);
        folder.apply(site.folder.path(), DEFAULT_ACL);
        let before = access_by_user(&path);

        let answer = upload(&mut site, mask);
        let is_replaced = answer == FileReply::Done;
        prop_assert_eq!(fs::read(&path).unwrap(), if is_replaced { b"new" } else { b"old" });
        prop_assert_eq!(site.n_files(), 1);
        prop_assert!(!is_replaced || fs::metadata(&path).unwrap().mode() & 0o7000 == 0);
        for (&(uid, before), (_, after)) in before.iter().zip(access_by_user(&path)) {
            let was_owner = is_replaced && uid == old.owner && uid != ALICE;
            prop_assert_eq!(after, if was_owner { after & before } else { before }, "user {}", uid);
        }
        let is_writable = before.iter().any(|&(uid, access)| uid == ALICE && access & 2 != 0);
        let is_ordinary = folder.mode & 0o1002 == 2 && old.group != BOARD && old.mode & 0o611 == 0o600;
        prop_assert!(is_replaced || !(is_writable && is_ordinary), "{:?}", answer);
    }
}
