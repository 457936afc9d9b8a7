//! Rows that a local user writes into the session database of an X2Go server.

use tests::lab::{HostName, Lab};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::mesh::operate;
use crate::site::{BROKER, LabSite, Setup};

const SERVER: HostName = HostName::server(1);
/// Shell command that runs as a process with the name and arguments of an x2goagent.
const AGENT: &str = "exec -a x2goagent sh -c 'sleep 600; :' \"$0\" \"$@\"";
/// Under many names. x2gocleansessions ignores the full name of the server.
const MANY_ROWS: &str = "INSERT INTO sessions (session_id, display, uname, server, cookie, agent_pid, gr_port, sound_port) \
    WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 500000) \
    SELECT 'a-' || i, i, 'user' || i, 's1.lab.test', 'c0', 1, 2, 3 FROM n";
const PROFILES: &str = "[farm]\nname=Farm\nhost=s1\ncommand=TERMINAL\nuser=BROKER_USER\n";

#[test]
#[ignore = "needs root and X2Go software"]
fn sessions_are_offered_only_if_their_process_belongs_to_the_user() {
    let site = LabSite::up(Setup {
        servers: 1,
        profiles: PROFILES,
        ..Setup::default()
    });
    let lab = &site.lab;
    let status = || operate(lab, SERVER, &["status"]);
    let wait = |what: &str, is_right: &dyn Fn(&str) -> bool| {
        wait_until(|| {
            let status = status();
            Progress::when(is_right(&status), || format!("{what}: {status}"))
        });
    };

    // Bob writes a row of a session that is just starting, which has no process yet.
    let starting = "alice-59-1795323502_stRTERMINAL_dp24";
    write(
        lab,
        SERVER,
        &format!(
            "INSERT INTO sessions (session_id, display, uname, server) \
             VALUES ('{starting}', 59, 'alice', '{SERVER}')"
        ),
    );
    // And he starts a process for another one.
    let (forged, _bob) = add_session(lab, SERVER, "bob", 60);
    let (genuine, _alice) = add_session(lab, SERVER, "alice", 61);
    wait("genuine session", &|status| status.contains(&genuine));
    let found = status();
    assert!(
        !found.contains(&forged) && !found.contains(starting),
        "{found}"
    );

    let offered = || {
        let call = site.caller.select(BROKER, "alice", "farm");
        call.answer.unwrap().text
    };
    let answer = offered();
    assert!(answer.contains(&genuine), "{answer}");

    // While the session is suspended, bob's program gets one of its ports. x2goserver then uses
    // another one.
    let _listener = listen(lab, SERVER, "40061");
    // The agent has read the database again, and has checked all sessions once more.
    let (second, process) = add_session(lab, SERVER, "alice", 62);
    wait("second session", &|status| status.contains(&second));
    // Otherwise, the user would be offered this one, which was used later.
    drop(process);
    wait("end of the second", &|status| !status.contains(&second));
    let found = status();
    assert!(found.contains(&genuine), "{found}");
    let answer = offered();
    assert!(answer.contains(&genuine), "{answer}");

    write(lab, SERVER, MANY_ROWS);
    let (third, _process) = add_session(lab, SERVER, "alice", 63);
    wait("session among forged rows", &|status| {
        status.contains(&third)
    });
    assert!(status().contains(&genuine));
}

/// Starts a program of bob that listens on a port, and waits until it does.
pub(crate) fn listen(lab: &Lab, server: HostName, port: &str) -> Process {
    let listen = "import socket, sys, time; s = socket.create_server(('', int(sys.argv[1]))); \
                  print('listening', flush=True); time.sleep(600)";
    let listen = ["python3", "-c", listen, port];
    let mut listener = lab.start(server, "bob", "listener", &listen).unwrap();
    listener.wait_for_log(&["listening"]).unwrap();
    listener
}

/// Starts a process of `owner` that looks like the x2goagent of a session of alice, and adds the
/// row of this session. Returns the session ID.
pub(crate) fn add_session(
    lab: &Lab,
    server: HostName,
    owner: &str,
    display: u16,
) -> (String, Process) {
    let id = format!("alice-{display}-1795323502_stRTERMINAL_dp24");
    let (pid, process) = start_session_process(lab, server, owner, &id, display);
    let row = format!(
        "INSERT INTO sessions VALUES ('{id}', {display}, 'alice', '{server}', '10.0.0.1', 'S', \
         datetime('now', 'localtime'), datetime('now', 'localtime'), 'c0ffee', {pid}, \
         400{display}, 401{display}, 402{display}, -1, -1)",
    );
    write(lab, server, &row);
    (id, process)
}

/// Writes into the session database of a server.
pub(crate) fn write(lab: &Lab, server: HostName, sql: &str) {
    let database = "/var/lib/x2go/x2go_sessions";
    let write = ["sqlite3", "-cmd", ".timeout 60000", database, sql];
    lab.exec(server, "root", &write).unwrap();
}

/// Starts a process of `owner` that looks like the x2goagent of a session. Returns its ID there.
pub(crate) fn start_session_process(
    lab: &Lab,
    server: HostName,
    owner: &str,
    id: &str,
    display: u16,
) -> (String, Process) {
    let name = format!("X2GO-{id}");
    let command = ["bash", "-c", AGENT, "-name", &name, &format!(":{display}")];
    let process = lab.start(server, owner, &name, &command).unwrap();
    let find = [
        "pgrep",
        "-o",
        "-u",
        owner,
        "-f",
        &format!("^x2goagent .*{name}"),
    ];
    let pid = wait_until(|| Progress::retry(lab.exec(server, "root", &find)));
    (pid.trim().to_owned(), process)
}
