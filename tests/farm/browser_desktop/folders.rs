//! Whole folders between a browser and a desktop.

use std::time::Duration;

use tests::lab::CLIENT_HOST;
use tests::wait::{Progress, now, wait_until};

use super::files::{profiles_with_files, wait_until_equal};
use super::user::User;
use super::{SERVER, in_session, open_office, up, wait_until_typed};
use crate::faults::links::Links;
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn folder_goes_up_across_a_restart_of_the_broker_and_comes_down_equal() {
    let site = up(1, &profiles_with_files());
    site.script(CLIENT_HOST, LOCAL_FOLDERS);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    wait_until_typed(&site, "");
    let mut links = Links::default();
    links.set_delay(&site.lab, CLIENT_HOST, Duration::from_millis(80));

    user.does("devices.accept_downloads(), see('Files'), devices.hold_file(500)");
    let begun = now();
    user.does("devices.drop('tree'), wait(lambda: js('return !!window.releaseFile'), 'half of the files')");
    site.script(BROKER, "pkill -STOP -x x2gobroker-daem");
    user.does("see(' of 1000 files'), js('releaseFile()')");
    user.picture("folder-upload");
    site.script(BROKER, "pkill -KILL -x x2gobroker-daem");
    user.does("see('Waiting for the connection')");
    let _replica = site.spawn_replica(BROKER);
    user.does("see('Uploaded 1000 files to /home/alice.')");
    println!("FIGURE up, with a restart: {:.1?}", begun.elapsed());

    user.does("click('Files'), click('tree/'), see('empty/')");
    let begun = now();
    user.does("click('Download folder'), see('Downloaded.')");
    println!("FIGURE down: {:.1?}", begun.elapsed());
    unpack(&site, "tree");
    site.script(
        CLIENT_HOST,
        "rm /tmp/tree/loop; diff -r /tmp/tree /tmp/unpacked/tree",
    );

    site.script(
        CLIENT_HOST,
        "for file in /tmp/tree/*/*/*; do echo new >\"$file\"; done",
    );
    user.does("devices.drop('tree'), see('and 999 other files exist.')");
    user.picture("folder-question");
    user.does(
        "click('Keep it'), see('and 998 other'), click('Replace all'), see('Uploaded 999 files')",
    );
    assert_eq!(in_session(&site, "grep -rlx new ~/tree | wc -l"), "999\n");
    user.does("devices.drop('tree'), see('files exist.'), click('Cancel all'), see('Cancelled.')");

    let begun = now();
    user.does("devices.drop('crowd'), see('at most 10,000 files')");
    println!("FIGURE refusal: {:.1?}", begun.elapsed());
    site.script(SERVER, "test ! -e /home/alice/crowd");
    user.picture("folder-refused");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn large_folder_with_a_growing_log_needs_little_memory_and_names_what_it_lacks() {
    let site = up(1, &profiles_with_files());
    let user = User::with_chromium(&site.lab);
    user.does("devices.watch_sockets()");
    open_office(&user);
    wait_until_typed(&site, "");
    site.lab.exec(SERVER, "alice", &["sh", "-ec", JOB]).unwrap();
    let append = ["sh", "-c", "while sleep 0.05; do date; done >>~/job/log"];
    let _job = site.lab.start(SERVER, "alice", "job", &append).unwrap();
    let peak_kilobytes = || -> u64 {
        let read = "awk '/VmHWM/ { printf $2 }' /proc/$(pgrep -nf '/x2gobroker-scree[n]$')/status";
        site.script(SERVER, read).parse().unwrap()
    };
    let before = peak_kilobytes();

    user.does("devices.accept_downloads(), click('Files'), click('job/'), see('secret'), click('Download folder')");
    user.does("see('% of'), js('lastSocket.close()')");
    user.does("see_after_progress('Downloaded. Left out because of their permissions, type or name: job/closed, job/secret.')");
    let after = peak_kilobytes();
    println!("FIGURE peak of x2gobroker-screen: {before} kB before, {after} kB after");
    assert!(after < before + 20_000);
    unpack(&site, "job");
    wait_until_equal(&site, "/tmp/unpacked/job/result", "job/result");
    let size = site.script(CLIENT_HOST, "stat --printf %s /tmp/unpacked/job/log");
    assert!(size.parse::<u64>().unwrap() >= 200_000_000);
    wait_until_equal(
        &site,
        "/tmp/unpacked/job/log",
        &format!("job/log | head -c {size}"),
    );
}

/// Waits for a download, and extracts it into /tmp/unpacked.
fn unpack(site: &LabSite, name: &str) {
    let path = format!("/tmp/downloads/{name}.zip");
    wait_until(|| Progress::retry(site.lab.exec(CLIENT_HOST, "root", &["test", "-s", &path])));
    site.script(
        CLIENT_HOST,
        &format!("LANG=C.UTF-8 /usr/bin/python3 -m zipfile -e {path} /tmp/unpacked"),
    );
}

/// A thousand files of 2 KB, and a folder with too many.
const LOCAL_FOLDERS: &str = r#"
cd /tmp
mkdir -p tree/empty crowd
ln -s . tree/loop
for part in $(seq 10); do
    mkdir -p "tree/$part/Grüße"
    head -c 200000 /dev/urandom | split -b 2000 - "tree/$part/Grüße/file "
done
cd crowd
seq 10001 | xargs touch"#;

const JOB: &str = "
mkdir -p ~/job/closed
cd ~/job
head -c 200000000 /dev/urandom >log
echo 42 | tee result >secret
chmod 0 secret closed
ln -s .. loop";
