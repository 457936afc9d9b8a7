//! x2gobroker-ssh and the daemon's SSH socket: malformed requests, connection limit, secrets in the
//! log, missing daemon.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tests::binaries;
use tests::config::BrokerConfig;
use tests::process::{command, run};
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

const PASSWORD: &str = "pl4nted-Passw0rd";
const AUTHID: &str = "pl4nted-4uthid";
/// The SSH socket accepts the group of the user who runs this test.
const PLAN: Plan = Plan {
    servers: &[],
    log_level: "debug,broker=trace",
    broker: |config, site| {
        let group = run(command("id").arg("-gn")).unwrap();
        // Nothing listens there.
        let authservice = site.path("authservice");
        let defaults = BrokerConfig::default().set(
            "common",
            "X2GOBROKER_AUTHSERVICE_SOCKET",
            authservice.display(),
        );
        site.write("defaults.conf", &defaults);
        let socket = site.path("ssh");
        config
            .set("ssh", "socket", socket.display())
            .set("ssh", "group", group.trim())
    },
    ..Plan::ONE_SERVER
};
/// The daemon's limit for its own account, which relays requests of other users: half of all
/// connections.
const MAX_CONNECTIONS_PER_USER: usize = 256;

fn ask(farm: &SmallFarm, words: &[&str]) -> Output {
    let mut ask = command(binaries::binary("x2gobroker-ssh").unwrap());
    ask.arg("--socket").arg(farm.site.path("ssh")).args(words);
    ask.env_clear().stdin(Stdio::null()).output().unwrap()
}

fn wait_for_list(farm: &SmallFarm) {
    wait_until(|| {
        let output = ask(farm, &["--task", "listsessions"]);
        let is_whole = output.stdout.ends_with(b"END_USER_SESSIONS\n\n");
        Progress::when(is_whole, || format!("{output:?}"))
    });
}

#[test]
fn requests_wait_for_a_broker_that_restarts() {
    let mut farm = SmallFarm::up(PLAN);
    wait_for_list(&farm);
    let mut ask = command(binaries::binary("x2gobroker-ssh").unwrap());
    ask.arg("--socket").arg(farm.site.path("ssh"));
    ask.args(["--task", "listsessions"]).stdin(Stdio::null());
    let is_back = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_back.load(Ordering::Relaxed) {
                let output = ask.output().unwrap();
                assert!(
                    output.stdout.ends_with(b"END_USER_SESSIONS\n\n"),
                    "{output:?}"
                );
            }
        });
        farm.restart_daemon();
        is_back.store(true, Ordering::Relaxed);
    });
}

#[test]
fn malformed_requests_and_idle_connections_do_not_block_the_socket() {
    let mut farm = SmallFarm::up(PLAN);
    wait_for_list(&farm);
    let connect = || UnixStream::connect(farm.site.path("ssh")).unwrap();
    for bytes in [
        &[0xff; 4][..],
        b"{\"task\": \"testcon\"",
        b"{\"task\": \"testcon\"}\n",
        b"GET / HTTP/1.1\r\n",
    ] {
        let mut stream = connect();
        stream.write_all(bytes).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut answer = Vec::new();
        let _reset = stream.read_to_end(&mut answer);
        assert!(answer.is_empty(), "{bytes:?} was answered with {answer:?}");
    }
    wait_for_list(&farm);
    // Idle connections use up the connection limit of this user.
    let silent: Vec<UnixStream> = (0..MAX_CONNECTIONS_PER_USER).map(|_| connect()).collect();
    wait_until(|| {
        let output = ask(&farm, &["--task", "listsessions"]);
        Progress::when(output.status.code() == Some(75), || format!("{output:?}"))
    });
    drop(silent);
    wait_for_list(&farm);

    // The log contains no secrets from the command line.
    let change = ["--task", "setpass", "--newpass", PASSWORD];
    let denied = ask(&farm, &[&change[..], &["--authid", AUTHID]].concat());
    assert_eq!(denied.status.code(), Some(0));
    assert!(denied.stdout.is_empty(), "{denied:?}");
    ask(&farm, &change);
    let log = std::fs::read_to_string(farm.daemon.log_path()).unwrap();
    assert!(log.contains("setpass"), "{log}");
    assert!(!log.contains(PASSWORD) && !log.contains(AUTHID), "{log}");

    farm.daemon.kill().unwrap();
    let directory = std::fs::File::open(farm.site.path("")).unwrap();
    // Otherwise, it could be a restart.
    directory.set_modified(std::time::UNIX_EPOCH).unwrap();
    let output = ask(&farm, &["--task", "listsessions"]);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    let stderr = String::from_utf8_lossy_owned(output.stderr);
    let reason = "session broker on this host is not running";
    assert!(stderr.contains(reason), "{stderr}");
}
