//! Sessions that end because they were suspended for too long.

use tests::lab::HostName;
use tests::wait::{Progress, wait_until};

use crate::mesh::operate_farm;
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

const SERVER: HostName = HostName::server(1);

/// The limits of a farm in seconds instead of days.
const LIMITS: &str = r#"suspended_session_limit = "3s"\nsuspended_session_notice = "3s""#;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn forgotten_sessions_end_with_an_event() {
    let mut site = LabSite::up(Setup {
        servers: 1,
        ..Setup::default()
    });
    let forgotten = suspend_session(&site);

    site.kill_agent(SERVER);
    site.script(SERVER, &format!("sed -i '1i {LIMITS}' {AGENT_CONFIG}"));
    site.start_agent(SERVER);
    let event = "alice lost a session on s1: it was suspended for too long";
    wait_until(|| {
        let explained = operate_farm(&site.lab, &["explain", "alice"]);
        Progress::when(explained.contains(event), || explained)
    });
    let sessions = operate_farm(&site.lab, &["sessions"]);
    assert!(!sessions.contains(&forgotten), "{sessions}");
}

/// Suspends a session of alice, and returns its ID. A limit would end it, but not the running session of bob.
fn suspend_session(site: &LabSite) -> String {
    let (_alice, forgotten) = site.start_session(BROKER, "alice", "Farm");
    let (_bob, running) = site.start_session(BROKER, "bob", "Farm");
    operate_farm(&site.lab, &["suspend", &forgotten.id]);
    let simulate = ["simulate", "--suspended-session-limit", "1s"];
    wait_until(|| {
        let found = operate_farm(&site.lab, &simulate);
        let is_right = found.contains(&forgotten.id) && !found.contains(&running.id);
        Progress::when(is_right, || found)
    });
    forgotten.id
}
