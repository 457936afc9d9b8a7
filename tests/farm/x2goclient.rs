//! Real sessions that move between clients and replicas.

use tests::lab::debian::AGENT;
use tests::lab::{ClientRelease, Desktop, HostName, ListedSession, Login, SERVICE};
use tests::process::Process;
use tests::wait::{Progress, now, wait_until};

use crate::forged_sessions::listen;
use crate::mesh::{operate, operate_farm, wait_for_status};
use crate::site::{LabSite, Setup};

const FIRST: HostName = HostName::broker(1);
const SECOND: HostName = HostName::broker(2);

#[test]
#[ignore = "needs root and X2Go software"]
fn session_is_taken_over_suspended_and_resumed_through_each_replica() {
    let mut site = LabSite::open(&[]);
    let (mut desktop, session) = site.start_session(FIRST, "alice", "Farm");
    // This session has no desktop with notifications.
    let output = operate(&site.lab, session.server, &["message", "Update at 20:00"]);
    assert_eq!(output, format!("{}: shown in 1 session\n", session.server));
    desktop.wait_until_seen("X2GoMessage").unwrap();

    // Each client takes the session over from one that is still connected.
    let mut desktops = vec![desktop];
    for release in ClientRelease::ALL {
        wait_until_listed(&site, "R");
        site.lab.use_client(release).unwrap();
        let begun = now();
        let (desktop, taken) = site.start_session(SECOND, "alice", "Farm");
        println!("{release:?} has the session after {:.1?}", begun.elapsed());
        assert_eq!(taken, session);
        desktops.push(desktop);
    }
    let taken = ["a running session is taken over", session.id.as_str()];
    let n_taken = site.logged(SECOND, &taken).len();
    assert_eq!(n_taken, desktops.len() - 1);

    // The answer reports S only once the session is suspended on the server.
    wait_until_listed(&site, "R");
    let call = site.caller.select(FIRST, "alice", "farm");
    println!("selectsession with a takeover took {:.1?}", call.took);
    assert_eq!(call.server().unwrap(), session.server.to_string());
    let answer = call.answer.unwrap();
    assert_eq!(answer.session_field(2), Some(session.id.as_str()));
    assert_eq!(answer.session_field(5), Some("S"));
    assert_eq!(sessions(&site)[0].state, "S");
    // Listing sessions undoes the takeover of the original broker; it must not undo this one.
    assert_eq!(listed_states(&site, &session), ["S"]);
    drop(desktops);

    // The newest client resumes it.
    wait_until_listed(&site, "S");
    let _listener = use_port(&site, &session);
    let (desktop, resumed) = site.start_session(SECOND, "alice", "Farm");
    assert_eq!(resumed, session);
    // The agent sees that the user suspends the session.
    let suspend = ["x2gosuspend-session", session.id.as_str()];
    site.lab.exec(session.server, "alice", &suspend).unwrap();
    wait_until(|| {
        let states = listed_states(&site, &session);
        Progress::when(states == ["S"], || format!("{states:?}"))
    });
    drop(desktop);
    wait_until_listed(&site, "S");

    site.lab.use_client(ClientRelease::Installed).unwrap();
    let _listener = use_port(&site, &session);
    let (desktop, resumed) = site.start_session(FIRST, "alice", "Farm");
    assert_eq!(resumed, session);
    let begun = now();
    operate(&site.lab, session.server, &["suspend", &session.id]);
    println!("suspended by an operator after {:.2?}", begun.elapsed());
    assert_eq!(listed_states(&site, &session), ["S"]);
    drop(desktop);

    // Without a broker, X2Go Client lists the sessions itself, with our x2golistsessions. That must
    // work without the agent and the replicas.
    site.kill_agent(session.server);
    for broker in [FIRST, SECOND] {
        site.replica(broker).kill().unwrap();
    }
    let desktop = Desktop::log_in_without_broker(&site.lab, session.server, "alice");
    let mut desktop = desktop.unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    assert_eq!(sessions(&site), std::slice::from_ref(&session));
    check_setuid_program(&site, &session);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn user_of_a_drained_server_starts_a_new_session_on_another_one() {
    let mut site = LabSite::up(Setup {
        servers: 2,
        open: true,
        ..Setup::default()
    });
    site.wait_until_placing(FIRST);
    let (desktop, old) = site.start_session(FIRST, "alice", "Farm");
    operate(&site.lab, old.server, &["drain"]);
    drop(desktop);
    // Lists still contain a session that has just ended.
    let mut known = vec![old.id.clone()];
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let mut desktop = Desktop::log_in(&site.lab, Login::new("alice", "Farm")).unwrap();
        desktop.start_new_session().unwrap();
        let is_new = |session: &ListedSession| session.started && !known.contains(&session.id);
        let new = wait_until(|| match sessions(&site).into_iter().find(is_new) {
            Some(session) => Progress::Ready(session),
            None => Progress::NotYet(desktop.diagnostics()),
        });
        println!("{release:?} has started {}", new.id);
        assert_ne!(new.server, old.server);
        wait_for_status(&site.lab, new.server, "sessions: 1 running");
        operate(&site.lab, new.server, &["terminate", &new.id]);
        known.push(new.id);
    }
    operate_farm(&site.lab, &["drain", "s1", "s2"]);
    for release in ClientRelease::ALL {
        site.lab.use_client(release).unwrap();
        let desktop = Desktop::log_in_with_texts(&site.lab, Login::new("bob", "Farm")).unwrap();
        // From 4.1.2.3, clients have a text of their own. Older ones report a server that they do not find.
        let known = ["no available X2Go Servers", "no-X2Go-Server-available."];
        wait_until(|| {
            let shown = desktop.texts().unwrap_or_default().join("\n");
            Progress::when(known.iter().any(|text| shown.contains(text)), || shown)
        });
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn clients_take_over_a_session_that_the_agent_cannot_suspend() {
    let mut site = LabSite::up(Setup {
        servers: 1,
        open: true,
        ..Setup::default()
    });
    site.wait_until_placing(FIRST);
    let (_first, session) = site.start_session(FIRST, "alice", "Farm");
    site.script(session.server, &format!("chmod 0 {AGENT}"));
    let _connected = ClientRelease::ALL.map(|release| {
        wait_until_listed(&site, "R");
        site.lab.use_client(release).unwrap();
        let login = Login::new("alice", "Farm");
        let mut desktop = Desktop::log_in_with_texts(&site.lab, login).unwrap();
        let shown = desktop.wait_for_text("Select session").unwrap();
        // The columns "User" and "Status". The client resumes no session that is "running".
        for column in ["alice", "suspended"] {
            assert!(shown.iter().any(|text| text == column), "{shown:#?}");
        }
        desktop.wait_until_seen("XTerm").unwrap();
        assert_eq!(desktop.wait_until_running("alice").unwrap(), session);
        desktop
    });
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn cleaner_suspends_no_session_whose_resume_it_has_missed() {
    let site = LabSite::up(Setup {
        servers: 1,
        ..Setup::default()
    });
    let (_desktop, session) = site.start_session(FIRST, "alice", "Farm");
    let script = |script: &str| site.script(session.server, script);
    let record_suspension = || {
        let argv = ["/usr/lib/x2go/x2gochangestatus", "S", &session.id];
        site.lab.exec(session.server, "alice", &argv).unwrap();
    };
    let state_when_cleaner_is_done =
        "test -e /tmp/resumed && ! pgrep -f 'x2gosuspend-sessio[n]' >/dev/null &&
        cat /tmp/.x2go-alice/C-*/state";

    script(LATE_RECORD);
    record_suspension();
    let argv = ["sh", "-c", state_when_cleaner_is_done];
    let state = wait_until(|| Progress::retry(site.lab.exec(session.server, "root", &argv)));
    assert_eq!(state, "RUNNING");
    assert_eq!(
        site.lab.sessions(session.server, "alice").unwrap(),
        std::slice::from_ref(&session)
    );

    // A legacy agent still suspends through the record. A new cleaner counts its looks from the start.
    script("rm /usr/lib/x2go/extensions/pre-suspend.d/000_late");
    site.lab.stop_session_cleaner(session.server).unwrap();
    record_suspension();
    site.lab.start_session_cleaner(session.server).unwrap();
    wait_until(|| {
        let state = script("cat /tmp/.x2go-alice/C-*/state");
        Progress::when(state == "SUSPENDED", || state)
    });
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn late_suspension_spares_the_next_client() {
    let site = LabSite::up(Setup {
        servers: 1,
        ..Setup::default()
    });
    let (first, session) = site.start_session(FIRST, "alice", "Farm");
    let script = |script: &str| site.script(session.server, script);
    script(SLOW_SUSPENSION);
    let argv = ["x2gosuspend-session", &session.id];
    let mut late = site
        .lab
        .start(session.server, "alice", "late", &argv)
        .unwrap();
    let has_begun = ["test", "-d", "/tmp/once"];
    wait_until(|| Progress::retry(site.lab.exec(session.server, "root", &has_begun)));
    script("pkill -HUP x2goagent");
    wait_until_listed(&site, "S");
    drop(first);

    let mut second = Desktop::log_in(&site.lab, Login::new("alice", "Farm")).unwrap();
    second.wait_until_seen("XTerm").unwrap();
    script("touch /tmp/go-on");
    late.wait_exit().unwrap();
    assert_eq!(script("cat /tmp/.x2go-alice/C-*/state"), "RUNNING");
}

/// Holds up only the first suspension.
const SLOW_SUSPENSION: &str = r"
hook=/usr/lib/x2go/extensions/pre-suspend.d/900_slow
printf '#!/bin/sh\nmkdir /tmp/once || exit 0\nuntil [ -e /tmp/go-on ]; do sleep 0.2; done\n' >$hook
chmod 755 $hook";

/// Records a session as running when the cleaner has already decided to suspend it, as x2goresume-session can.
const LATE_RECORD: &str = r#"
hook=/usr/lib/x2go/extensions/pre-suspend.d/000_late
printf '#!/bin/sh\n/usr/lib/x2go/x2gochangestatus R "$1"; touch /tmp/resumed\n' >$hook
chmod 755 $hook"#;

/// Lets a program of bob listen on a port of a suspended session, which x2goserver has to replace.
fn use_port(site: &LabSite, session: &ListedSession) -> Process {
    let port = format!(
        "sqlite3 /var/lib/x2go/x2go_sessions \"SELECT gr_port FROM sessions WHERE session_id = '{}'\"",
        session.id
    );
    let port = site.script(session.server, &port);
    listen(&site.lab, session.server, port.trim())
}

/// The calls return only once the session is suspended or terminated.
fn check_setuid_program(site: &LabSite, session: &ListedSession) {
    let ask = |task: &[&str]| {
        let argv = [&[AGENT, "alice"], task].concat();
        site.lab.exec(session.server, SERVICE, &argv).unwrap()
    };
    let listed = ask(&["listsessions"]);
    assert!(listed.starts_with("OK\n") && listed.contains(&session.id));
    // Suspending a suspended session is not an error, as with x2gosuspend-session.
    for _ in 0..2 {
        assert_eq!(ask(&["suspendsession", &session.id]), "OK\n");
        assert_eq!(listed_states(site, session), ["S"]);
    }
    assert_eq!(ask(&["terminatesession", &session.id]), "OK\n");
    let left = listed_states(site, session);
    assert!(!left.iter().any(|state| state == "R" || state == "S"));
}

/// Waits until both replicas list the profile with this state.
fn wait_until_listed(site: &LabSite, state: &str) {
    for broker in site.lab.brokers() {
        wait_until(|| {
            let answer = site.caller.list(broker, "alice").answer.unwrap();
            let farm = answer.profile("farm");
            let status = farm.and_then(|farm| farm.option("status"));
            Progress::when(status == Some(state), || format!("status {status:?}"))
        });
    }
}

/// Returns the states in the output of x2golistsessions, which reports R if x2goagent still runs.
fn listed_states(site: &LabSite, session: &ListedSession) -> Vec<String> {
    let listed = site.lab.x2golistsessions(session.server, "alice").unwrap();
    listed.into_iter().map(|known| known.state).collect()
}

/// Returns alice's sessions on all servers.
pub(crate) fn sessions(site: &LabSite) -> Vec<ListedSession> {
    let servers = site.lab.servers().into_iter();
    servers
        .flat_map(|server| site.lab.sessions(server, "alice").unwrap())
        .collect()
}
