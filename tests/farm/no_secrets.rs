//! Search for leaked passwords, AUTHIDs and session cookies in logs, files, process arguments,
//! environments and core dumps.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Mutex;
use std::thread;

use tests::lab::{HostName, password};
use tests::wait::{Progress, wait_until};

use crate::forged_sessions::start_session_process;
use crate::requests::{REFUSAL, StopFlag, granted, list, select, status};
use crate::site::{BROKER, LabSite, Setup};

const S1: HostName = HostName::server(1);
const RIGHT: &str = "R1ght-pl4nted-passw0rd";
const WRONG: &str = "Wr0ng-pl4nted-passw0rd";
/// pam_unix refuses a new password that resembles the old one.
const NEW: &str = "unr3lated.Kn0wn.t0.nobody";
const COOKIE: &str = "5ec4e7c00c1e5ec4e7c00c1e5ec4e7c0";
/// Traces of our crates and their dependencies, except h2, which dumps whole frames.
const LOG: &str = "debug,broker=trace,gateway=trace,runtime=trace,gossip=trace,pki=trace,proto=trace,hyper=trace,\
                   hyper_util=trace,axum=trace,tower=trace,chitchat=trace";

#[test]
#[ignore = "needs root and X2Go software"]
fn secrets_do_not_leak_into_logs_processes_or_core_dumps() {
    let mut farm = LabSite::up(Setup {
        servers: 1,
        settings: &[("global", "allow-password-change", "true"), REFUSAL],
        log: LOG,
        ..Setup::default()
    });
    let hash = "perl -e 'print \"alice:\", crypt($ENV{P}, q($6$rounds=1000$thelab$)), \"\\n\"'";
    farm.script(BROKER, &format!("P={RIGHT} {hash} | chpasswd -e"));
    let (pid, _process) = start_session_process(&farm.lab, S1, "alice", SESSION, 50);
    farm.script(S1, &session(&pid));
    wait_until(|| {
        let call = farm.ask(BROKER, &list("alice", RIGHT, ""));
        let authid = match granted(&call) {
            Ok(authid) => authid,
            Err(error) => return Progress::Failed(error),
        };
        let selected = farm.ask(BROKER, &select("alice", &authid)).answer;
        let text = selected.map_or_else(|error| error, |answer| answer.text);
        // Only this answer may contain the cookie.
        Progress::when(text.contains(COOKIE), || text)
    });

    let secrets = Mutex::new(vec![
        RIGHT.to_owned(),
        WRONG.to_owned(),
        NEW.to_owned(),
        COOKIE.to_owned(),
    ]);
    let stop = StopFlag::default();
    let seen = thread::scope(|scope| {
        let watch = scope.spawn(|| watch_processes(&secrets, &stop));
        let end = stop.guard();
        use_secrets(&farm, &secrets);
        drop(end);
        watch.join().unwrap()
    });
    println!(
        "{} scans of all processes; a PAM conversation was seen {} times",
        seen.n_scans, seen.n_conversations
    );
    assert!(
        seen.n_conversations > 0,
        "no conversation was seen, so the search proves nothing"
    );
    assert_eq!(seen.found, Vec::<String>::new());
    assert_eq!(seen.unsafe_conversations, Vec::<String>::new());
    check_core_dumps(&mut farm);
    check_files(&farm, &secrets.into_inner().unwrap());
}

/// Sends valid and invalid secrets in every kind of request.
fn use_secrets(farm: &LabSite, secrets: &Mutex<Vec<String>>) {
    thread::scope(|scope| {
        for user in ["alice", "bob", "nobody-here", "x y", "root", WRONG] {
            scope.spawn(move || {
                let call = farm.ask(BROKER, &list(user, WRONG, ""));
                assert_eq!(status(&call), 401, "{call:?}");
            });
        }
        for _ in 0..10 {
            let call = farm.ask(BROKER, &list("alice", RIGHT, ""));
            let mut authid = granted(&call).unwrap();
            secrets.lock().unwrap().push(secret_of(&authid));
            authid = granted(&farm.ask(BROKER, &select("alice", &authid))).unwrap();
            secrets.lock().unwrap().push(secret_of(&authid));
            // Refused: another user, and a second use.
            assert_eq!(status(&farm.ask(BROKER, &list("bob", RIGHT, &authid))), 401);
            granted(&farm.ask(BROKER, &list("alice", RIGHT, &authid))).unwrap();
            assert_eq!(
                status(&farm.ask(BROKER, &list("alice", RIGHT, &authid))),
                401
            );
        }
        let call = farm.ask(BROKER, &list("bob", &password("bob"), ""));
        granted(&call).unwrap();
    });
    farm.wait_until_logged(BROKER, &["access denied", "user=root "]);
    // A refused and a successful password change.
    let change = |old, new| {
        let task = [("task", "setpass"), ("user", "alice")];
        let call = farm.ask(
            BROKER,
            &[&task[..], &[("password", old), ("newpass", new)]].concat(),
        );
        status(&call)
    };
    assert_ne!(change(WRONG, NEW), 200);
    assert_eq!(change(RIGHT, NEW), 200);
    granted(&farm.ask(BROKER, &list("alice", NEW, ""))).unwrap();
    assert_eq!(status(&farm.ask(BROKER, &list("alice", RIGHT, ""))), 401);
}

/// Returns the second part of an AUTHID. The others are not secret, and a log may contain less than
/// the whole.
fn secret_of(authid: &str) -> String {
    authid.split('.').nth(1).unwrap().to_owned()
}

/// What `/proc` showed of all processes.
#[derive(Debug, Default)]
struct Seen {
    n_scans: usize,
    n_conversations: usize,
    found: Vec<String>,
    /// PAM conversations that inherited variables or could dump core.
    unsafe_conversations: Vec<String>,
}

fn watch_processes(secrets: &Mutex<Vec<String>>, stop: &StopFlag) -> Seen {
    let mut seen = Seen::default();
    while !stop.is_set() {
        seen.n_scans += 1;
        let secrets = secrets.lock().unwrap().clone();
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let processes =
            processes.filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok());
        for process in processes.map(|entry| entry.path()) {
            let read = |name: &str| fs::read(process.join(name)).unwrap_or_default();
            let arguments = String::from_utf8_lossy_owned(read("cmdline"));
            let environment = String::from_utf8_lossy_owned(read("environ"));
            for secret in &secrets {
                if arguments.contains(secret) || environment.contains(secret) {
                    seen.found.push(format!("{secret} of {arguments}"));
                }
            }
            if arguments.contains("--conversation") {
                seen.n_conversations += 1;
                let limits = String::from_utf8_lossy_owned(read("limits"));
                // The process sets the limit before it reads the password.
                if environment.contains("RUST_LOG")
                    || !(limits.is_empty() || allows_no_core(&limits))
                {
                    seen.unsafe_conversations
                        .push(format!("{environment} {limits}"));
                }
            }
        }
        thread::yield_now();
    }
    seen
}

fn check_core_dumps(farm: &mut LabSite) {
    let authservice = farm.authservice(BROKER).pid();
    let limits = fs::read_to_string(format!("/proc/{authservice}/limits")).unwrap();
    assert!(allows_no_core(&limits), "{limits}");
    // proc(5): these files belong to root where PR_SET_DUMPABLE is 0.
    let daemon = farm.replica(BROKER).pid();
    let process = fs::metadata(format!("/proc/{daemon}")).unwrap();
    let environment = fs::metadata(format!("/proc/{daemon}/environ")).unwrap();
    assert!(process.uid() != 0, "the daemon is not root");
    assert_eq!(environment.uid(), 0, "the daemon could dump core");
}

fn allows_no_core(limits: &str) -> bool {
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max core file size"));
    let fields = line.unwrap_or_default().split_whitespace();
    fields.take(2).eq(["0", "0"])
}

fn check_files(farm: &LabSite, secrets: &[String]) {
    let mut n_lines = 0;
    for process in farm.programs() {
        let log = fs::read(process.log_path()).unwrap();
        let log = String::from_utf8_lossy(&log);
        n_lines += log.lines().count();
        for secret in secrets {
            let line = log.lines().find(|line| line.contains(secret));
            assert_eq!(line, None, "{} logs a secret", process.name());
        }
    }
    let lines = |words: &[&str]| farm.logged(BROKER, words).len();
    assert!(lines(&[" TRACE "]) > 0 && lines(&["alice"]) > 0);
    println!(
        "{n_lines} log lines contain none of {} secrets",
        secrets.len()
    );
    let list = farm.lab.shared().join("secrets");
    fs::write(&list, secrets.join("\n") + "\n").unwrap();
    for host in [BROKER, S1] {
        let find =
            "grep -rlFf /lab/secrets /var/log /run /var/lib/x2gobroker /etc/x2go /tmp || true";
        assert_eq!(farm.script(host, find), "", "{host}");
    }
    // Control: a planted secret is found.
    farm.script(BROKER, &format!("echo {RIGHT} >/var/log/planted"));
    let found = farm.script(BROKER, "grep -rlFf /lab/secrets /var/log");
    assert_eq!(found.trim(), "/var/log/planted");
}

/// Returns a script that adds a suspended session of alice to the session database.
fn session(pid: &str) -> String {
    let row = [
        ("display", "50"),
        ("server", "'s1'"),
        ("uname", "'alice'"),
        ("session_id", &format!("'{SESSION}'")),
        ("init_time", "datetime('now', 'localtime')"),
        ("last_time", "datetime('now', 'localtime')"),
        ("status", "'S'"),
        ("client", "'10.77.0.20'"),
        ("cookie", &format!("'{COOKIE}'")),
        ("agent_pid", pid),
        ("gr_port", "30001"),
        ("sound_port", "30002"),
        ("fs_port", "30003"),
        ("tekictrl_port", "-1"),
        ("tekidata_port", "-1"),
    ];
    let (names, values): (Vec<&str>, Vec<&str>) = row.into_iter().unzip();
    format!(
        "perl -MDBI -e 'local $/; DBI->connect(\"dbi:SQLite:dbname=$ARGV[0]\", \"\", \"\", \
         {{ RaiseError => 1 }})->do(<STDIN>)' /var/lib/x2go/x2go_sessions <<END\n\
         INSERT INTO sessions ({}) VALUES ({})\nEND\n",
        names.join(", "),
        values.join(", "),
    )
}

const SESSION: &str = "alice-50-1795326687_stRTERMINAL_dp24";
