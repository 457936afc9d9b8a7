//! Output of the tasks, compared with recordings of x2gobroker 0.0.4.3.

use crate::sandbox::{PROGRAM, ROOT, SESSION, Sandbox, ok};

#[test]
#[ignore = "needs root"]
fn tasks_are_answered_like_those_of_x2gobroker() {
    let sandbox = Sandbox::up();
    assert_eq!(sandbox.run(&["foo", "ping"]), ok(""));
    let tasks = "availabletasks\naddauthkey\ndelauthkey\nlistsessions\nfindbusyservers\n\
                 findbusyservers_by_sessionstats\ncheckload\ngetservers\nsuspendsession\n\
                 terminatesession\n";
    assert_eq!(sandbox.run(&["foo", "availabletasks"]), ok(tasks));
    let unknown = sandbox.run(&["alice", "dance"]);
    assert_eq!((unknown.code, unknown.stdout.as_str()), (Some(0), ""));
    assert_eq!(unknown.stderr, "");
    let found = sandbox.run(&["foo", "checkload"]);
    let lines = found.stdout.lines().map(|line| line.split(':').next());
    let names: Vec<&str> = lines.map(Option::unwrap).collect();
    assert_eq!(names.first(), Some(&"OK"), "{found:?}");
    for name in ["loadavgXX", "memAvail", "myMemAvail", "numCPU"] {
        assert!(names.contains(&name), "{name}: {found:?}");
    }

    // As in the recording with two servers: s2 has two sessions, s1 has three.
    sandbox.root_script("printf 's2 2\\ns1 3' >/home/servers");
    let servers = ok("40:s2\n60:s1\n");
    for task in ["findbusyservers", "findbusyservers_by_sessionstats"] {
        assert_eq!(sandbox.run(&["alice", task]), servers, "{task}");
    }
    assert_eq!(sandbox.run(&["alice", "getservers"]), ok("s2 2\ns1 3"));
    sandbox.root_script("printf s1 >/home/servers");
    assert_eq!(sandbox.run(&["alice", "findbusyservers"]), ok("\n"));
    sandbox.root_script("printf '#!/bin/sh\\nexit 3\\n' >/usr/bin/x2gogetservers");
    let found = sandbox.run(&["alice", "findbusyservers"]);
    assert!(found.is_refusal(69, "exit status: 3"), "{found:?}");

    sandbox.root_script("rm /usr/bin/x2golistsessions");
    let tasks = "availabletasks\naddauthkey\ndelauthkey\n";
    assert_eq!(sandbox.run(&["foo", "availabletasks"]), ok(tasks));
    let found = sandbox.run(&["alice", "listsessions"]);
    assert!(found.is_refusal(69, "x2goserver"), "{found:?}");
}

#[test]
#[ignore = "needs root"]
fn programs_of_x2goserver_run_as_the_user() {
    let sandbox = Sandbox::up();
    let install = "install -d /usr/lib/x2gobroker && \
                   cp /usr/bin/x2golistdesktops /usr/lib/x2gobroker/show-message";
    sandbox.root_script(install);
    let text = "Update at 20:00; $(id)";
    for (operands, program) in [
        (
            &["suspendsession", SESSION][..],
            format!("bin/x2gosuspend-session {SESSION}"),
        ),
        (
            &["terminatesession", SESSION],
            format!("bin/x2goterminate-session {SESSION}"),
        ),
        (&["listdesktops"], "bin/x2golistdesktops ".to_owned()),
        (
            &["showmessage", SESSION, text],
            format!("lib/x2gobroker/show-message {SESSION} {text}"),
        ),
        (
            &["closemessage", SESSION, text],
            format!("lib/x2gobroker/show-message {SESSION} {text} close"),
        ),
    ] {
        let found = sandbox.run_as(ROOT, &[&["alice"], operands].concat());
        let first = format!("OK\nprogram /usr/{program}\nuser 2001 ");
        assert!(found.stdout.starts_with(&first), "{found:?}");
    }
    let found = sandbox.run(&["alice", "showmessage", SESSION, "two\nlines"]);
    assert!(found.is_refusal(255, "one line"), "{found:?}");
    sandbox.root_script("rm /usr/bin/x2golistdesktops");
    let found = sandbox.run(&["alice", "listdesktops"]);
    assert!(found.is_refusal(69, "x2goserver"), "{found:?}");

    // The forced command of x2gobroker. The program does not see it in its environment.
    let asked =
        format!("SSH_ORIGINAL_COMMAND=sh -c '{PROGRAM} alice suspendsession \"{SESSION}\"'");
    let found = sandbox.run_with_env(&[&asked], &[]);
    let first = format!("OK\nprogram /usr/bin/x2gosuspend-session {SESSION}\nuser 2001 ");
    assert!(found.stdout.starts_with(&first), "{found:?}");
    assert!(!found.stdout.contains("SSH_ORIGINAL_COMMAND"), "{found:?}");
}

#[test]
#[ignore = "needs root"]
fn sound_is_checked_as_the_caller_and_never_as_root() {
    let sandbox = Sandbox::up();
    sandbox.root_script(
        r"printf '#!/bin/sh -p\necho $(id -ru) $(id -u) $1 >&2\n' |
            install -D /dev/stdin /usr/lib/x2gobroker/x2gobroker-screen",
    );
    let found = sandbox.run(&["foo", "checksound"]);
    assert_eq!(
        [found.stdout, found.stderr],
        ["OK\n", "990 990 --check-sound\n"]
    );
    let found = sandbox.run_as(ROOT, &["foo", "checksound"]);
    assert!(found.is_refusal(255, "not as root"), "{found:?}");
}
