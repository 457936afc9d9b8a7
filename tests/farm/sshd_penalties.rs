//! A server without an agent, whose SSH port the broker checks before it sends users there.

use tests::lab::{CLIENT_HOST, ClientRelease, farm_user};

use crate::site::{BROKER, LabSite, Setup};

/// No sshd runs on the second host.
const PROFILES: &str = "[farm]\nname=Farm\nhost=client,broker1\ncommand=TERMINAL\n";

/// sshd 9.8 and later refuse a host after 15 connections without a login.
#[test]
#[ignore = "needs root and X2Go software"]
fn sshd_of_debian_13_accepts_the_broker_host_after_many_checks() {
    let site = LabSite::up(Setup {
        open: true,
        profiles: PROFILES,
        ..Setup::default()
    });
    // Mounts Debian 13.
    site.lab.use_client(ClientRelease::Debian13).unwrap();
    let sshd = ["sh", "-ec", SSHD];
    let mut sshd = site.lab.start(CLIENT_HOST, "root", "sshd", &sshd).unwrap();
    sshd.wait_for_log(&["Server listening"]).unwrap();
    for number in 1..=60 {
        let call = site.caller.select(BROKER, &farm_user(number), "farm");
        assert_eq!(call.server().unwrap(), "client");
    }
    let greeting = "exec 3<>/dev/tcp/client/22; head -n 1 <&3";
    let greeting = site.script(BROKER, &format!("bash -c '{greeting}'"));
    assert!(greeting.starts_with("SSH-2.0-"), "{greeting}");
}

const SSHD: &str = "
    cd /run/debian-13
    mount -t tmpfs run run
    mkdir run/sshd
    exec chroot . /usr/sbin/sshd -D -e";
