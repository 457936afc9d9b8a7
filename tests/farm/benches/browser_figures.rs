//! How fast desktops in browsers are, and what they cost a replica of a release build. Needs an idle machine.

use std::time::Duration;

use tests::lab::SERVICE;
use tests::wait::now;

use crate::browser_desktop::user::User;
use crate::browser_desktop::{FRONT_DOOR, PROFILES, SERVER, kill_replica_of_desktop, up_with};
use crate::mesh::{STATE, program};
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite};
use crate::versions::share_optimised;

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn desktop_is_back_within_five_seconds_after_its_replica_was_killed() {
    let site = up(2);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1024, 768), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.does("click('Office'), desktop()");
    let begun = now();
    kill_replica_of_desktop(&site, &user);
    let took = begun.elapsed();
    println!("FIGURE the desktop was back after {took:.1?}");
    assert!(took <= Duration::from_secs(5));
}

#[test]
#[ignore = "measures time; bench"]
fn desktop_is_back_within_a_second_after_a_reload() {
    let site = up(1);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1024, 768), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.does("click('Office'), desktop()");
    let reload = |_| {
        user.does("js('window.old = true; location.reload()')");
        user.does("wait(lambda: js('return !window.old'), 'the reload')");
        let since_reload = user.does("desktop(), round(js('return performance.now()'))");
        Duration::from_millis(since_reload.parse().unwrap())
    };
    let times: Vec<Duration> = (0..9).map(reload).collect();
    println!("FIGURE the desktop was back after {times:.2?}");
    assert!(median(times) <= Duration::from_secs(1));
}

#[test]
#[ignore = "needs root and X2Go software; bench"]
fn relay_is_cheaper_than_websockify() {
    let site = up(1);
    let lab = &site.lab;
    // Real logins, but no desktops: 500 of them would need 50 GB.
    site.script(SERVER, &format!("rm {}", proto::screen::PROGRAM));
    lab.write(SERVER, "root", proto::screen::PROGRAM, SCREEN)
        .unwrap();
    site.script(
        SERVER,
        &format!("chmod 755 {}; {ADD_HOMES}", proto::screen::PROGRAM),
    );
    give_passwords(&site, 50);
    let serve = [
        "/usr/bin/python3",
        "-c",
        SERVE_SCREENS,
        proto::screen::PROGRAM,
    ];
    let _screens = lab.start(SERVER, "root", "screens", &serve).unwrap();

    let script = "/run/browser_figures.py";
    lab.write(
        BROKER,
        SERVICE,
        script,
        include_str!("../before_release/browser_figures.py"),
    )
    .unwrap();
    let figures = lab
        .exec(BROKER, SERVICE, &["/usr/bin/python3", script, STATE])
        .unwrap();
    println!("{figures}");
    assert!(!figures.contains("MISSED"));
}

fn up(brokers: u8) -> LabSite {
    up_with(brokers, PROFILES, |lab| {
        let from = share_optimised(lab, "x2gobroker-daemon");
        let to = program("x2gobroker-daemon");
        for broker in lab.brokers() {
            lab.exec(broker, "root", &["mount", "--bind", &from, &to])
                .unwrap();
        }
    })
}

pub(super) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

/// Instead of VNC, it reads a line with the operands of dd, sends that much, and then echoes.
const SCREEN: &str = r#"#!/bin/sh
dd bs=4096 count=1 of=/dev/null status=none
echo "x2gobroker-screen frames alice-50-1_stDdesk_dp24"
read -r operands
dd if=/dev/zero status=none $operands
exec cat
"#;

/// The same on a TCP port, for websockify.
const SERVE_SCREENS: &str = "
import socket, subprocess, sys
server = socket.create_server(('', 5900))
while True:
    with server.accept()[0] as stream:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        subprocess.Popen(sys.argv[1], stdin=stream, stdout=stream)
";

const ADD_HOMES: &str =
    "for user in $(seq -f user%03g 50); do install -d -o $user -g $user /home/$user; done";
