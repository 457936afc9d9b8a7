//! The daemon as a service: background mode, log files, privileges, systemd.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::http::HttpClient;
use tests::plain::list_sessions;
use tests::process::{command, run};
use tests::site::{BROKER, LoopbackSite, PROFILES_FILE};
use tests::wait::{Progress, TIMEOUT, wait_until};

use crate::small_farm::{PROFILES, field};

/// A daemon in the background; killed on drop.
struct Background {
    pid: String,
    logs: PathBuf,
    pid_file: PathBuf,
}

impl Background {
    fn of(site: &LoopbackSite) -> Self {
        let pid_file = site.path("run/daemon.pid");
        Self {
            pid: fs::read_to_string(&pid_file).unwrap().trim().to_owned(),
            logs: site.path("logs"),
            pid_file,
        }
    }

    fn log(&self, name: &str) -> String {
        fs::read_to_string(self.logs.join(name)).unwrap()
    }

    fn wait_for_log(&self, words: &str) -> String {
        wait_until(|| {
            let log = self.log("broker.log");
            match log.lines().find(|line| line.contains(words)) {
                Some(line) => Progress::Ready(line.to_owned()),
                None => Progress::NotYet(log),
            }
        })
    }

    fn http(&self) -> SocketAddr {
        let line = self.wait_for_log("listening for HTTP ");
        field(&line, "address").parse().unwrap()
    }

    fn signal(&self, name: &str) {
        run(command("sh")
            .arg("-c")
            .arg(format!("kill -{name} {}", self.pid)))
        .unwrap();
    }

    fn status(&self, field: &str) -> Vec<String> {
        let text = fs::read_to_string(format!("/proc/{}/status", self.pid)).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(field));
        line.unwrap()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // The daemon has exited, and another process may have its ID.
        if !self.pid_file.exists() {
            return;
        }
        let kill = format!("kill -KILL {} 2>/dev/null", self.pid);
        let _ = run(command("sh").arg("-c").arg(kill));
    }
}

/// Returns a site without agents, and the command that starts its daemon in the background.
fn site(bind: &str) -> (LoopbackSite, Command) {
    let site = LoopbackSite::create();
    site.write(PROFILES_FILE, PROFILES);
    let config = site.write("x2gobroker.conf", &site.replica(BROKER, &[]));
    for folder in ["run", "logs"] {
        fs::create_dir(site.path(folder)).unwrap();
    }
    let mut daemon = site.daemon_at(&config, bind);
    daemon.arg("--daemonize");
    daemon.arg("--pidfile").arg(site.path("run/daemon.pid"));
    // As in the original, these have no effect, and the last of repeated options counts.
    daemon.args(["--mode", "SSH", "--backend", "zeroconf"]);
    daemon.args(["--logdir", "/nonexistent", "--logdir"]);
    daemon.arg(site.path("logs"));
    (site, daemon)
}

fn check_serves(http: SocketAddr) {
    let mut client = HttpClient::new(http);
    let answer = list_sessions(&mut client, "alice", "pw").unwrap();
    assert_eq!(answer.profiles.len(), 3, "{}", answer.text);
}

#[test]
fn daemon_forks_when_ready_and_restricts_access_to_its_logs() {
    let (site, mut start) = site("127.0.0.1:0");
    run(&mut start).unwrap();
    let daemon = Background::of(&site);
    // The start command returns once the daemon serves, so there is no need to wait.
    let line = daemon.log("broker.log");
    let line = line
        .lines()
        .find(|line| line.contains("listening for HTTP "));
    check_serves(field(line.unwrap(), "address").parse().unwrap());

    for name in ["broker.log", "access.log", "error.log"] {
        let mode = fs::metadata(daemon.logs.join(name))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o640, "{name}");
    }
    let session = daemon.status("NSsid:");
    assert_eq!(
        session,
        [daemon.pid.as_str()],
        "the daemon leads its own session"
    );

    // Rotate the log as logrotate does.
    fs::rename(
        daemon.logs.join("broker.log"),
        daemon.logs.join("broker.log.1"),
    )
    .unwrap();
    daemon.signal("HUP");
    wait_until(|| {
        let log = fs::read_to_string(daemon.logs.join("broker.log")).unwrap_or_default();
        Progress::when(log.contains("session profiles read"), || log)
    });

    let error = run(&mut start).unwrap_err().to_string();
    let message = format!("belongs to a running daemon with process ID {}", daemon.pid);
    assert!(error.contains("exit status: 1"), "{error}");
    assert!(error.contains(&message), "{error}");

    daemon.signal("TERM");
    wait_until(|| Progress::when(!daemon.pid_file.exists(), || daemon.log("broker.log")));
}

#[test]
fn daemon_reports_startup_errors_before_forking() {
    let (site, mut start) = site("127.0.0.1:0");
    site.write("x2gobroker.conf", "[global]\nverify-ip = perhaps\n");
    let error = run(&mut start).unwrap_err().to_string();
    assert!(error.contains("exit status: 1"), "{error}");
    assert!(
        error.contains("[global] verify-ip: this is neither true nor false"),
        "{error}"
    );
    assert!(!site.path("run/daemon.pid").exists());
}

#[test]
#[ignore = "needs root"]
fn daemon_drops_privileges_permanently_and_keeps_privileged_ports() {
    // All of 127.0.0.0/8 is this host; no other program uses this address.
    let address = "127.0.83.3:80";
    let (site, mut start) = site(address);
    let nobody = id_of("nobody", "-u");
    let nogroup = id_of("nobody", "-g");
    site.write(
        "defaults.conf",
        "[common]\nX2GOBROKER_DAEMON_USER=nobody\nX2GOBROKER_DAEMON_GROUP=nogroup\n",
    );
    give(
        &site.path(""),
        nobody.parse().unwrap(),
        nogroup.parse().unwrap(),
    );
    run(start.arg("--drop-privileges")).unwrap();
    let daemon = Background::of(&site);
    assert_eq!(daemon.http().to_string(), address);
    check_serves(daemon.http());
    assert_eq!(daemon.status("Uid:"), vec![nobody; 4]);
    assert_eq!(daemon.status("Gid:"), vec![nogroup; 4]);
    let groups = daemon.status("Groups:");
    assert!(!groups.contains(&"0".to_owned()), "{groups:?}");
    let capabilities = daemon.status("CapEff:");
    assert_eq!(capabilities, ["0000000000000000"]);
    daemon.signal("TERM");
}

#[test]
fn daemon_notifies_systemd_of_readiness_and_reloads() {
    let site = LoopbackSite::create();
    site.write(PROFILES_FILE, PROFILES);
    let config = site.write("x2gobroker.conf", &site.replica(BROKER, &[]));
    let socket = UnixDatagram::bind(site.path("notify")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut start = site.daemon(&config);
    start.env("NOTIFY_SOCKET", site.path("notify"));
    // --daemonize must have no effect, because systemd watches this process.
    start.arg("--daemonize");
    let mut daemon = site.start("daemon", &mut start);
    assert_eq!(notification(&socket), "READY=1");
    let line = daemon.log_lines(&["listening for HTTP "]).pop().unwrap();
    check_serves(field(&line, "address").parse().unwrap());
    assert_eq!(
        daemon
            .log_lines(&["WARN", "--daemonize has no effect"])
            .len(),
        1
    );

    // sd_notify(3): RELOADING=1 together with MONOTONIC_USEC, then READY=1.
    daemon.signal("HUP").unwrap();
    let reloading = notification(&socket);
    let (first, time) = reloading.split_once('\n').unwrap();
    assert_eq!(first, "RELOADING=1");
    let time = time.strip_prefix("MONOTONIC_USEC=").unwrap();
    assert!(time.parse::<u64>().unwrap() > 0, "{time}");
    assert_eq!(notification(&socket), "READY=1");
    daemon.terminate().unwrap();
    assert_eq!(notification(&socket), "STOPPING=1");
    assert!(daemon.wait_exit().unwrap().success());
}

fn notification(socket: &UnixDatagram) -> String {
    let mut bytes = [0; 256];
    let length = socket.recv(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes[..length]).trim().to_owned()
}

fn id_of(user: &str, which: &str) -> String {
    let id = run(command("id").args([which, user]));
    id.unwrap().trim().to_owned()
}

/// Changes the owner of a folder and everything in it.
fn give(path: &Path, user: u32, group: u32) {
    chown(path, Some(user), Some(group)).unwrap();
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            give(&entry.unwrap().path(), user, group);
        }
    }
}
