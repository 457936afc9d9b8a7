//! Our daemon with legacy servers that share a PostgreSQL session database.

use std::collections::BTreeMap;

use tests::lab::debian::{AGENT, LEGACY_AGENT, fetch};
use tests::lab::{Caller, DATABASE_HOST, HostName, Lab, SERVICE, System};
use tests::wait::{Progress, wait_until};

use crate::legacy::{check_temporary_key, wait_until_key_is_gone};
use crate::site::{BROKER, LabSite, Setup};

const BUSY: HostName = HostName::server(1);
const IDLE: HostName = HostName::server(2);
const PROFILES: &str = terminal_profiles!(
    "\
[farm]
name=Farm
host=s1,s2

[one]
name=One
host=s1

[two]
name=Two
host=s2

[auto]
name=Auto
host=s1
broker-session-autologin=true
usesshproxy=true
sshproxyhost=s2
sshproxysamekey=true
"
);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sessions_in_a_shared_database_are_offered_only_on_their_own_reachable_server() {
    let packages = fetch(LEGACY_AGENT).unwrap();
    let setup = Setup {
        servers: 2,
        legacy: &[BUSY, IDLE],
        shared_database: true,
        open: true,
        settings: &[("global", "default-agent-query-mode", "SSH")],
        profiles: PROFILES,
        system: System::Debian12,
        ..Setup::default()
    };
    let lab = setup.hosts();
    for server in [BUSY, IDLE] {
        lab.install_legacy_agent(server, &packages).unwrap();
        hide_load_of_machine(&lab, server);
    }
    lab.authorise_broker(BROKER, &[BUSY, IDLE]).unwrap();
    let farm = LabSite::start(lab, setup);
    let caller = &farm.caller;
    let (desk, session) = farm.start_session(BROKER, "alice", "One");
    assert_eq!(session.server, BUSY);

    // Each agent reports the sessions of the whole farm; the broker must assign them to servers.
    for server in [BUSY, IDLE] {
        let call = |task: &str| call_agent(&farm.lab, server, task);
        assert_eq!(call("findbusyservers"), "OK\n100:s1\n", "on {server}");
        assert!(call("listsessions").contains(&session.id), "on {server}");
        assert!(call("getservers").contains("s1 1"), "on {server}");
    }
    let shown = statuses(caller, "alice");
    let expected = [("farm", Some("R")), ("one", Some("R")), ("two", None)];
    assert_eq!(shown, to_owned(&expected));
    // A profile without the server of the session starts a new session.
    let new = caller.select(BROKER, "alice", "two");
    assert_eq!(new.server().unwrap(), "s2");
    assert!(new.answer.unwrap().session_info.is_empty());
    // Clients use the key for the server and for the SSH proxy.
    check_temporary_key(&farm.lab, &[BUSY, IDLE], "ssh-rsa");

    drop(desk);
    fill(&farm.lab, BUSY);
    wait_until_preferred(caller, "s2");
    let suspend = ["x2gosuspend-session", &session.id];
    farm.lab.exec(BUSY, "alice", &suspend).unwrap();
    let offered = caller.select(BROKER, "alice", "farm");
    assert_eq!(offered.server().unwrap(), "s1");
    let answer = offered.answer.unwrap();
    assert_eq!(answer.session_field(2), Some(session.id.as_str()));
    assert_eq!(answer.session_field(5), Some("S"));
    assert_eq!(answer.session_field(15), Some("alice"));

    wait_until_key_is_gone(&farm.lab, &[BUSY, IDLE]);
    // While its server is down the session is not offered, although the other agent lists it.
    stop_sshd(&farm.lab, BUSY);
    for attempt in ["server just stopped", "server skipped"] {
        let call = caller.select(BROKER, "alice", "farm");
        println!("login, {attempt}: {:.1?}", call.took);
        assert_eq!(call.server().unwrap(), "s2");
        let answer = call.answer.unwrap();
        assert!(answer.session_info.is_empty(), "{:?}", answer.session_info);
        let other = caller.select(BROKER, "bob", "farm");
        assert_eq!(other.server().unwrap(), "s2");
    }
}

/// All hosts share one kernel, whose load would outweigh their sessions.
fn hide_load_of_machine(lab: &Lab, server: HostName) {
    let script =
        "echo '0.01 0.01 0.01 1/1 1' >/run/loadavg && mount --bind /run/loadavg /proc/loadavg";
    lab.exec(server, "root", &["sh", "-c", script]).unwrap();
}

/// Runs the legacy agent of a server as the broker's account, and returns its output.
fn call_agent(lab: &Lab, server: HostName, task: &str) -> String {
    lab.exec(server, SERVICE, &[AGENT, "alice", task]).unwrap()
}

fn statuses(caller: &Caller, user: &str) -> BTreeMap<String, Option<String>> {
    let answer = caller.list(BROKER, user).answer.unwrap();
    let status = |id: &str| {
        let profile = answer.profile(id).unwrap();
        profile.option("status").map(str::to_owned)
    };
    let ids = ["farm", "one", "two"];
    ids.map(|id| (id.to_owned(), status(id))).into()
}

fn to_owned(pairs: &[(&str, Option<&str>)]) -> BTreeMap<String, Option<String>> {
    let pairs = pairs.iter();
    let owned = pairs.map(|(id, status)| ((*id).to_owned(), status.map(str::to_owned)));
    owned.collect()
}

/// Adds 80 suspended sessions of carol, so that the server counts as busy.
fn fill(lab: &Lab, server: HostName) {
    let insert = format!(
        "INSERT INTO sessions (session_id, display, uname, server, status, agent_pid) \
         SELECT 'carol-' || n || '-1_stD_dp24', n, 'carol', '{server}', 'S', 1 \
         FROM generate_series(100, 179) n"
    );
    let psql = [
        "psql",
        "-U",
        "postgres",
        "-d",
        "x2go_sessions",
        "-c",
        &insert,
    ];
    lab.exec(DATABASE_HOST, "root", &psql).unwrap();
}

/// Waits until five sessions in a row are placed on `server`. Each placement lowers the rank of
/// its server, so two idle servers would alternate. Load figures are polled in the background.
fn wait_until_preferred(caller: &Caller, server: &str) {
    let mut n_in_a_row = 0;
    wait_until(|| {
        let call = caller.select(BROKER, "bob", "farm");
        let is_it = call.server().unwrap() == server;
        n_in_a_row = if is_it { n_in_a_row + 1 } else { 0 };
        Progress::when(n_in_a_row == 5, || format!("{n_in_a_row} in a row"))
    });
}

/// Stops sshd on a host with all its connections, including that of the broker.
fn stop_sshd(lab: &Lab, server: HostName) {
    lab.exec(server, "root", &["sh", "-c", "pkill sshd || :"])
        .unwrap();
    wait_until(|| {
        let left = lab.exec(server, "root", &["pgrep", "sshd"]);
        Progress::when(left.is_err(), || "sshd runs".to_owned())
    });
}
