//! Tests of edits of users' key files.

use crate::sandbox::{FILE, KEY, PROGRAM, ROOT, Sandbox};

/// Exit code if the key file is unchanged. x2gobroker 0.0.4.3 uses only 0 and 255. Callers over
/// SSH, including its broker, only check for the output `OK`, which is missing on any error.
const UNCHANGED: i32 = 73;
/// Exit code if the key file may have changed or not.
const MAYBE_CHANGED: i32 = 74;
const KEYS: &str = "/home/alice/.x2go/authorized_keys";

fn add(sandbox: &Sandbox, file: &str) -> crate::sandbox::Outcome {
    sandbox.run(&["alice", "addauthkey", KEY, file])
}

fn remove(sandbox: &Sandbox, file: &str) -> crate::sandbox::Outcome {
    sandbox.run(&["alice", "delauthkey", KEY, file])
}

#[test]
#[ignore = "needs root"]
fn key_is_added_once_and_removed() {
    let sandbox = Sandbox::up();
    for _ in 0..2 {
        assert!(add(&sandbox, FILE).is_ok());
        assert_eq!(
            sandbox.root_script(&format!("cat {KEYS}")),
            format!("{KEY}\n")
        );
    }
    for _ in 0..2 {
        assert!(remove(&sandbox, FILE).is_ok());
        // As in x2gobroker, the empty file stays.
        assert_eq!(
            sandbox.root_script("ls -A /home/alice/.x2go"),
            "authorized_keys\n"
        );
        assert_eq!(sandbox.root_script(&format!("cat {KEYS}")), "");
    }
}

#[test]
#[ignore = "needs root"]
fn removal_does_not_create_missing_file() {
    let sandbox = Sandbox::up();
    assert!(remove(&sandbox, FILE).is_ok());
    assert_eq!(sandbox.root_script("ls -A /home/alice"), "");
}

#[test]
#[ignore = "needs root"]
fn removal_in_unmounted_home_fails() {
    let sandbox = Sandbox::up();
    assert!(add(&sandbox, FILE).is_ok());
    // A home that is not mounted is either missing or an empty mount point.
    sandbox.root_script("mv /home/alice /home/away");
    let found = remove(&sandbox, FILE);
    assert!(found.is_refusal(UNCHANGED, "opening the home"), "{found:?}");
    sandbox.root_script("mkdir /home/alice");
    let found = remove(&sandbox, FILE);
    assert!(
        found.is_refusal(UNCHANGED, "belongs to another user"),
        "{found:?}"
    );
    sandbox.root_script("rmdir /home/alice; mv /home/away /home/alice");
    assert!(remove(&sandbox, FILE).is_ok());
    assert_eq!(sandbox.root_script(&format!("cat {KEYS}")), "");
    // Outside of the home, the folder created by the administrator must exist.
    let file = "/home/lib/%u/keys";
    let found = remove(&sandbox, file);
    assert!(
        found.is_refusal(UNCHANGED, "opening the directory"),
        "{found:?}"
    );
    sandbox.root_script("install -d /home/lib/alice");
    assert!(remove(&sandbox, file).is_ok());
}

#[test]
#[ignore = "needs root"]
fn group_permissions_are_dropped_if_group_changes() {
    let sandbox = Sandbox::up();
    // alice is not a member of group 990.
    sandbox.root_script(&format!(
        "install -d -o 2001 -g 2001 /home/alice/.x2go
         install -o 2001 -g 990 -m 664 /dev/null {KEYS}"
    ));
    assert!(add(&sandbox, FILE).is_ok());
    assert_eq!(
        sandbox.root_script(&format!("stat -c '%a %u %g' {KEYS}")),
        "604 2001 2001\n"
    );
}

#[test]
#[ignore = "needs root"]
fn key_file_is_synced_before_the_answer() {
    let sandbox = Sandbox::up();
    let disk = sandbox.folder().join("disk").display().to_string();
    let made = sandbox.script(
        ROOT,
        &format!(
            "truncate -s 16M {disk}; mkfs.ext4 -q -m 0 {disk} && mount -o loop,commit=300 {disk} /home/alice"
        ),
    );
    if made.code != Some(0) {
        return tests::left_out::leave_out("it needs ext4 on a loop device");
    }
    sandbox.root_script(&format!(
        "chown 2001:2001 /home/alice; install -d -o 2001 -g 2001 /home/alice/.x2go
         echo mine >{KEYS}; chown 2001:2001 {KEYS}; sync"
    ));
    assert!(add(&sandbox, FILE).is_ok());
    // Copy the disk image, as after a power failure.
    let left = sandbox.root_script(&format!(
        "cp {disk} {disk}2; mkdir /home/left; mount -o loop {disk}2 /home/left
         cat /home/left/.x2go/authorized_keys; umount /home/left /home/alice"
    ));
    assert_eq!(left, format!("mine\n{KEY}\n"));
}

#[test]
#[ignore = "needs root"]
fn only_exact_line_is_removed_not_a_pattern() {
    let sandbox = Sandbox::up();
    let mine = "# mine\nssh-rsa AAAA mine\nno-pty ssh-rsa AAAA m..e\nno newline at the end";
    sandbox.root_script(&format!(
        "install -d -o 2001 -g 2001 /home/alice/.x2go
         printf '%s' '{mine}' >{KEYS}; chown 2001:2001 {KEYS}; chmod 644 {KEYS}"
    ));
    let pattern = "ssh-rsa AAAA m..e";
    let found = sandbox.run(&["alice", "delauthkey", pattern, FILE]);
    assert!(found.is_ok(), "{found:?}");
    assert_eq!(sandbox.root_script(&format!("cat {KEYS}")), mine);
    assert!(sandbox.run(&["alice", "addauthkey", pattern, FILE]).is_ok());
    assert_eq!(
        sandbox.root_script(&format!("cat {KEYS}")),
        format!("{mine}\n{pattern}\n")
    );
    assert!(sandbox.run(&["alice", "delauthkey", pattern, FILE]).is_ok());
    assert_eq!(
        sandbox.root_script(&format!("cat {KEYS}")),
        format!("{mine}\n")
    );
    assert_eq!(
        sandbox.root_script(&format!("stat -c '%a %u' {KEYS}")),
        "644 2001\n"
    );
}

#[test]
#[ignore = "needs root"]
fn key_file_outside_home_works() {
    let sandbox = Sandbox::up();
    // The administrator has created the folder for the user.
    sandbox.root_script("install -d /home/lib; install -d -m 700 -o 2001 /home/lib/alice");
    let found = add(&sandbox, "/home/lib/%u/authorized_keys");
    assert!(found.is_ok(), "{found:?}");
    let found = add(&sandbox, "/home/lib/%u/%U.%G.100%%");
    assert!(found.is_ok(), "{found:?}");
    assert_eq!(
        sandbox.root_script("ls /home/lib/alice"),
        "2001.2001.100%\nauthorized_keys\n"
    );
}

#[test]
#[ignore = "needs root"]
fn key_file_in_broker_folder_works() {
    let sandbox = Sandbox::up();
    // x2gobroker.conf gives this path as an example for default-authorized-keys.
    let file = "/var/lib/x2gobroker/ssh/%u/authorized_keys";
    sandbox.root_script(
        "mount -t tmpfs -o mode=755 lib /var/lib
         install -d -o 990 -g 990 -m 755 /var/lib/x2gobroker{,/ssh}
         install -d -o 2001 -g 2001 -m 700 /var/lib/x2gobroker/ssh/alice",
    );
    let keys = || sandbox.root_script("cat /var/lib/x2gobroker/ssh/alice/authorized_keys");
    assert!(add(&sandbox, file).is_ok());
    assert_eq!(keys(), format!("{KEY}\n"));
    assert!(remove(&sandbox, file).is_ok());
    assert_eq!(keys(), "");
    // bob has no folder there and can't create one.
    let found = sandbox.run(&["bob", "addauthkey", KEY, file]);
    assert!(
        found.is_refusal(UNCHANGED, "Permission denied"),
        "{found:?}"
    );
}

#[test]
#[ignore = "needs root"]
fn all_placeholders_are_expanded() {
    let sandbox = Sandbox::up();
    for (file, expected) in [
        ("%h/h", "/home/alice/h"),
        ("/home/alice/%u", "/home/alice/alice"),
        ("/home/alice/%U", "/home/alice/2001"),
        ("%h/%G.g", "/home/alice/2001.g"),
        ("%h/%%u", "/home/alice/%u"),
    ] {
        let found = add(&sandbox, file);
        assert!(found.is_ok(), "{file}: {found:?}");
        assert_eq!(
            sandbox.root_script(&format!("cat '{expected}'")),
            format!("{KEY}\n")
        );
    }
}

#[test]
#[ignore = "needs root"]
fn user_file_in_root_folder_is_edited_in_place() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "install -d /home/lib/alice; echo other >/home/lib/alice/keys
         chown 2001 /home/lib/alice/keys; stat -c %i /home/lib/alice/keys >/home/inode",
    );
    assert!(add(&sandbox, "/home/lib/%u/keys").is_ok());
    assert_eq!(
        sandbox.root_script("cat /home/lib/alice/keys"),
        format!("other\n{KEY}\n")
    );
    assert!(remove(&sandbox, "/home/lib/%u/keys").is_ok());
    assert_eq!(sandbox.root_script("cat /home/lib/alice/keys"), "other\n");
    sandbox.root_script("stat -c %i /home/lib/alice/keys | cmp - /home/inode");
}

#[test]
#[ignore = "needs root"]
fn home_unreadable_for_root_works() {
    let sandbox = Sandbox::up();
    // Simulates NFS with root_squash, where root has no special privileges.
    let squashed = "--bounding-set -dac_override,-dac_read_search,-fowner,-chown";
    let plain = sandbox.script(ROOT, &format!("setpriv {squashed} ls /home/alice"));
    assert!(plain.stderr.contains("Permission denied"), "{plain:?}");
    let found = sandbox.root_script(&format!(
        "setpriv --reuid 990 --regid 990 --clear-groups {squashed} \
         {PROGRAM} alice addauthkey '{KEY}' {FILE}"
    ));
    assert_eq!(found, "OK\n");
    assert_eq!(
        sandbox.root_script(&format!("cat {KEYS}")),
        format!("{KEY}\n")
    );
}

#[test]
#[ignore = "needs root"]
fn fuse_home_works() {
    let sandbox = Sandbox::up();
    // On FUSE file systems such as sshfs(1), only the user who mounted it has access, not even
    // root.
    sandbox.root_script(
        "mknod /home/fuse c 10 229 && chmod 666 /home/fuse && mount --bind /home/fuse /dev/fuse
         install -d -o 2001 -g 2001 -m 700 /home/real
         setpriv --reuid 2001 --regid 2001 --clear-groups \
             bindfs --no-allow-other /home/real /home/alice",
    );
    let plain = sandbox.script(ROOT, "ls /home/alice");
    assert!(plain.stderr.contains("Permission denied"), "{plain:?}");
    assert!(add(&sandbox, FILE).is_ok());
    let real = "/home/real/.x2go/authorized_keys";
    assert_eq!(
        sandbox.root_script(&format!("cat {real}")),
        format!("{KEY}\n")
    );
    assert!(remove(&sandbox, FILE).is_ok());
    assert_eq!(sandbox.root_script(&format!("cat {real}")), "");
    sandbox.root_script("umount /home/alice");
}

#[test]
#[ignore = "needs root"]
fn home_of_another_user_is_refused() {
    let sandbox = Sandbox::up();
    let found = add(&sandbox, "/home/bob/.x2go/authorized_keys");
    assert!(
        found.is_refusal(UNCHANGED, "Permission denied"),
        "{found:?}"
    );
    assert_eq!(sandbox.root_script("ls -A /home/bob"), "");
}

#[test]
#[ignore = "needs root"]
fn folder_that_user_can_not_create_is_refused() {
    let sandbox = Sandbox::up();
    let found = add(&sandbox, "/etc/nope/keys");
    assert!(
        found.is_refusal(UNCHANGED, "Permission denied"),
        "{found:?}"
    );
}

#[test]
#[ignore = "needs root"]
fn symlinked_folder_is_refused() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "install -d -o 2001 /home/alice/real
         ln -s real /home/alice/.x2go; chown -h 2001:2001 /home/alice/.x2go",
    );
    for found in [add(&sandbox, FILE), remove(&sandbox, FILE)] {
        assert!(found.is_refusal(UNCHANGED, "symbolic link"), "{found:?}");
    }
    assert_eq!(sandbox.root_script("ls -A /home/alice/real"), "");
}

#[test]
#[ignore = "needs root"]
fn symlinked_key_file_is_refused() {
    let sandbox = Sandbox::up();
    sandbox.root_script(&format!(
        "install -d -o 2001 /home/alice/.x2go; echo mine >/home/alice/mine
         chown 2001 /home/alice/mine; ln -s ../mine {KEYS}; chown -h 2001 {KEYS}"
    ));
    let found = add(&sandbox, FILE);
    assert!(found.is_refusal(UNCHANGED, "symbolic link"), "{found:?}");
    assert_eq!(sandbox.root_script("cat /home/alice/mine"), "mine\n");
}

#[test]
#[ignore = "needs root"]
fn symlink_made_by_root_is_followed() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "mkdir /home/disk; mv /home/alice /home/disk; ln -s disk/alice /home/alice
         ln -s /home/disk /home/far; ln -s /home/loop /home/loop",
    );
    assert!(add(&sandbox, FILE).is_ok());
    assert!(add(&sandbox, "/home/far/../far/alice/keys").code == Some(255));
    assert!(add(&sandbox, "/home/far/alice/keys").is_ok());
    assert_eq!(
        sandbox.root_script("ls -A /home/disk/alice"),
        ".x2go\nkeys\n"
    );
    let found = add(&sandbox, "/home/loop/keys");
    assert!(found.is_refusal(UNCHANGED, "Too many levels"), "{found:?}");
}

#[test]
#[ignore = "needs root"]
fn foreign_and_special_files_are_refused() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "cd /home/alice; mkfifo pipe; mkdir folder; chown 2001 pipe folder
         install -m 666 /dev/null foreign; ln /home/alice/foreign /home/alice/linked
         truncate -s 2M large; chown 2001 large",
    );
    for (name, words) in [
        ("pipe", "not a regular file"),
        ("folder", "Is a directory"),
        ("foreign", "belongs to another user"),
        ("linked", "belongs to another user"),
        ("large", "larger than 1 MiB"),
    ] {
        let found = add(&sandbox, &format!("%h/{name}"));
        assert!(found.is_refusal(UNCHANGED, words), "{name}: {found:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn full_disk_leaves_key_file_unchanged() {
    let sandbox = Sandbox::up();
    sandbox.root_script(&format!(
        "mount -t tmpfs -o size=64k,mode=700,uid=2001,gid=2001 small /home/alice
         install -d -o 2001 /home/alice/.x2go; seq 1000 >{KEYS}; chown 2001 {KEYS}
         cp {KEYS} /home/before; head -c 1M /dev/zero >/home/alice/fill 2>/dev/null || true"
    ));
    let found = add(&sandbox, FILE);
    assert!(found.is_refusal(UNCHANGED, "No space left"), "{found:?}");
    sandbox.root_script(&format!("cmp {KEYS} /home/before"));
    assert_eq!(
        sandbox.root_script("ls -A /home/alice/.x2go"),
        "authorized_keys\n"
    );
    sandbox.root_script("rm /home/alice/fill");
    assert!(add(&sandbox, FILE).is_ok());
}

#[test]
#[ignore = "needs root"]
fn full_disk_restores_file_edited_in_place() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "mkdir /home/lib; mount -t tmpfs -o size=64k,mode=755 small /home/lib
         head -c 4096 /dev/zero | tr '\\0' '\\n' >/home/lib/keys; chown 2001 /home/lib/keys
         cp /home/lib/keys /home/before; head -c 1M /dev/zero >/home/lib/fill 2>/dev/null || true",
    );
    let found = add(&sandbox, "/home/lib/keys");
    assert!(
        found.is_refusal(MAYBE_CHANGED, "No space left"),
        "{found:?}"
    );
    sandbox.root_script("cmp /home/lib/keys /home/before");
}

#[test]
#[ignore = "needs root"]
fn temporary_file_of_killed_editor_is_replaced() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        "install -d -o 2001 -g 2001 /home/alice/.x2go; cd /home/alice/.x2go
         echo half >.authorized_keys.x2gobroker; chown 2001 .authorized_keys.x2gobroker",
    );
    assert!(add(&sandbox, FILE).is_ok());
    assert_eq!(
        sandbox.root_script("ls -A /home/alice/.x2go"),
        "authorized_keys\n"
    );
    assert_eq!(
        sandbox.root_script(&format!("cat {KEYS}")),
        format!("{KEY}\n")
    );
}
