//! The measures that make starts and resumes quick and reliable, see docs/x2goserver.md.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::lab::{CLIENT_HOST, Desktop, Login, farm_user};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::{PROFILES, SERVER, in_session, only_session, replace_desk, up_with};
use crate::mesh::operate;
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn shortcuts_change_neither_record_nor_environment_nor_log() {
    let site = without_cleaner(PROFILES);
    replace_desk(
        &site,
        "env | sort >~/env.new; mv ~/env.new ~/env; exec xterm",
    );
    let syslog = site
        .lab
        .start(SERVER, "root", "syslog", &["python3", "-uc", SYSLOG])
        .unwrap();
    wait_for(&site, "test -S /dev/log");
    site.script(SERVER, SITE_FILES);
    let observe = |switch: &str| {
        site.script(SERVER, &format!("echo X2GOBROKER_SHORTCUTS={switch} >/etc/environment; rm -f ~alice/env; : >/tmp/perls"));
        let n_before = syslog.log_lines(&["x2go"]).len();
        let mut seen = Vec::new();
        for command in ["suspend", "terminate"] {
            let tab = Tab::open(&site.lab, BROKER, "alice", "profile=office");
            tab.wait_for("picture");
            seen.extend(wait_for(&site, RECORD).lines().map(str::to_owned));
            in_session(
                &site,
                &format!("x2go{command}-session {}", only_session(&site, "R")),
            );
            wait_for(&site, "! pgrep x2gobroker-scre");
        }
        wait_for(&site, "! pgrep -u alice 'x2go|perl'");
        site.script(
            SERVER,
            "sqlite3 /var/lib/x2go/x2go_sessions 'DELETE FROM sessions'",
        );
        seen.extend(syslog.log_lines(&["x2go"]).split_off(n_before));
        let n_perls = site.script(SERVER, "cat /tmp/perls").len();
        (
            BTreeSet::from_iter(seen.iter().map(|line| without_numbers(line))),
            n_perls,
        )
    };
    for level in ["err", "warning", "notice", "info", "debug"] {
        site.script(
            SERVER,
            &format!("sed -i s/^loglevel=.*/loglevel={level}/ /etc/x2go/x2goserver.conf"),
        );
        let (expected, n_without) = observe("no");
        let (found, n_with) = observe("yes");
        println!("FIGURE {level}: {n_with} Perl programs instead of {n_without}");
        assert!(
            expected == found,
            "{level}: lacks {:#?}, has {:#?}",
            &expected - &found,
            &found - &expected
        );
        if level == "notice" {
            assert!(
                found
                    .iter()
                    .any(|line| line.contains("successfully resumed")),
                "{found:#?}"
            );
            assert!(n_with + 50 < n_without);
        }
    }

    site.script(SERVER, r"sed -i 's/^loglevel=.*/loglevel=notice/; s/^.limit users./&\nalice=1/' /etc/x2go/x2goserver.conf");
    let start = &START.replace(
        "x2gostartagent",
        "/usr/lib/x2gobroker/with-shortcuts x2gostartagent",
    );
    assert_eq!(
        [(); 2].map(|()| in_session(&site, start).contains("LIMIT")),
        [false, true]
    );
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn thirty_simultaneous_starts_get_displays_and_ports() {
    let site = without_cleaner(PROFILES);
    let starts = (1..=30).map(|number| {
        site.lab
            .start(SERVER, &farm_user(number), "start", &["sh", "-c", START])
            .unwrap()
    });
    for mut start in Vec::from_iter(starts) {
        let ended = tests::wait::wait_for(Duration::from_secs(540), || {
            Progress::when(!start.is_running(), String::new)
        });
        assert!(
            ended.is_ok() && !start.log_lines(&["_stDdesk"]).is_empty(),
            "{}",
            start.diagnostics()
        );
    }
    let count =
        "sqlite3 /var/lib/x2go/x2go_sessions 'SELECT count(DISTINCT gr_port) FROM sessions'";
    assert_eq!(site.script(SERVER, count), "30\n");
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn starts_avoid_the_ports_of_outgoing_connections() {
    let site = without_cleaner(PROFILES);
    let argv = ["python3", "-uc", TAKE_EPHEMERAL_PORTS];
    let mut taker = site.lab.start(SERVER, "root", "ports", &argv).unwrap();
    taker.wait_for_log(&["taken"]).unwrap();
    // Without the tuning, six of seven starts get such a port.
    for user in (1..=4).map(farm_user) {
        site.lab.exec(SERVER, &user, &["sh", "-c", START]).unwrap();
        let listens = format!("grep 'Waiting for connection' /tmp/.x2go-{user}/*/session.log");
        wait_for(&site, &listens);
    }
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn x2go_client_resumes_with_a_fixed_keyboard_and_without_the_cleaner() {
    let site = without_cleaner(&PROFILES.replace(
        "name=Office",
        "name=Office\nusekbd=true\nlayout=de\ntype=pc105/de",
    ));
    let connect = || {
        let by_id = ["--no-menu", "--sessionid=office"];
        let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        wait_for(
            &site,
            "grep RUNNING /tmp/.x2go-alice/*/state && pgrep xterm",
        );
        client
    };
    let first = connect();
    site.script(CLIENT_HOST, "pkill -KILL -x 'x2goclient|nxproxy'");
    drop(first);
    wait_for(&site, "grep SUSPENDED /tmp/.x2go-alice/*/state");
    operate(&site.lab, SERVER, &["suspend", &only_session(&site, "R")]);

    let _second = connect();
    wait_until(|| {
        let map = in_session(
            &site,
            "xkbcomp $DISPLAY - | grep -c adiaeresis; pgrep setxkbmap || :",
        );
        Progress::when(map == "1\n", || map)
    });
}

fn without_cleaner(profiles: &str) -> LabSite {
    let site = up_with(1, profiles, |_| {});
    site.lab.stop_session_cleaner(SERVER).unwrap();
    site
}

#[track_caller]
fn wait_for(site: &LabSite, script: &str) -> String {
    wait_until(|| Progress::retry(site.lab.exec(SERVER, "root", &["sh", "-ec", script])))
}

/// Ports, times, cookies and process IDs differ from start to start.
fn without_numbers(line: &str) -> String {
    let is_number =
        |word: &str| word.len() > 1 && word.contains(|letter: char| letter.is_ascii_digit());
    let words = line.split(|letter: char| !letter.is_alphanumeric());
    Vec::from_iter(words.map(|word| if is_number(word) { "N" } else { word })).join(" ")
}

/// As X2Go Client runs it.
const START: &str =
    "X2GO_CLIENT=client x2gostartagent 800x600 lan nopack unix-kde-depth_24 us auto 0 D desk both";

const RECORD: &str = "
    grep -vE '^(X2GOBROKER_SHORTCUTS|DBUS_SESSION_BUS_ADDRESS|SSH_AUTH_SOCK)=' ~alice/env
    sqlite3 /var/lib/x2go/x2go_sessions 'SELECT * FROM sessions; SELECT count(*) FROM used_ports'
    cat /tmp/.x2go-alice/*/options";

/// A file for every bash, as Lmod has one; a hook that fails; and a counter of x2goserver's Perl programs.
const SITE_FILES: &str = r#"
    echo 'export MODULES=ready' >/etc/modules.bash
    echo 'export BASH_ENV=/etc/modules.bash' >~alice/.bash_profile
    ln -s /bin/false /usr/lib/x2go/extensions/pre-start.d/100_fails
    install -m 666 /dev/null /tmp/perls
    echo 'if (sysopen(my $f, "/tmp/perls", 1025)) { print $f "\n" } 1;' >>/usr/share/perl5/X2Go/Log.pm"#;

/// Like outgoing connections, these sockets do not listen. Children hold them, because of the limit of open files.
const TAKE_EPHEMERAL_PORTS: &str = "
import contextlib, os, signal, socket
low, high = map(int, open('/proc/sys/net/ipv4/ip_local_port_range').read().split())
for first in range(low, high, 500):
    held = {port: socket.socket() for port in range(first, min(first + 500, high + 1))}
    for port, it in held.items():
        with contextlib.suppress(OSError):
            it.bind(('', port))
    if os.fork() == 0:
        signal.pause()
print('taken')
signal.pause()
";

const SYSLOG: &str = "
import os, socket
os.umask(0)
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
log.bind('/dev/log')
while True:
    print(log.recv(65536))
";
