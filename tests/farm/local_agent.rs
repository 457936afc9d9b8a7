//! `agent-query-mode = LOCAL`: the daemon finds sessions through the agent on its own host, in
//! farms with a shared PostgreSQL session database.

use tests::lab::debian::{LEGACY_AGENT, fetch};
use tests::lab::{HostName, System};
use tests::wait::{Progress, wait_until};

use crate::mesh::install_shim;
use crate::site::{BROKER, LabSite, Setup};

const SECOND: HostName = HostName::server(2);
const PROFILES: &str = terminal_profiles!(
    "\
[farm]
name=Farm
host=s1,s2

[two]
name=Two
host=s2
"
);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn local_agents_find_sessions_on_other_servers() {
    let packages = fetch(LEGACY_AGENT).unwrap();
    let setup = Setup {
        servers: 2,
        legacy: &[HostName::server(1), SECOND],
        shared_database: true,
        open: true,
        settings: &[("global", "default-agent-query-mode", "LOCAL")],
        profiles: PROFILES,
        system: System::Debian12,
        ..Setup::default()
    };
    let lab = setup.hosts();
    // The broker host uses the session database of the two servers, so no SSH is needed.
    lab.use_shared_database(BROKER).unwrap();
    lab.install_legacy_agent(BROKER, &packages).unwrap();
    let site = LabSite::start(lab, setup);

    // Golden case local-select: a farm without sessions.
    let new = site.caller.select(BROKER, "alice", "farm");
    assert!(["s1", "s2"].contains(&new.server().unwrap()), "{new:?}");
    assert!(new.answer.unwrap().session_info.is_empty());
    let (desktop, session) = site.start_session(BROKER, "alice", "Two");
    assert_eq!(session.server, SECOND);
    check_status(&site, "R");
    // Golden case local-select-busy: another user gets the server with fewer sessions.
    let other = site.caller.select(BROKER, "bob", "farm");
    assert_eq!(other.server().unwrap(), "s1");
    // The legacy agent leaves the suspension to x2gocleansessions. If that is slow, the next list cancels it.
    let is_suspended = |_| {
        check_offer(&site, &session.id);
        site.lab.x2golistsessions(SECOND, "alice").unwrap()[0].state == "S"
    };
    assert!(
        (0..3).any(is_suspended),
        "it is only marked in the database"
    );
    check_status(&site, "S");
    check_offer(&site, &session.id);
    drop(desktop);

    // Our agent program runs x2gosuspend-session(8), which only suspends sessions of its own host.
    // The original agent marks the session in the database, and the other host suspends it.
    install_shim(&site.lab, BROKER);
    let (desktop, running) = site.start_session(BROKER, "alice", "Two");
    assert_eq!(running.id, session.id, "the session was resumed");
    check_status(&site, "R");
    check_offer(&site, &session.id);
    drop(desktop);
    let suspend = ["x2gosuspend-session", &session.id];
    site.lab.exec(SECOND, "alice", &suspend).unwrap();
    check_status(&site, "S");
    check_offer(&site, &session.id);
}

/// Asserts that the list shows the state of alice's session, and its host first.
fn check_status(site: &LabSite, state: &str) {
    // On a busy machine, the agent can miss its deadline. The list has no sessions then.
    let answer = wait_until(|| {
        let answer = site.caller.list(BROKER, "alice").answer.unwrap();
        let has_state = |id| answer.profile(id).unwrap().option("status") == Some(state);
        if has_state("farm") && has_state("two") {
            return Progress::Ready(answer);
        }
        Progress::NotYet(answer.text)
    });
    for profile in ["farm", "two"] {
        let profile = answer.profile(profile).unwrap();
        let hosts = profile.option("host").unwrap();
        assert!(hosts.starts_with("s2"), "{hosts}");
    }
}

/// Asserts that selecting the profile with both servers offers alice's session on the second one,
/// with the fields of its PostgreSQL record.
fn check_offer(site: &LabSite, id: &str) {
    let call = site.caller.select(BROKER, "alice", "farm");
    println!("selectsession took {:.1?}", call.took);
    assert_eq!(call.server().unwrap(), "s2");
    let answer = call.answer.unwrap();
    assert_eq!(answer.session_field(2), Some(id));
    // X2Go Client can't resume sessions with another state.
    assert_eq!(answer.session_field(5), Some("S"));
    assert_eq!(answer.session_field(15), Some("alice"));
}
