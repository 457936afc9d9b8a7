//! A desktop in which a program draws moves between X2Go Client and a browser.

use tests::lab::{CLIENT_HOST, Desktop, Login, password};

use super::tab::Tab;
use super::{PROFILES, SERVER, only_session, up, wait_until_typed};
use crate::site::BROKER;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn session_resumes_although_it_draws_just_before_the_signal() {
    take_over_in_turns(1);
}

/// Each kind of client takes the desktop from the other one `n_times`.
pub(crate) fn take_over_in_turns(n_times: u32) {
    let site = up(1, PROFILES);
    let open = || Tab::open(&site.lab, BROKER, "alice", "profile=office");
    let mut tab = open();
    tab.wait_for("picture");
    wait_until_typed(&site, "");
    let session = only_session(&site, "R");
    // With priority, the request is on time also on a busy machine.
    let argv = ["/usr/bin/python3", "-c", DRAW, &session];
    let mut drawing = site.lab.start(SERVER, "alice", "drawing", &argv).unwrap();
    drawing.wait_for_log(&["ready"]).unwrap();
    site.script(
        SERVER,
        "renice -n -20 -p $(pgrep -u alice -x 'x2goagent|python3')",
    );

    for round in 1..=n_times {
        let by_id = ["--no-menu", "--sessionid=office"];
        let mut client = Desktop::open(&site.lab, Login::new("alice", ""), &by_id).unwrap();
        client.type_password(&password("alice")).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        tab.wait_for("You have opened this desktop in another browser window or in X2Go Client.");
        assert_eq!(client.wait_until_running("alice").unwrap().id, session);
        tab = open();
        tab.wait_for("picture");
        client.wait_for_text("(continued elsewhere)").unwrap();
        drop(client);
        // The helper of a killed client can keep the tunnel's port. When its backlog is full, the next client takes the
        // port for free, and fails to bind it.
        site.script(CLIENT_HOST, "pkill -KILL -x x2goclient || true");
        println!("round {round} is done");
    }
    let n_drawn = drawing.log_lines(&["drawn"]).len();
    assert_eq!(u32::try_from(n_drawn).unwrap(), 2 * n_times);
}

/// Sends one X request at the worst moment of each resume: x2goresume-session removes the folder `keyboard` right before
/// its signal.
const DRAW: &str = r#"
import ctypes, os, sys, time
session = sys.argv[1]
folder = os.path.expanduser(f"~/.x2go/C-{session}/keyboard")
xlib, libc = ctypes.CDLL("libX11.so.6"), ctypes.CDLL(None)
xlib.XOpenDisplay.restype = ctypes.c_void_p
display = ctypes.c_void_p(xlib.XOpenDisplay(f":{session.split('-')[1]}".encode()))
while True:
    os.system(f"rm -rf {folder}; mkdir {folder}; cd {folder}; touch $(seq 300)")
    events, IN_DELETE = libc.inotify_init(), 0x200
    libc.inotify_add_watch(events, folder.encode(), IN_DELETE)
    print("ready", flush=True)
    os.read(events, 4096)
    xlib.XNoOp(display)
    xlib.XFlush(display)
    print("drawn", flush=True)
    os.close(events)
    while open(os.path.dirname(folder) + "/state").read() != "RUNNING":
        time.sleep(0.05)
"#;
