//! What a browser gives to the next person, after its user has locked a desktop or has logged out inside it.

use tests::wait::{Progress, wait_until};

use crate::applications::{PAGE, as_alice, set_up, start_chromium, wait_for};
use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software"]
fn lock_and_logout_in_a_desktop_bind_its_browser() {
    let lab = up(1, 0);
    let host = &set_up(&lab, "desktops-13");
    std::fs::write(
        lab.shared().join("locker.py"),
        include_str!("week/locker.py"),
    )
    .unwrap();
    let user = &start_chromium(&lab);
    user.does("resize(900, 700)");
    as_alice(host, "echo confidential >salaries.txt");
    open_in_tab(user, "application", "workbench");
    open_in_tab(user, "mate", "MATE");
    wait_for_mate(host, "session", "alice");
    user.does("click('Files'), see('salaries.txt')");

    lock(host, user);
    assert!(!user.does("text()").contains("salaries.txt"));
    assert_restricted(host, user);
    host.restart("x2gobroker-daemon");
    user.does("use_tab('application'), reconnect(), use_tab('mate'), reload(), resize(1100, 760), desktop()");
    assert_restricted(host, user);
    unlock(host, user);
    user.does("click('Files'), see('salaries.txt'), click('Close')");
    see_on_page(user, "Start a session");

    // The desktop's tab still has the earlier login.
    lock(host, user);
    see_on_page(user, LOCKED);
    user.does("click('Password'), type_in('pw-alice'), see('Start a session')");
    unlock(host, user);
    lock(host, user);
    see_on_page(user, LOCKED);
    unlock(host, user);

    host.shell(&format!("{IN_MATE} logout"));
    user.does("see('Your session has ended.'), see('Start a new desktop'), use_tab('application')");
    as_alice(host, "pkill -x xterm");
    user.does("see('Start again')");
    assert_valid_login_shows(host, user);
    open_in_tab(user, "last", "xterm");
    assert_nameless_locker_counts(host, user);
    as_alice(host, "pkill -x xterm");
    user.does("see('Your session has ended, and you are logged out.')");
    see_on_page(user, "Password");
    assert!(!user.does("text()").contains("Log out"));
    assert_closed_tab_logs_out(host);
}

fn open_in_tab(user: &User<'_>, name: &str, profile: &str) {
    user.does(&format!(
        "use_tab('{name}'), devices.watch_sockets(), visit('{PAGE}desktop?profile={profile}'), desktop()"
    ));
}

fn see_on_page(user: &User<'_>, text: &str) {
    user.does(&format!(
        "use_tab('list'), visit('{PAGE}'), devices.see_in_list('{text}')"
    ));
}

fn wait_for_mate(host: &Host<'_>, action: &str, expected: &str) {
    wait_until(|| {
        let found = host.shell(&format!("{IN_MATE} {action} 2>/dev/null || :"));
        Progress::when(found.contains(expected), || found)
    });
}

fn lock(host: &Host<'_>, user: &User<'_>) {
    host.shell(&format!("{IN_MATE} lock"));
    user.does(&format!("use_tab('mate'), {WITHOUT_BUTTONS}"));
}

fn unlock(host: &Host<'_>, user: &User<'_>) {
    user.does("use_tab('mate')");
    // Screen savers ignore input while they start.
    wait_until(|| {
        user.does("click_desktop(100, 380)");
        let shown = host.shell(&format!("{IN_MATE} screen 2>/dev/null"));
        Progress::when(shown.contains("prompt"), || shown)
    });
    user.does("type_in('pw-alice'), see('Files'), see('Clipboard')");
}

/// Asks as a script in the page could, without the buttons.
fn assert_restricted(host: &Host<'_>, user: &User<'_>) {
    user.does(&format!("use_tab('mate'), {WITHOUT_BUTTONS}"));
    let answer =
        user.does(r#"ask_about_files('{"do": "open", "path": "/home/alice/salaries.txt"}')"#);
    assert!(answer.contains("Unlock the desktop first."), "{answer}");
    see_on_page(user, LOCKED);
    user.does("see('Resume: MATE'), see('Log out')");
    user.picture("locked");
    let answer = user.does("end_of_socket('profile=xterm')");
    assert!(answer.contains(LOCKED), "{answer}");
    let session = as_alice(host, "x2golistsessions | grep MATE | cut -d '|' -f 2");
    let order = format!("new URLSearchParams(`action=end&server=broker1&session={session}`)");
    let post = format!(
        "js('return fetch(`order`, {{ method: `POST`, body: {order} }}).then((it) => it.status)')"
    );
    assert_eq!(user.does(&post), "403");
    user.does(&format!(
        "visit('{PAGE}desktop?profile=xterm'), see('{LOCKED}')"
    ));
    assert_eq!(as_alice(host, "x2golistsessions | grep -c '|R|'"), "2");
}

fn assert_valid_login_shows(host: &Host<'_>, user: &User<'_>) {
    host.shell("systemctl mask --runtime --now x2gobroker-authservice");
    // A broker remembers its last check of the account.
    host.shell("systemctl restart x2gobroker-daemon");
    see_on_page(user, "be checked at the moment");
    user.does("see('still logged in as: alice'), see('Log out')");
    host.shell(
        "systemctl unmask --runtime x2gobroker-authservice; systemctl start x2gobroker-authservice",
    );
    see_on_page(user, "Start a session");
}

fn assert_nameless_locker_counts(host: &Host<'_>, user: &User<'_>) {
    user.does("see('Files')");
    wait_for(host, "pgrep -c --older 2 -u alice -x xterm", |n| n == "1");
    as_alice(
        host,
        "DISPLAY=:$(x2golistsessions | grep xterm | cut -d '|' -f 3) setsid --fork python3 /lab/locker.py >/dev/null 2>&1",
    );
    user.does(WITHOUT_BUTTONS);
    as_alice(host, "pkill -x python3");
    user.does("see('Files')");
}

fn assert_closed_tab_logs_out(host: &Host<'_>) {
    let wait_for =
        |script| wait_until(|| Progress::retry(host.system.exec(&["sh", "-ec", script])));
    let tab = Tab::open(host.lab, BROKER, "bob", "profile=xterm");
    tab.wait_for("picture");
    wait_for("pgrep --older 2 -u bob -x xterm");
    drop(tab);
    host.shell("pkill -u bob -x xterm");
    wait_for("journalctl -u x2gobroker-daemon | grep 'user logged out.*bob'");
}

const IN_MATE: &str = "PANEL=mate-panel bash /lab/inside.sh alice";
const LOCKED: &str = "A desktop in this browser was locked.";
const WITHOUT_BUTTONS: &str =
    "wait(lambda: 'Files' not in text() and 'Clipboard' not in text(), 'the lock')";
