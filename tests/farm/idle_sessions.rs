//! The idle limit with real clients.

use std::time::Duration;

use tests::lab::{CLIENT_HOST, Desktop, Login};
use tests::wait::{Progress, now, wait_until};

use crate::browser_desktop::files::{profiles_with_files, wait_until_equal};
use crate::browser_desktop::user::User;
use crate::browser_desktop::{SERVER, only_session, open_office, up_with};
use crate::mesh::operate_farm;
use crate::site::{AGENT_CONFIG, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn idle_desktop_is_warned_and_suspended_with_both_kinds_of_client() {
    let mut site = up_with(1, &profiles_with_files(), |_| {});
    site.kill_agent(SERVER);
    site.script(
        SERVER,
        &format!("sed -i '1i idle_session_limit = \"{LIMIT:?}\"' {AGENT_CONFIG}"),
    );
    site.start_agent(SERVER);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    user.does("click_desktop(50, 50)");
    site.script(CLIENT_HOST, "head -c 20M /dev/urandom >/tmp/slow");
    user.does(&format!(
        "see('Files'), devices.slow_down_files({}), devices.drop('slow')",
        (LIMIT + LIMIT / 3).as_secs()
    ));
    user.does("see_after_progress('Uploaded')");
    wait_until_equal(&site, "/tmp/slow", "slow");

    let title = || user.does("js('return document.title')");
    user.does("see('will be suspended')");
    let warning = title();
    user.does("press('a')");
    assert!(warning.contains("will be suspended"), "{warning}");
    user.picture("idle-warning");
    wait_until(|| {
        user.does("press('a')");
        Progress::when(title() == "Office", title)
    });
    assert!(!user.does("text()").contains("will be suspended"));
    check(&site, "browser", || drop(user.does("press('a')")));
    user.does("see('had not used the keyboard')");

    // The page stays open, and must not take the desktop back.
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
    // On a busy machine, a healthy display can miss the broker's deadline.
    wait_until(|| Progress::when(!explained().contains("does not answer"), explained));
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
    assert!(
        site.lab.exec(SERVER, "root", &warning).is_err(),
        "an earlier warning is still open"
    );
    wait_until(|| Progress::retry(site.lab.exec(SERVER, "root", &warning)));
    only_session(site, "S");
}

const LIMIT: Duration = Duration::from_secs(30);
const KEY_PAUSE: Duration = Duration::from_secs(2);
