//! `x2gobroker-loadchecker`, which forwards load queries of scripts and old brokers to the daemon.

use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use tests::binaries;
use tests::config::BrokerConfig;
use tests::process::{Process, command, run};
use tests::site::{BROKER, LoopbackSite};
use tests::wait::{Progress, TIMEOUT, wait_until};

use super::account::{Account, owner_and_mode};
use crate::small_farm::{Plan, SmallFarm};

const PROGRAM: &str = "x2gobroker-loadchecker";

fn farm() -> SmallFarm {
    SmallFarm::up(Plan {
        broker: |config, site| {
            config.set("http", "load-checker-socket", site.path("loads").display())
        },
        ..Plan::ONE_SERVER
    })
}

/// Starts the program, and waits until it forwards requests.
fn loadchecker(farm: &SmallFarm) -> Process {
    let mut loadchecker = command(binaries::binary(PROGRAM).unwrap());
    loadchecker.arg("-C").arg(farm.site.path("x2gobroker.conf"));
    loadchecker
        .arg("--defaults-file")
        .arg(farm.site.path("defaults.conf"));
    loadchecker
        .arg("--socket-file")
        .arg(farm.site.path("known"));
    loadchecker.args(["-p", "0600", "-d"]).env("NO_COLOR", "1");
    let mut loadchecker = farm.site.start("loadchecker", &mut loadchecker);
    loadchecker
        .wait_for_log(&["forwarding load checks"])
        .unwrap();
    loadchecker
}

/// Sends a request, shuts down the write side, and returns the whole answer.
fn ask(socket: &Path, request: &str) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn is_factor(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[test]
fn load_checks_are_answered_as_recorded() {
    let farm = farm();
    let mut loadchecker = loadchecker(&farm);
    let (daemon, known) = (farm.site.path("loads"), farm.site.path("known"));
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&daemon), mode(&known)), (0o660, 0o600));
    // The load of the agent arrives with the first gossip rounds.
    wait_until(|| {
        let factor = ask(&daemon, "inifile\rfarm\rs1\n");
        Progress::when(is_factor(&factor), || factor)
    });
    for socket in [&daemon, &known] {
        let ask = |request| ask(socket, request);
        // Golden case loadchecker: digits without a line break for one host, else a line per host.
        assert!(is_factor(&ask("inifile\rfarm\rs1\n")));
        let all = ask("inifile\rfarm\r\n");
        let lines: Vec<(&str, &str)> = all
            .lines()
            .map(|line| line.split_once(':').unwrap())
            .collect();
        assert_eq!(lines.len(), 2, "{all}");
        assert!(lines[0].0 == "s1" && is_factor(lines[0].1), "{all}");
        assert_eq!(lines[1], ("s2", "LOAD-UNAVAILABLE"));
        assert_eq!(ask("inifile\rfarm\rs9\n"), "LOAD-UNAVAILABLE");
        assert_eq!(ask("inifile\rnope\r\n"), "\n");
        assert_eq!(ask("ldap\rfarm\r\n"), "\n");
        // Two requests in one write are answered in order.
        let both = ask("inifile\rfarm\rs9\ninifile\rnope\r\n");
        assert_eq!(both, "LOAD-UNAVAILABLE\n");
        assert_eq!(ask("what?\n"), "");
        assert_eq!(ask(&"x".repeat(5000)), "");
    }
    loadchecker.terminate().unwrap();
    assert!(loadchecker.wait_exit().unwrap().success());
    assert!(!known.exists());
}

#[test]
fn missing_daemon_socket_is_explained() {
    let site = LoopbackSite::create();
    let config = site.write("x2gobroker.conf", &site.replica(BROKER, &[]));
    let mut loadchecker = command(binaries::binary(PROGRAM).unwrap());
    loadchecker.arg("-C").arg(config);
    let done = loadchecker.arg("-s").arg(site.path("known")).output();
    let done = done.unwrap();
    assert_eq!(done.status.code(), Some(1), "{done:?}");
    let complaint =
        String::from_utf8(done.stderr).unwrap() + &String::from_utf8(done.stdout).unwrap();
    assert!(complaint.contains("load-checker-socket"), "{complaint}");
}

#[test]
#[ignore = "needs root"]
fn loadchecker_started_by_root_switches_to_the_daemon_account() {
    let account = Account::up();
    let path = |name: &str| account.home().join(name).display().to_string();
    let config = BrokerConfig::default().set("http", "load-checker-socket", path("loads"));
    std::fs::write(path("x2gobroker.conf"), config.to_string()).unwrap();
    let (socket, pid_file) = (path("known"), path("pid"));
    let config = path("x2gobroker.conf");
    let begun = account.run(
        PROGRAM,
        &[
            "-C",
            &config,
            "-s",
            &socket,
            "-o",
            "x2gobroker",
            "-p",
            "0640",
            "-P",
            &pid_file,
            "-D",
        ],
    );
    assert_eq!(begun.code, Some(0), "{begun:?}");
    let pid = std::fs::read_to_string(&pid_file).unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    let owner = owner_and_mode(Path::new(&socket));
    let ended = run(command("kill").arg(pid.trim()));
    assert!(status.contains("\nUid:\t990\t990\t990\t990\n"), "{status}");
    assert_eq!(owner, "990:0 640");
    ended.unwrap();
    wait_until(|| {
        let there = Path::new(&socket).exists();
        Progress::when(!there, || "the socket is there".to_owned())
    });
}
