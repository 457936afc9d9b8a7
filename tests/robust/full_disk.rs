//! Agent and replica with a full state directory.

use std::fs;
use std::path::PathBuf;

use tests::config::BrokerConfig;
use tests::http::HttpClient;
use tests::plain::select_session;
use tests::process::{command, run};
use tests::site::{LoopbackSite, PROFILES_FILE};
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm, is_placed};

/// A file system without a free block or inode. It is unmounted when dropped.
struct FullDisk(PathBuf);

impl FullDisk {
    fn mount(folder: PathBuf) -> Self {
        fs::create_dir(&folder).unwrap();
        let options = ["-t", "tmpfs", "-o", "size=8m,nr_inodes=32,mode=755", "full"];
        run(command("mount").args(options).arg(&folder)).unwrap();
        let fill = |number: usize| fs::write(folder.join(format!("filler{number}")), [0; 1 << 20]);
        let n_failed = (0..64).filter(|number| fill(*number).is_err()).count();
        assert!(n_failed > 32);
        Self(folder)
    }

    fn make_room(&self) {
        for number in 0..64 {
            let _never_created = fs::remove_file(self.0.join(format!("filler{number}")));
        }
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        let _ = run(command("umount").arg("--lazy").arg(&self.0));
    }
}

#[test]
#[ignore = "needs root"]
fn programs_start_and_drain_with_a_full_disk_and_report_it() {
    let site = LoopbackSite::create();
    let disks = ["s1-state", "broker1-state"].map(|name| FullDisk::mount(site.path(name)));
    let farm = SmallFarm::up_at(site.clone(), Plan::ONE_SERVER);
    farm.log_in("alice");

    run(farm.site.ctl(&[farm.seed]).args(["drain", "s1"])).unwrap();
    assert!(!is_placed(&farm.select("bob", "farm")));
    wait_until(|| {
        let found = farm.site.ctl(&[farm.seed]).arg("doctor").output().unwrap();
        let found = String::from_utf8_lossy_owned(found.stdout);
        let is_named = |disk: &FullDisk| found.contains(&format!("{} is full", disk.0.display()));
        Progress::when(disks.iter().all(is_named), || found.clone())
    });

    disks[0].make_room();
    let file = site.path("s1-state/drain");
    wait_until(|| Progress::when(file.exists(), || "the drain is not saved".to_owned()));
}

#[test]
#[ignore = "needs root"]
fn broker_without_a_farm_starts_with_a_full_disk() {
    let site = LoopbackSite::create();
    let disk = FullDisk::mount(site.path("state"));
    let profiles = site.write(PROFILES_FILE, "[farm]\nhost=s1 (127.0.0.1:22001)\n");
    let config = BrokerConfig::default()
        .set("global", "default-auth-mech", "none")
        .set("broker_inifile", "enable", true)
        .set("broker_inifile", "session-profiles", profiles.display())
        .set("mesh", "listen", "127.0.0.1:0")
        .set("mesh", "state-directory", disk.0.display());
    let config = site.write("x2gobroker.conf", &config);
    let replica = site.start_replica("daemon", &mut site.daemon(&config));
    let answer = select_session(&mut HttpClient::new(replica.http), "alice", "pw", "farm").unwrap();
    assert!(is_placed(&answer), "{}", answer.text);
}
