//! The page where users end and suspend their own sessions, in Chromium. With X2GOBROKER_PICTURES=FOLDER, the test saves
//! pictures there.

use tests::lab::{HostName, Lab, WebCa};
use tests::wait::{Progress, wait_until};

use crate::mesh::operate_farm;
use crate::operator_page::{install_scripts, save_pictures};
use crate::site::{BROKER, LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn users_end_only_their_own_stuck_sessions_in_a_browser() {
    let ca = WebCa::new("Own web CA").unwrap();
    let site = LabSite::up(Setup {
        brokers: 2,
        servers: 1,
        settings: &[
            ("http", "https-bind", "0.0.0.0:8443"),
            ("http", "user-page", "yes"),
        ],
        web: Some(&ca),
        ..Setup::default()
    });
    let (alice, stuck) = site.start_session(BROKER, "alice", "Farm");
    let (_bob, of_bob) = site.start_session(BROKER, "bob", "Farm");
    // The session hangs, and its client is gone.
    site.script(
        stuck.server,
        &format!("pkill -STOP -f '^x2goagent .*{}'", stuck.id),
    );
    drop(alice);

    let script = "/run/user_page.py";
    install_scripts(&site.lab, script, include_str!("user_page.py"));
    let server = of_bob.server.to_string();
    let pictures = std::env::var_os("X2GOBROKER_PICTURES");
    let mut browse = vec!["/usr/bin/python3", script, "https://broker1:8443/sessions"];
    browse.extend([server.as_str(), &of_bob.id]);
    browse.extend(pictures.as_ref().map(|_| Lab::SHARED));
    let mut browser = site.lab.start(BROKER, "root", "browser", &browse).unwrap();
    browser.wait_for_log(&["alice has left"]).unwrap();
    browser.wait_for_log(&["done"]).unwrap();
    save_pictures(&site.lab, &["stuck", "question", "ended"]);

    let refused = ["user=alice", &of_bob.id, "the user has no such session"];
    assert_eq!(site.logged(BROKER, &refused).len(), 1);
    let sessions = operate_farm(&site.lab, &["sessions"]);
    assert!(sessions.contains(&of_bob.id), "{sessions}");
    assert!(!sessions.contains(&stuck.id), "{sessions}");
    let event = format!("alice ended a session on {server} in a browser");
    let explained = operate_farm(&site.lab, &["explain", "alice"]);
    assert!(explained.contains(&event), "{explained}");
    let event = format!("bob suspended a session on {server} in a browser");
    let explained = operate_farm(&site.lab, &["explain", "bob"]);
    assert!(explained.contains(&event), "{explained}");
    // The process of the stuck session does not keep memory either.
    wait_until(|| {
        let find = format!("pgrep -f '^x2goagent .*{}' || echo ended", stuck.id);
        let found = site.script(HostName::server(1), &find);
        Progress::when(found == "ended\n", || found)
    });
}
