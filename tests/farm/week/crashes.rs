//! What users and operators learn when a session's X server does die.

use tests::wait::{Progress, wait_until};

use super::host::Host;
use crate::browser_desktop::tab::Tab;
use crate::site::BROKER;

/// Crashes a desktop that is shown, one that is being resumed, and one on KDrive. No other end may count as a crash.
pub(super) fn assert_reported(host: &Host<'_>, user: &str) {
    let wait_for =
        |script: &str| wait_until(|| Progress::retry(host.system.exec(&["sh", "-ec", script])));
    let open = |profile: &str| Tab::open(host.lab, BROKER, user, &format!("profile={profile}"));
    let start = |profile| {
        let tab = open(profile);
        tab.wait_for("picture");
        wait_for(&format!(
            "pgrep -u {user} -x xterm; x2gobrokerctl sessions | grep {user}"
        ));
        tab
    };
    let assert_told = |tab: Tab, n_crashes: u32| {
        let end = tab.wait_for(r#""is":"end""#);
        assert!(
            end.contains("has crashed") && end.contains(r#""next":"start""#),
            "{end}"
        );
        wait_for(&format!(
            "x2gobrokerctl explain {user} | tee /dev/stderr | grep 'lost a session.*has crashed'"
        ));
        wait_for(&format!(
            "curl -s 127.0.0.1:7466/metrics | grep crashes_total | tee /dev/stderr | grep ' {n_crashes}$'"
        ));
        // They would keep other users from this display.
        wait_for(&format!(
            "! find /tmp -maxdepth 2 -user {user} | grep -E '/.?X[0-9]{{2,3}}(-lock)?$' >&2"
        ));
    };
    let crash = format!("pkill -SEGV -u {user} x2goagent");

    let tab = start("xterm");
    host.shell(&crash);
    assert_told(tab, 1);

    let tab = start("xterm");
    host.shell(&format!(
        "printf '#!/bin/sh\n{crash}\n' | install /dev/stdin /usr/lib/x2go/extensions/post-resume.d/999_crash
        pkill -HUP -u {user} x2goagent"
    ));
    tab.wait_for("Your desktop was suspended");
    assert_told(open("xterm"), 2);

    host.prepare_for_kdrive();
    let tab = start("xterm-kdrive");
    host.shell(&format!("pkill -u {user} -x xterm"));
    let end = tab.wait_for(r#""is":"end""#);
    assert!(!end.contains("has crashed"), "{end}");
    wait_for(&format!("! pgrep -u {user} -x x2gokdrive"));
    let tab = start("xterm-kdrive");
    host.shell(&format!("pkill -SEGV -u {user} -x x2gokdrive"));
    assert_told(tab, 3);
}
