//! Real xpra clients that reach sessions on X2Go servers through the gateway.

use tests::lab::{CLIENT_HOST, HostName, SERVICE, System, password};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::mesh::operate_farm;
use crate::site::{BROKER, LabSite, Setup};
use crate::xpra_clients::SETTINGS;
use crate::xpra_lab::{SERVER_CONFIG, Screen, Session, ask_gateway, ready, start_gateway};

const ALICE: Session<'_> = Session {
    host: HostName::server(2),
    user: "alice",
    display: 50,
    colour: "2040a0",
    place: "+20+20",
};
const BOB: Session<'_> = Session {
    user: "bob",
    display: 60,
    colour: "a02020",
    ..ALICE
};

/// Started through the gateway, on the server that it selects.
const CAROL: Session<'_> = Session {
    user: "carol",
    display: 0,
    colour: "208020",
    place: "+20+400",
    ..ALICE
};

#[test]
#[ignore = "needs root and X2Go software"]
fn users_reach_only_their_own_xpra_sessions_on_another_host() {
    let site = LabSite::up(Setup {
        servers: 2,
        system: System::Debian12,
        ..Setup::default()
    });
    let lab = &site.lab;
    let mut sessions = [
        ALICE.start(lab, &[]),
        BOB.start(lab, &["--session-name=desk-of-bob"]),
    ];
    let mut gateway = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    let screen = Screen::start(lab);
    sessions.iter_mut().for_each(ready);

    let mut client = screen.xpra("alice", &["attach", "ssl://alice@broker1:14500/"]);
    screen.wait_for_pixels(ALICE);
    screen.type_in(ALICE);

    let start = |user: &str| {
        let url = format!("ssl://{user}@broker1:14500/");
        screen.xpra(user, &["start", &url, &CAROL.idle_window()])
    };
    lab.servers().into_iter().for_each(|host| {
        let path = "/home/carol/.xpra/xpra.conf";
        lab.write(host, "carol", path, SERVER_CONFIG).unwrap();
    });
    let (mut carol, mut denied) = (start("carol"), start("bob"));

    // Neither number, host, name nor UUID leads alice to the session of bob. The client sends no paths.
    let described = ["xpra", "id", "socket:///home/bob/.xpra/s2-60"];
    let described = lab.exec(BOB.host, "bob", &described).unwrap();
    let uuid = described
        .lines()
        .find_map(|line| line.strip_prefix("uuid="));
    let names = ["60", "s2:60", "desk-of-bob", uuid.unwrap()];
    let info = |user: &str, session: &str| {
        let url = format!("ssl://{user}@broker1:14500/{session}");
        screen.xpra(user, &["info", &url])
    };
    let refused: Vec<Process> = names.iter().map(|name| info("alice", name)).collect();
    for (name, mut refused) in names.iter().zip(refused) {
        let status = refused.wait_exit().unwrap();
        assert!(!status.success(), "{name}");
    }
    let reasons = gateway.log_lines(&["client refused", "there is no session", "you have s2:50"]);
    assert_eq!(reasons.len(), names.len());
    assert!(info("bob", "desk-of-bob").wait_exit().unwrap().success());

    let list = ["-u", "bob:pw-bob", "https://broker1:14500/Sessions"];
    let list = [&["curl", "-sk"], &list[..]].concat();
    let of_bob = lab.exec(CLIENT_HOST, "alice", &list).unwrap();
    assert!(
        of_bob.contains("s2:60") && !of_bob.contains("s2:50"),
        "{of_bob}"
    );

    wait_until(|| {
        let list = operate_farm(lab, &["sessions", "--server", "s2"]);
        let has = |user: &str, session: &str| {
            let mut lines = list.lines().filter(|line| line.starts_with(user));
            lines.any(|line| line.contains(session))
        };
        let is_complete = has("alice", " xpra:50:") && has("bob", " xpra:60:");
        Progress::when(is_complete, || list.clone())
    });
    let status = operate_farm(lab, &["status", "s2"]);
    assert!(!status.contains(" 0 + 0 "), "{status}");

    // Each login is in the audit log.
    let granted = ["audit", "authentication", "alice", "granted"];
    assert_eq!(gateway.log_lines(&granted).len(), 1 + names.len());
    site.script(
        CLIENT_HOST,
        "curl -sk -u bob:wrong https://broker1:14500/Sessions",
    );
    wait_until(|| {
        let explained = operate_farm(lab, &["explain", "bob"]);
        let is_refusal = |line: &str| line.contains("with xpra: ") && line.contains("password");
        Progress::when(explained.lines().any(is_refusal), || explained.clone())
    });
    // Clients send their command line, and the gateway must not forward it.
    for process in [&gateway, &sessions[0], &sessions[1]] {
        let leaked = process.log_lines(&[&password("alice")]);
        assert_eq!(leaked, Vec::<String>::new());
    }

    let may_not = ["you may not start sessions through the gateway"];
    denied.wait_for_log(&may_not).unwrap();
    screen.wait_for_pixels(CAROL);

    let set_shell = |shell: &str| {
        for server in lab.servers() {
            site.script(
                server,
                &format!("sed -i '/^carol:/s|:[^:]*$|:{shell}|' /etc/passwd"),
            );
        }
    };
    set_shell("/usr/sbin/nologin");
    start("carol")
        .wait_for_log(&["carol has no login shell"])
        .unwrap();
    set_shell("/bin/bash");

    let crowds = lab.servers().into_iter().map(|host| {
        let argv = ["/usr/bin/python3", "-c", MORE_SESSIONS];
        let mut crowd = lab.start(host, "carol", "more-sessions", &argv).unwrap();
        crowd.wait_for_log(&["ready"]).unwrap();
        crowd
    });
    let crowds: Vec<Process> = crowds.collect();
    let reason = ["no session was started", "8 or more xpra sessions"];
    start("carol").wait_for_log(&reason).unwrap();
    drop(crowds);

    ask_gateway(
        lab,
        BROKER,
        SERVICE,
        &["--end", "1", "--message", "Update at 20:00"],
    );
    client.wait_for_log(&["Update at 20:00"]).unwrap();
    client.wait_exit().unwrap();

    for server in lab.servers() {
        lab.cut_off(server).unwrap();
    }
    carol.wait_for_log(&["the session has ended"]).unwrap();
    for server in lab.servers() {
        lab.restore(server).unwrap();
    }
    assert!(sessions.iter_mut().all(Process::is_running));

    let empty = ["drain", "s1", "s2", "--deadline=3s", "--then=terminate"];
    operate_farm(lab, &empty);
    for ended in sessions.iter_mut().chain([&mut carol]) {
        ended.wait_exit().unwrap();
    }
    // Without clients, a drained gateway stops.
    ask_gateway(lab, BROKER, SERVICE, &["--drain"]);
    assert!(gateway.wait_exit().unwrap().success());
}

/// Listens like eight sessions of carol.
const MORE_SESSIONS: &str = "\
import socket, time
sessions = [socket.socket(socket.AF_UNIX) for _ in range(8)]
for display, session in enumerate(sessions):
    session.bind(f'/home/carol/.xpra/more-{display}')
    session.listen()
print('ready', flush=True)
time.sleep(600)";
