//! The measures that make starts and resumes quick and reliable, see docs/x2goserver.md.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use tests::lab::{CLIENT_HOST, Desktop, Login, NO_PRIORITY_FOR_STARTS, farm_user};
use tests::process::Process;
use tests::wait::{Progress, now, wait_until};

use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::{PROFILES, SERVER, in_session, only_session, replace_desk, up_with};
use crate::mesh::operate;
use crate::requests::give_passwords;
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn shortcuts_change_neither_record_nor_environment_nor_log() {
    let observer = Observer::start();
    for client in [Client::Browser, Client::X2Go] {
        let [off, on] = observer.compare(client);
        println!(
            "FIGURE {client:?}: {} Perl programs instead of {}",
            on.n_perls, off.n_perls
        );
        for text in ["successfully resumed", "MODULES ready"] {
            assert!(
                on.lines.iter().any(|line| line.contains(text)),
                "{:#?}",
                on.lines
            );
        }
        assert!(on.n_perls + 70 < off.n_perls);
    }
    let site = &observer.site;
    assert_eq!(
        in_session(site, "cat ~/display"),
        in_session(site, "echo :$((50 + $(id -u) * 7 % 900))")
    );
    assert_eq!(
        in_session(
            site,
            "bash -lc 'type -t setsid x2gostartagent x2goresume-session'"
        ),
        "file\n".repeat(3)
    );

    site.script(
        SERVER,
        r"sed -i 's/^.limit users./&\nalice=1/' /etc/x2go/x2goserver.conf",
    );
    assert_eq!(
        [(); 2].map(|()| in_session(site, START).contains("LIMIT")),
        [false, true]
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn shortcuts_follow_the_log_level() {
    let observer = Observer::start();
    for (level, client) in [
        ("err", Client::X2Go),
        ("warning", Client::Browser),
        ("info", Client::X2Go),
        ("debug", Client::Browser),
    ] {
        let set = format!("sed -i s/^loglevel=.*/loglevel={level}/ /etc/x2go/x2goserver.conf");
        observer.site.script(SERVER, &set);
        observer.compare(client);
    }
}

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn shortcuts_apply_only_to_known_scripts_in_either_folder() {
    let site = up_with(1, PROFILES, |_| {});
    site.script(SERVER, SITE_FILES);
    site.script(SERVER, AS_ON_ENTERPRISE_LINUX);
    let n_perls = || {
        site.script(SERVER, ": >/tmp/perls");
        let started = in_session(&site, START);
        assert!(started.contains("_stDdesk"), "{started}");
        site.script(SERVER, "cat /tmp/perls").len()
    };
    let n_with = n_perls();
    site.script(
        SERVER,
        "echo '# A change of the site' >>/usr/lib64/x2go/x2goinsertport",
    );
    let state = site.script(SERVER, "/usr/lib/x2gobroker/with-shortcuts");
    assert!(state.contains("unknown checksum"), "{state}");
    assert!(n_with + 15 < n_perls(), "{n_with}");
    // As after a return to an older package.
    site.script(SERVER, "rm /usr/lib/x2gobroker/tuning");
    assert!(in_session(&site, START).contains("alice-50-"));
}

/// Lets all users start a session at the same moment, lose their connections, and resume. Returns the time of the starts.
pub(crate) fn start_and_resume_at_once(site: &LabSite, n_users: u32) -> Duration {
    let lab = &site.lab;
    fs::write(
        lab.shared().join("x2go-client.sh"),
        include_str!("x2go-client.sh"),
    )
    .unwrap();
    give_passwords(site, n_users);
    site.script(SERVER, NO_PRIORITY_FOR_STARTS);
    let _screen = lab
        .start(
            SERVER,
            "root",
            "screen",
            &[
                "Xvfb",
                ":9",
                "-ac",
                "-noreset",
                "-screen",
                "0",
                "800x600x24",
            ],
        )
        .unwrap();
    wait_for(site, "test -S /tmp/.X11-unix/X9");
    let users = Vec::from_iter((1..=n_users).map(farm_user));
    let run_clients = |task| {
        let argv = ["setsid", "--wait", "bash", "/lab/x2go-client.sh", task];
        Vec::from_iter(
            users
                .iter()
                .map(|user| lab.start(SERVER, user, task, &argv).unwrap()),
        )
    };
    let wait_for_all = |script: &str| {
        tests::wait::wait_for(Duration::from_secs(400), || {
            let found = site.script(SERVER, &format!("{script} || :"));
            Progress::when(found.lines().count() == users.len(), || {
                format!("{script}: {found}")
            })
        })
        .unwrap();
    };
    let list = |state| {
        format!(
            "sqlite3 -cmd '.timeout 9000' /var/lib/x2go/x2go_sessions \"SELECT uname FROM sessions WHERE status = '{state}'\""
        )
    };
    for user in &users {
        site.caller.select(BROKER, user, "office").server().unwrap();
    }
    let begun = now();
    let _starts = run_clients("start");
    wait_for_all("pgrep -x xterm");
    let took = begun.elapsed();
    assert_eq!(site.script(SERVER, &list('R')).lines().count(), users.len());
    assert_eq!(
        site.agent(SERVER)
            .log_lines(&["got no session that lasted"]),
        [""; 0]
    );

    site.script(SERVER, "pkill -KILL -x nxproxy");
    wait_for_all(&list('S'));
    let _resumes = run_clients("resume");
    wait_for_all("grep -l RUNNING /tmp/.x2go-*/C-*/state");
    wait_for_all(&list('R'));
    took
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn x2go_client_shows_that_the_home_is_full_until_it_has_room() {
    let site = up_with(1, PROFILES, |_| {});
    site.script(
        SERVER,
        "mount -t tmpfs -o size=1m,uid=alice,mode=700 home ~alice; ! cat /dev/zero >~alice/film",
    );
    let client = Desktop::log_in_with_texts(&site.lab, Login::new("alice", "Office")).unwrap();
    client
        .wait_for_text("Office (home full or unusable)")
        .unwrap();
    let name_for = |user| {
        let answer = site.caller.list(BROKER, user).answer.unwrap();
        answer
            .profile("office")
            .unwrap()
            .option("name")
            .unwrap()
            .to_owned()
    };
    assert_eq!(name_for("bob"), "Office");
    site.script(SERVER, "rm ~alice/film");
    wait_until(|| Progress::when(name_for("alice") == "Office", String::new));
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn starts_avoid_the_ports_of_outgoing_connections() {
    let site = up_with(1, PROFILES, |_| {});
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
    let site = up_with(
        1,
        &PROFILES.replace(
            "name=Office",
            "name=Office\nusekbd=true\nlayout=de\ntype=pc105/de",
        ),
        |_| {},
    );
    let first = connect(&site);
    site.lab.stop_session_cleaner(SERVER).unwrap();
    site.script(CLIENT_HOST, "pkill -KILL -x 'x2goclient|nxproxy'");
    drop(first);
    wait_for(&site, "grep SUSPENDED /tmp/.x2go-alice/*/state");
    operate(&site.lab, SERVER, &["suspend", &only_session(&site, "R")]);

    let _second = connect(&site);
    wait_until(|| {
        let map = in_session(
            &site,
            "xkbcomp $DISPLAY - | grep -c adiaeresis; pgrep setxkbmap || :",
        );
        Progress::when(map == "1\n", || map)
    });
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    Browser,
    X2Go,
}

/// A farm that records all that a start and a resume leave behind.
struct Observer {
    syslog: Process,
    site: LabSite,
}

struct Observation {
    lines: BTreeSet<String>,
    n_perls: usize,
}

impl Observer {
    fn start() -> Self {
        let site = up_with(1, PROFILES, |_| {});
        replace_desk(
            &site,
            "{ env; umask; grep SigIgn /proc/self/status | tr 0-9 g-p; } >~/env.new; mv ~/env.new ~/env; exec xterm",
        );
        let syslog = site
            .lab
            .start(SERVER, "root", "syslog", &["python3", "-uc", SYSLOG])
            .unwrap();
        wait_for(&site, "test -S /dev/log");
        site.script(SERVER, SITE_FILES);
        // What the cleaner logs depends on the moments at which it looks.
        site.lab.stop_session_cleaner(SERVER).unwrap();
        Self { syslog, site }
    }

    /// Returns the observations without and with the shortcuts, whose lines must be equal.
    fn compare(&self, client: Client) -> [Observation; 2] {
        let [off, on] = ["no", "yes"].map(|switch| self.observe(client, switch));
        assert!(
            off.lines == on.lines,
            "{client:?}: lacks {:#?}, has {:#?}",
            &off.lines - &on.lines,
            &on.lines - &off.lines
        );
        [off, on]
    }

    fn observe(&self, client: Client, switch: &str) -> Observation {
        let Self { syslog, site } = self;
        site.script(SERVER, &format!("echo X2GOBROKER_SHORTCUTS={switch} >/etc/environment; rm -f ~alice/env; : >/tmp/perls"));
        let n_before = syslog.log_lines(&["x2go"]).len();
        let mut seen = Vec::new();
        for command in ["suspend", "terminate"] {
            let mut record_and_end = || {
                seen.extend(wait_for(site, RECORD).lines().map(str::to_owned));
                in_session(
                    site,
                    &format!("x2go{command}-session {}", only_session(site, "R")),
                );
                wait_for(
                    site,
                    "! pgrep 'x2gobroker-scre|x2gocmdexit' && ! grep -s -e RUNNING -e SUSPENDING /tmp/.x2go-alice/*/state",
                );
            };
            match client {
                Client::Browser => {
                    let tab = Tab::open(&site.lab, BROKER, "alice", "profile=office");
                    tab.wait_for("picture");
                    record_and_end();
                }
                Client::X2Go => {
                    let _client = connect(site);
                    wait_for(site, "! pgrep x2gosetkeyboard");
                    record_and_end();
                    site.script(CLIENT_HOST, "pkill -KILL -x x2goclient");
                }
            }
        }
        wait_for(site, "! pgrep -u alice 'x2go|perl'");
        site.script(
            SERVER,
            "sqlite3 -cmd '.timeout 9000' /var/lib/x2go/x2go_sessions 'DELETE FROM sessions'",
        );
        let logged = syslog.log_lines(&["x2go"]).split_off(n_before);
        // Each line has its date before the time, and midnight can lie between two observations.
        let after_date = |line: &String| Some(line.split_once(':')?.1.to_owned());
        seen.extend(logged.iter().filter_map(after_date));
        // X2Go Client runs this program after a session, unless it is killed first.
        seen.retain(|line| !line.contains("x2gocmdexitmessage"));
        Observation {
            lines: seen.iter().map(|line| without_numbers(line)).collect(),
            n_perls: site.script(SERVER, "cat /tmp/perls").len(),
        }
    }
}

/// Starts or resumes alice's session with X2Go Client.
fn connect(site: &LabSite) -> Desktop<'_> {
    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    wait_for(site, "grep RUNNING /tmp/.x2go-alice/*/state && pgrep xterm");
    client
}

#[track_caller]
pub(crate) fn wait_for(site: &LabSite, script: &str) -> String {
    wait_until(|| Progress::retry(site.lab.exec(SERVER, "root", &["sh", "-ec", script])))
}

/// Ports, times, cookies and process IDs differ from start to start.
fn without_numbers(line: &str) -> String {
    let is_number =
        |word: &str| word.len() > 1 && word.contains(|letter: char| letter.is_ascii_digit());
    let words = line.split(|letter: char| !letter.is_alphanumeric());
    Vec::from_iter(words.map(|word| if is_number(word) { "N" } else { word })).join(" ")
}

/// Without login files, as PyHoca runs it.
pub(crate) const START: &str =
    "X2GO_CLIENT=client x2gostartagent 800x600 lan nopack unix-kde-depth_24 us auto 0 D desk both";

const RECORD: &str = "
    grep -vE '^(X2GOBROKER_SHORTCUTS|DBUS_SESSION_BUS_ADDRESS|SSH_AUTH_SOCK)=' ~alice/env
    sqlite3 /var/lib/x2go/x2go_sessions 'SELECT * FROM sessions; SELECT count(*) FROM used_ports'
    cat /tmp/.x2go-alice/*/options";

/// A file for every bash, as Lmod has one; a hook that fails; and a counter of the Perl programs that users run.
const SITE_FILES: &str = r#"
    echo 'export MODULES=ready' >/etc/modules.bash
    echo 'export BASH_ENV=/etc/modules.bash' >~alice/.bash_profile
    ln -s /bin/false /usr/lib/x2go/extensions/pre-start.d/100_fails
    install -m 666 /dev/null /tmp/perls
    echo 'if ($< && sysopen(my $f, "/tmp/perls", 1025)) { print $f "\n" } 1;' >>/usr/share/perl5/X2Go/Config.pm"#;

const AS_ON_ENTERPRISE_LINUX: &str = "
    cp -a /usr/lib/x2go /usr/lib64/
    sed -i s,lib/x2go,lib64/x2go, /usr/bin/x2gopath
    sed -i 1s,/bin,/usr/bin, /usr/bin/x2gostartagent";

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
