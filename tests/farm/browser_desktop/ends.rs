//! Each end of a desktop has its reason, and its way on.

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login};

use super::tab::Tab;
use super::user::User;
use super::{PROFILES, SERVER, in_session, only_session, open_office, up, wait_until_typed};
use crate::site::BROKER;

const ELSEWHERE: &str = "You have opened this desktop in another browser window or in X2Go Client.";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn page_that_reconnects_takes_nothing_and_each_end_has_its_button() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    user.does("devices.watch_sockets()");
    open_office(&user);
    wait_until_typed(&site, "");
    let session = only_session(&site, "R");

    // A tab that has slept for a moment finds its desktop in a browser, and then in X2Go Client.
    let query = format!("profile=office&session={session}&tab=1&reconnects=yes");
    let wake_up = || Tab::open(&site.lab, BROKER, "alice", &query).wait_for(ELSEWHERE);
    wake_up();
    user.does("desktop()");
    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    wake_up();
    assert_eq!(in_session(&site, "cat ~/.x2go/C-*/state"), "RUNNING");
    user.does(&format!(
        "see('{ELSEWHERE}'), click('Open it here'), desktop()"
    ));
    drop(client);

    site.script(
        SERVER,
        &format!("runuser -u alice x2gosuspend-session {session}"),
    );
    user.does("see('Your desktop was suspended.'), click('Open it here'), desktop()");

    let broker = Lab::address(BROKER);
    let moved = format!(
        "ip address add 10.77.0.99/24 dev eth0; ip route add {broker} dev eth0 src 10.77.0.99"
    );
    site.script(CLIENT_HOST, &moved);
    user.does("js('lastSocket.close()'), see('Your network address has changed from 10.77.0.20 to 10.77.0.99')");
    // A browser drops its open connections when its address is gone.
    site.script(CLIENT_HOST, "ss -K src 10.77.0.20 dport 8443 || true");
    user.does("click('Log in'), see('Password'), wait(lambda: js('return document.readyState') == 'complete', 'the form')");
    user.does("type_in('alice\\tpw-alice'), desktop()");

    in_session(&site, "touch ~/broken; pkill xterm");
    user.does("see('you are logged out.'), click('Log in'), see('Password'), wait(lambda: js('return document.readyState') == 'complete', 'the form')");
    user.does("type_in('alice\\tpw-alice')");
    user.does("see('Your desktop has ended right after its start.'), see('Try again')");
}
