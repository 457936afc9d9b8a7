//! File transfers in WebKitGTK, which shares its engine with Safari.

use tests::lab::{CLIENT_HOST, Lab};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::files::wait_until_equal;
use crate::browser_desktop::{FRONT_DOOR, PROFILES, SERVER, up_with};
use crate::packaged_hosts::system;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn files_go_up_and_down_unchanged_in_webkit() {
    let system = system("browsers-13");
    let profiles = PROFILES.replace("name=Office", "name=Office\nbroker-browser-files=both");
    let site = up_with(1, &profiles, |_| {});
    let mount = ["sh", "-ec", MOUNT_DESKTOP, "mount", &system];
    let rclone = site.lab.start(SERVER, "root", "rclone", &mount).unwrap();
    wait_until(|| {
        let mounts = site.script(SERVER, "cat /proc/mounts");
        Progress::when(mounts.contains("fuse.rclone"), || rclone.diagnostics())
    });
    let shared = Lab::SHARED;
    for size in SIZES {
        site.script(
            CLIENT_HOST,
            &format!("head -c {size} /dev/urandom >{shared}/{size}"),
        );
    }

    let client = site.lab.boot_system(CLIENT_HOST, &system).unwrap();
    let browser = [
        "xvfb-run",
        "python3",
        "-c",
        include_str!("webkit.py"),
        FRONT_DOOR,
        shared,
    ];
    client.exec(&[&browser[..], &SIZES].concat()).unwrap();
    for size in SIZES {
        wait_until_equal(
            &site,
            &format!("{shared}/{size}"),
            &format!("Desktop/{size}"),
        );
        site.script(
            CLIENT_HOST,
            &format!("cmp {shared}/{size} {shared}/{size}.downloaded >&2"),
        );
    }
}

/// The page collects up to 16 MiB in memory, and larger files in the browser's storage.
const SIZES: [&str; 5] = ["0", "100001", "16777216", "16777217", "20000000"];

/// rclone has no unnamed files, hard links or `RENAME_NOREPLACE`, and can't read a file that is open for writing.
/// It answers a question about the ACL of a file with an I/O error.
const MOUNT_DESKTOP: &str = "
    mkdir /home/alice/Desktop /tmp/cloud
    echo old >/tmp/cloud/0
    mknod /dev/fuse c 10 229
    exec $1/usr/bin/rclone mount --allow-other --uid 2001 --gid 2001 /tmp/cloud /home/alice/Desktop";
