//! The idle limit with real clients.

use std::time::Duration;

use tests::lab::{Desktop, Login};
use tests::wait::{Progress, now, wait_until};

use crate::browser_desktop::user::User;
use crate::browser_desktop::{PROFILES, SERVER, only_session, open_office, up_with};
use crate::mesh::operate_farm;
use crate::site::{AGENT_CONFIG, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn idle_desktop_is_warned_and_suspended_with_both_kinds_of_client() {
    let mut site = up_with(1, PROFILES, |_| {});
    site.kill_agent(SERVER);
    site.script(
        SERVER,
        &format!("sed -i '1i idle_session_limit = \"{LIMIT:?}\"' {AGENT_CONFIG}"),
    );
    site.start_agent(SERVER);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    user.does("click_desktop(50, 50)");
    check(&site, "browser", || drop(user.does("press('a')")));
    user.does("see('had not used the keyboard')");

    // The page stays open, and must not take the desktop back.
    site.script(SERVER, "pkill -f X2GoMessag[e] || true");
    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    client.run(&["xdotool", "mousemove", "150", "150"]).unwrap();
    check(&site, "X2Go Client", || {
        drop(client.run(&["xdotool", "key", "a"]).unwrap());
    });

    let explained = || operate_farm(&site.lab, &["explain", "alice"]);
    wait_until(|| {
        Progress::when(
            explained().matches("idle for too long").count() == 2,
            explained,
        )
    });
    assert!(!explained().contains("does not answer"));
    site.script(SERVER, "pkill -STOP x2goagent");
    wait_until(|| Progress::when(explained().contains("does not answer"), explained));
}

/// Types for longer than the limit, and then stops.
fn check(site: &LabSite, client: &str, type_key: impl Fn()) {
    only_session(site, "R");
    let begun = now();
    while begun.elapsed() < LIMIT + LIMIT / 3 {
        type_key();
        std::thread::sleep(KEY_PAUSE);
    }
    let explained = operate_farm(&site.lab, &["explain", "alice"]);
    assert!(
        explained.contains(&format!("{client} from 10.")),
        "{explained}"
    );
    let warning = ["pgrep", "-f", "X2GoMessag[e].*will be suspended"];
    wait_until(|| Progress::retry(site.lab.exec(SERVER, "root", &warning)));
    only_session(site, "S");
}

const LIMIT: Duration = Duration::from_secs(30);
const KEY_PAUSE: Duration = Duration::from_secs(2);
