//! The agent's watchdog, with the shipped unit and a real systemd.

use tests::config::AgentConfig;
use tests::lab::{Booted, HostName, Lab, Plan, System};
use tests::wait::{Progress, wait_until};

use crate::mesh::{IDENTITY, enrol_all, install_shim};
use crate::units::{AGENT, install_units, run, start, unit_property};

const SERVER: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn systemd_restarts_an_agent_that_hangs_but_none_that_waits_for_other_services() {
    let plan = Plan {
        brokers: 1,
        servers: 1,
        system: System::Debian12,
    };
    let lab = &Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    enrol_all(lab);
    install_units(lab, SERVER);
    install_shim(lab, SERVER);
    let config = AgentConfig::default()
        .set("identity", IDENTITY)
        .set("advertise", format!("{}:7464", Lab::address(SERVER)))
        .set("seeds", ["broker1:7465"]);
    lab.write(SERVER, "root", CONFIG, &config.to_string())
        .unwrap();
    lab.exec(SERVER, "root", &["chmod", "644", CONFIG]).unwrap();
    let server = &lab.boot(SERVER).unwrap();
    start(server, &[AGENT]);
    assert_eq!(unit_property(server, AGENT, "WatchdogUSec"), "30s");

    let pid = unit_property(server, AGENT, "MainPID");
    run(server, &format!("pid={pid}; {STALL_OTHER_SERVICES}"));
    let last_ping = || -> u64 {
        let microseconds = unit_property(server, AGENT, "WatchdogTimestampMonotonic");
        microseconds.parse::<u64>().unwrap() / 1_000_000
    };
    let stalled_at = last_ping();
    wait_until(|| Progress::when(last_ping() > stalled_at + 35, String::new));
    assert_eq!(unit_property(server, AGENT, "MainPID"), pid);
    run(server, "systemctl stop lock");

    let argv = ["systemd-run", "/usr/bin/python3", "-c", STOP_WORKERS, &pid];
    server.exec(&argv).unwrap();
    wait_for_restart(server, "1");
    let pid = unit_property(server, AGENT, "MainPID");
    run(server, &format!("kill -STOP {pid}"));
    wait_for_restart(server, "2");
}

#[track_caller]
fn wait_for_restart(server: &Booted<'_>, number: &str) {
    wait_until(|| {
        let found = ["NRestarts", "SubState"].map(|name| unit_property(server, AGENT, name));
        Progress::when(found == [number, "running"], || format!("{found:?}"))
    });
}

const CONFIG: &str = "/etc/x2go/x2gobroker-agentd.toml";

/// Locks the session database, and blocks the agent's lookups of users. Further starts then need more lookups than the
/// agent has threads for them.
const STALL_OTHER_SERVICES: &str = r#"
    systemd-run --unit lock --property Type=notify --property NotifyAccess=all /usr/bin/python3 -c "
import os, signal, sqlite3
database = sqlite3.connect('/var/lib/x2go/x2go_sessions', timeout=60)
database.execute('BEGIN EXCLUSIVE')
os.utime('/var/lib/x2go/x2go_sessions')
os.system('systemd-notify --ready')
signal.pause()"
    mkfifo -m 644 /run/silent
    nsenter --mount --target $pid mount --bind /run/silent /etc/passwd
    runuser -u alice -- /usr/bin/python3 -c "
import socket
starts = [socket.socket(socket.AF_UNIX) for _ in range(20)]
for start in starts:
    start.connect('/run/x2gobroker-agent/starts.sock')
assert not any(start.recv(1) for start in starts)""#;

/// Stops all threads of a process but the first, with PTRACE_SEIZE and PTRACE_INTERRUPT, and collects them when they end.
const STOP_WORKERS: &str = "
import ctypes, os, sys
for thread in set(os.listdir(f'/proc/{sys.argv[1]}/task')) - {sys.argv[1]}:
    for request in 0x4206, 0x4207:
        ctypes.CDLL(None).ptrace(request, int(thread), None, None)
while True:
    os.wait()
";
