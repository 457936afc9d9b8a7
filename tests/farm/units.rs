//! The shipped systemd units, run by a real systemd.

use std::path::Path;

use tests::config::{AgentConfig, BrokerConfig};
use tests::lab::{Booted, HostName, Lab, Plan, SERVICE, System, password};
use tests::wait::{Progress, TIMEOUT, wait_for, wait_until};

use crate::mesh::{IDENTITY, PROFILES_PATH, enrol_all, install_shim, operate, program};

const BROKER: HostName = HostName::broker(1);
const SERVER: HostName = HostName::server(1);
/// Outside the mesh; the broker calls its agent over SSH.
const LEGACY: HostName = HostName::server(2);
pub(crate) const DAEMON: &str = "x2gobroker-daemon.service";
const AUTHSERVICE: &str = "x2gobroker-authservice.service";
pub(crate) const AGENT: &str = "x2gobroker-agentd.service";
const TASKS: &str = "x2gobroker-task.socket";
const GATEWAY: &str = "x2gobroker-gateway.service";
const UNITS: [&str; 19] = [
    DAEMON,
    AUTHSERVICE,
    AGENT,
    GATEWAY,
    "x2gobroker-loadchecker.service",
    "x2gobroker-daemon.socket",
    "x2gobroker-daemon-sshd.path",
    "x2gobroker-daemon-sshd.service",
    "x2gobroker-loadchecker.socket",
    "x2gobroker-policy.service",
    "x2gobroker-policy.timer",
    "x2gobroker-logins.socket",
    "x2gobroker-logins@.service",
    "x2gobroker-sshd-settings.path",
    "x2gobroker-sshd-settings.service",
    TASKS,
    "x2gobroker-task@.service",
    "x2gobroker-xpra.socket",
    "x2gobroker-xpra@.service",
];
const FOLDER: &str = "/usr/lib/systemd/system";
const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER

[local]
name=Local
host=s8,s9
broker-agent-query-mode=LOCAL

[auto]
name=Auto
host=s1
broker-session-autologin=true

[legacy]
name=Legacy
host=s2
broker-agent-query-mode=SSH
broker-session-autologin=true

[scripted]
name=Scripted
host=s1
";
/// A hook script that sets the port of one profile.
const SCRIPT: &str = "\
#!/bin/sh
case $(cat) in
*'\"scripted\"'*) echo '{\"port\": 2222}' ;;
esac
";
const SCRIPT_PATH: &str = "/etc/x2go/broker/scripts/port";
/// Asks for a code after the password of users who have a secret. Remembers used codes in their homes.
const PAM_WITH_CODES: &str = "auth required pam_google_authenticator.so forward_pass nullok\n";
const SECRET: &str = "\
JBSWY3DPEHPK3PXP
\" DISALLOW_REUSE
\" TOTP_AUTH
";
/// Prints the current code, see RFC 6238.
const CODE: &str = r"
import base64, hmac, struct, time
digest = hmac.digest(base64.b32decode('JBSWY3DPEHPK3PXP'), struct.pack('>Q', int(time.time()) // 30), 'sha1')
start = digest[-1] & 15
print('%06d' % ((int.from_bytes(digest[start:start + 4], 'big') & 0x7fffffff) % 1000000))";
/// Maximum exposure levels of `systemd-analyze security`, times ten. 100 is the worst.
const EXPOSURE: [(&str, &str); 5] = [
    (AGENT, "17"),
    (DAEMON, "14"),
    (AUTHSERVICE, "30"),
    (GATEWAY, "15"),
    ("x2gobroker-loadchecker.service", "6"),
];

#[test]
#[ignore = "needs root and X2Go software"]
pub(crate) fn systemd_analyze_accepts_the_units_and_the_drop_in() {
    let plan = Plan {
        brokers: 1,
        servers: 0,
        system: System::Debian12,
    };
    let lab = Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    install_units(&lab, BROKER);
    let verify = "systemd-analyze verify --man=no \"$@\" 2>&1";
    let check = || {
        let paths = UNITS.map(|unit| format!("{FOLDER}/{unit}"));
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        let argv = [&["sh", "-c", verify, "verify"], &paths[..]].concat();
        lab.exec(BROKER, "root", &argv).unwrap()
    };
    assert_eq!(check(), "");
    for (unit, level) in EXPOSURE {
        let (threshold, path) = (format!("--threshold={level}"), format!("{FOLDER}/{unit}"));
        let rate = [
            "systemd-analyze",
            "security",
            "--offline=true",
            "--no-pager",
        ];
        let rated = lab.exec(BROKER, "root", &[&rate[..], &[&threshold, &path]].concat());
        rated.unwrap_or_else(|error| panic!("{unit} is less restricted than before: {error:#}"));
    }
    install_drop_in(&lab);
    assert_eq!(check(), "");
    // Control: an invalid key is reported.
    let wrong = "[Service]\nNoNewPrivilege=no\n";
    let path = format!("{FOLDER}/{DAEMON}.d/wrong.conf");
    lab.write(BROKER, "root", &path, wrong).unwrap();
    assert!(check().contains("Unknown key"), "{}", check());
}

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn daemon_can_run_the_setuid_agent_only_with_the_drop_in() {
    let plan = Plan {
        brokers: 1,
        servers: 2,
        system: System::Debian12,
    };
    let lab = &Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    enrol_all(lab);
    configure(lab);
    lab.authorise_broker(BROKER, &[LEGACY]).unwrap();
    let (broker, server) = (lab.boot(BROKER).unwrap(), lab.boot(SERVER).unwrap());
    // Type=notify: `systemctl start` returns once the services are ready.
    start(&broker, &[AUTHSERVICE, DAEMON]);
    start(&server, &[AGENT]);

    // Covers the authservice and the setuid program, which writes the key into the user's home.
    wait_for_answer(&broker, "auto", |answer| {
        answer.contains("SERVER:s1:22") && answer.contains("BEGIN RSA PRIVATE KEY")
    });
    let keys = ["cat", "/home/alice/.x2go/authorized_keys"];
    let keys = lab.exec(SERVER, "alice", &keys).unwrap();
    assert!(keys.contains("ssh-rsa"), "{keys}");

    check_ssh_and_scripts(&broker);
    check_password_change(&broker);
    check_one_time_code(lab, &broker);
    let connect = [&AS_AGENT[..], &[MANY_TASKS]].concat();
    server.exec(&connect).unwrap();
    // Only the next start of the agent reads it, so tasks still work.
    let mistake = "echo 'max_sessions = twenty' >>/etc/x2go/x2gobroker-agentd.toml";
    lab.exec(SERVER, "root", &["sh", "-c", mistake]).unwrap();
    programs_of_users_run_outside_of_the_agent_unit(lab);
    wait_for_answer(&broker, "auto", |answer| answer.contains("PRIVATE KEY"));
    let no_key = [
        "sh",
        "-c",
        "! grep ssh-rsa /home/alice/.x2go/authorized_keys",
    ];
    wait_until(|| Progress::retry(lab.exec(SERVER, "alice", &no_key)));
    let reason = [
        "sh",
        "-c",
        "journalctl -u 'x2gobroker-task@*' | grep twenty",
    ];
    wait_until(|| Progress::retry(server.exec(&reason)));
    xpra_sessions_continue_in_units_of_their_own(lab, &server);

    // Without the drop-in the daemon can't run setuid programs, and logs that.
    let journal = broker.journal(DAEMON).unwrap();
    assert!(journal.contains(FORBIDDEN), "{journal}");
    wait_for_answer(&broker, "local", |answer| {
        let journal = broker.journal(DAEMON).unwrap();
        answer.contains("no-X2Go-Server-available") && journal.contains("the agent of this host")
    });

    // A reload keeps the process.
    broker.exec(&["systemctl", "reload", DAEMON]).unwrap();
    wait_until(|| {
        let journal = broker.journal(DAEMON).unwrap();
        Progress::when(journal.matches(READ).count() == 2, || journal.clone())
    });

    install_drop_in(lab);
    broker.exec(&["systemctl", "daemon-reload"]).unwrap();
    broker.exec(&["systemctl", "restart", DAEMON]).unwrap();
    wait_for_answer(&broker, "local", |answer| {
        answer.contains("SERVER:s8:22") || answer.contains("SERVER:s9:22")
    });
    let journal = broker.journal(DAEMON).unwrap();
    assert!(!journal.contains(FORBIDDEN), "{journal}");
    for (booted, unit) in [(&broker, DAEMON), (&broker, AUTHSERVICE), (&server, AGENT)] {
        assert_eq!(unit_property(booted, unit, "NRestarts"), "0", "{unit}");
        booted.exec(&["systemctl", "stop", unit]).unwrap();
        assert_eq!(unit_property(booted, unit, "Result"), "success", "{unit}");
    }
}

/// Asserts that the restrictions of the units allow clients over SSH, calls to legacy agents over
/// SSH, and hook scripts.
fn check_ssh_and_scripts(broker: &Booted<'_>) {
    let ssh = program("x2gobroker-ssh");
    let list = [
        "runuser",
        "-u",
        "alice",
        "--",
        &ssh,
        "--task",
        "listsessions",
    ];
    let listed = broker.exec(&list).unwrap();
    assert!(listed.contains("END_USER_SESSIONS"), "{listed}");
    wait_for_answer(broker, "legacy", |answer| {
        answer.contains("SERVER:s2:22") && answer.contains("BEGIN RSA PRIVATE KEY")
    });
    wait_for_answer(broker, "scripted", |answer| {
        answer.contains("SERVER:s1:2222")
    });
}

/// Asserts that the restrictions of the authservice allow PAM to change a password.
fn check_password_change(broker: &Booted<'_>) {
    let password = password("bob");
    let old = format!("user=bob&password={password}");
    let new = "user=bob&password=n3xt-Passw0rd";
    let change = format!("task=setpass&{old}&newpass=n3xt-Passw0rd");
    let listed = |login: &str| ask(broker, &format!("task=listsessions&{login}")).unwrap();
    let answer = ask(broker, &change).unwrap();
    assert!(
        listed(new).contains("END_USER_SESSIONS"),
        "{answer}\n{}",
        journals(broker, &[AUTHSERVICE])
    );
    assert!(answer.contains("\nPASSWORD CHANGED: OK"), "{answer}");
    assert!(!listed(&old).contains("END_USER_SESSIONS"));
}

/// Asserts that the restrictions of the authservice allow PAM to use a file in the home of a user.
fn check_one_time_code(lab: &Lab, broker: &Booted<'_>) {
    let file = "/home/carol/.google_authenticator";
    lab.write(BROKER, "carol", file, SECRET).unwrap();
    lab.exec(BROKER, "carol", &["chmod", "600", file]).unwrap();
    let code = broker.exec(&["/usr/bin/python3", "-c", CODE]).unwrap();
    let password = password("carol");
    let login = format!("task=listsessions&user=carol&password={password}");
    let is_listed = |login: &str| ask(broker, login).unwrap().contains("END_USER_SESSIONS");
    let with_code = format!("{login}{}", code.trim());
    assert!(
        is_listed(&with_code),
        "{}",
        journals(broker, &[AUTHSERVICE])
    );
    assert!(!is_listed(&with_code), "a code is valid once");
    assert!(!is_listed(&login));
}

/// Replaces x2golistdesktops, which runs as the user, with a program that records its unit.
fn programs_of_users_run_outside_of_the_agent_unit(lab: &Lab) {
    let path = "/usr/bin/x2golistdesktops";
    let record = "#!/bin/sh\ncat /proc/self/cgroup >\"$HOME/cgroup\"\n";
    lab.write(SERVER, "root", path, record).unwrap();
    lab.exec(SERVER, "root", &["chmod", "755", path]).unwrap();
    operate(lab, SERVER, &["desktops", "--user", "alice"]);
    let unit = lab.exec(SERVER, "alice", &["cat", "/home/alice/cgroup"]);
    let unit = unit.unwrap();
    assert!(unit.contains("/x2gobroker-task@"), "{unit}");
}

/// Replaces xpra with a program that records its unit and continues in the background.
fn xpra_sessions_continue_in_units_of_their_own(lab: &Lab, server: &Booted<'_>) {
    // Like xpra, it closes the output that it inherits. Otherwise, the answer would not contain it.
    let session =
        "#!/bin/sh\ncat /proc/self/cgroup >\"$HOME/cgroup\"\nsleep 600 >/dev/null 2>&1 &\n";
    lab.write(SERVER, "root", "/usr/bin/xpra", session).unwrap();
    lab.exec(SERVER, "root", &["chmod", "755", "/usr/bin/xpra"])
        .unwrap();
    start(server, &["x2gobroker-xpra.socket"]);
    let start_session = [&AS_AGENT[..], &[START_SESSION]].concat();
    let answer = server.exec(&start_session).unwrap();
    assert!(answer.contains("OK"), "{answer}");
    let unit = lab.exec(SERVER, "alice", &["cat", "/home/alice/cgroup"]);
    let unit = unit.unwrap();
    assert!(unit.contains("/x2gobroker-xpra@"), "{unit}");
    let list = ["systemctl", "list-units", "--plain", "x2gobroker-xpra@*"];
    wait_until(|| {
        let units = server.exec(&list).unwrap();
        Progress::when(units.contains(" active running "), || units.clone())
    });
}

/// Writes the configuration files of all hosts.
fn configure(lab: &Lab) {
    install_units(lab, BROKER);
    install_units(lab, SERVER);
    install_shim(lab, BROKER);
    install_shim(lab, SERVER);
    install_shim(lab, LEGACY);
    let create = ["x2godbadmin", "--createdb"];
    lab.exec(BROKER, "root", &create).unwrap();
    // Without `advertise`: the replica finds its address, although hosts of a lab have no default route.
    let broker = BrokerConfig::default()
        .set("global", "default-auth-mech", "pam")
        .set("global", "allow-password-change", true)
        .set("global", "select_session_scripts", "port")
        .set("broker_inifile", "enable", true)
        .set("broker_inifile", "session-profiles", PROFILES_PATH)
        .set("mesh", "identity", IDENTITY)
        .to_string();
    let agent = AgentConfig::default()
        .set("identity", IDENTITY)
        .set("advertise", format!("{}:7464", Lab::address(SERVER)))
        .set("seeds", [format!("{BROKER}:7465")])
        .to_string();
    for (host, path, text) in [
        (BROKER, "/etc/x2go/x2gobroker.conf", broker.as_str()),
        (BROKER, PROFILES_PATH, PROFILES),
        (BROKER, SCRIPT_PATH, SCRIPT),
        (BROKER, "/etc/x2go/broker/defaults.conf", PORT),
        (BROKER, PORT_DROP_IN, ALLOW_PORT),
        (SERVER, "/etc/x2go/x2gobroker-agentd.toml", &agent),
        (SERVER, LIMIT_DROP_IN, LONG_INTERVAL),
    ] {
        lab.write(host, "root", path, text).unwrap();
        lab.exec(host, "root", &["chmod", "644", path]).unwrap();
    }
    let folders = [
        "chmod",
        "755",
        "/etc/x2go",
        "/etc/x2go/broker",
        "/etc/x2go/broker/scripts",
    ];
    lab.exec(BROKER, "root", &["chmod", "755", SCRIPT_PATH])
        .unwrap();
    lab.exec(BROKER, "root", &folders).unwrap();
    let pam = include_str!("../../deploy/pam.d/x2gobroker");
    let pam = format!("{PAM_WITH_CODES}{pam}");
    lab.write(BROKER, "root", "/etc/pam.d/x2gobroker", &pam)
        .unwrap();
}

/// Installs the units, and the programs at the paths that the units name.
pub(crate) fn install_units(lab: &Lab, host: HostName) {
    for unit in UNITS {
        let path = format!("{FOLDER}/{unit}");
        lab.write(host, "root", &path, &deployed("systemd", unit))
            .unwrap();
    }
    let path = format!("{FOLDER}/x2gobroker-xpra-.service.d/xpra-login.conf");
    lab.write(host, "root", &path, &deployed("systemd", "xpra-login.conf"))
        .unwrap();
    let path = "/usr/lib/x2gobroker/follow-logins";
    lab.write(host, "root", path, &deployed("x2goserver", "follow-logins"))
        .unwrap();
    lab.exec(host, "root", &["chmod", "755", path]).unwrap();
    let pam = deployed("pam.d", "x2gobroker-xpra");
    lab.write(host, "root", "/usr/lib/pam.d/x2gobroker-xpra", &pam)
        .unwrap();
    for name in [
        "daemon",
        "authservice",
        "agentd",
        "loadchecker",
        "setup",
        "gateway",
    ] {
        let program = program(&format!("x2gobroker-{name}"));
        let link = ["ln", "-sf", &program, "/usr/sbin/"];
        lab.exec(host, "root", &link).unwrap();
    }
}

/// Installs the example drop-in at the path that its first line names.
fn install_drop_in(lab: &Lab) {
    let text = deployed("examples", "x2gobroker-daemon-local-agent.conf");
    let (first, _) = text.split_once(": ").unwrap();
    let path = first.trim_start_matches("# ");
    lab.write(BROKER, "root", path, &text).unwrap();
}

fn deployed(folder: &str, name: &str) -> String {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    std::fs::read_to_string(workspace.join("deploy").join(folder).join(name)).unwrap()
}

/// Runs a shell script as root, and returns its output.
pub(crate) fn run(booted: &Booted<'_>, script: &str) -> String {
    booted.exec(&["sh", "-ec", script]).unwrap()
}

pub(crate) fn start(booted: &Booted<'_>, units: &[&str]) {
    // Until systemd-user-sessions has started, only root can log in.
    let started = booted.exec(&[&["systemctl", "start", "systemd-user-sessions"], units].concat());
    if let Err(error) = started {
        panic!("{error:#}\n{}", journals(booted, units));
    }
}

/// Repeats `selectsession` as alice until `is_right` accepts the answer.
fn wait_for_answer(broker: &Booted<'_>, profile: &str, is_right: impl Fn(&str) -> bool) {
    let password = password("alice");
    let form = format!("task=selectsession&sid={profile}&user=alice&password={password}");
    let right = wait_for(TIMEOUT, || match ask(broker, &form) {
        Ok(answer) => Progress::when(is_right(&answer), || answer.clone()),
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });
    right.unwrap_or_else(|error| panic!("{error}\n{}", journals(broker, &[DAEMON, AUTHSERVICE])));
}

/// Sends a form to the replica of this host.
fn ask(broker: &Booted<'_>, form: &str) -> anyhow::Result<String> {
    broker.exec(&["curl", "-sS", "-d", form, "http://127.0.0.1:443/plain/"])
}

pub(crate) fn unit_property(booted: &Booted<'_>, unit: &str, property: &str) -> String {
    let shown = booted.exec(&["systemctl", "show", "-P", property, unit]);
    shown.unwrap().trim().to_owned()
}

fn journals(booted: &Booted<'_>, units: &[&str]) -> String {
    let journals = units
        .iter()
        .map(|unit| booted.journal(unit).unwrap_or_default());
    journals.collect()
}

const PORT: &str = "[daemon]\nDAEMON_BIND_ADDRESS=127.0.0.1:443\n";
const PORT_DROP_IN: &str = "/etc/systemd/system/x2gobroker-daemon.service.d/port.conf";
const ALLOW_PORT: &str = "[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n";
/// systemd closes a socket unit for good after 200 connections in this interval, unless that is turned off.
const LONG_INTERVAL: &str = "[Socket]\nTriggerLimitIntervalSec=1h\n";
const LIMIT_DROP_IN: &str = "/etc/systemd/system/x2gobroker-task.socket.d/limit.conf";
/// Ends when the tasks have ended, so that the next request does not wait behind them.
const MANY_TASKS: &str = r"
import socket
agents = [socket.socket(socket.AF_UNIX) for _ in range(201)]
for agent in agents:
    agent.connect('/run/x2gobroker-task.sock')
    agent.shutdown(socket.SHUT_WR)
for agent in agents:
    agent.makefile('rb').read()";
const AS_AGENT: [&str; 6] = ["runuser", "-u", SERVICE, "--", "/usr/bin/python3", "-c"];
/// Sends the request of the agent for a new session of alice.
const START_SESSION: &str = r"
import socket
agent = socket.socket(socket.AF_UNIX)
agent.connect('/run/x2gobroker-xpra.sock')
agent.sendall(b'alice\0startxpra\0' + b'1000\0xterm\0')
agent.shutdown(socket.SHUT_WR)
print(agent.makefile('rb').read())";
/// Logged if a profile needs a setuid program and the unit forbids it.
const FORBIDDEN: &str = "NoNewPrivileges";
/// Logged at startup and after each reload.
const READ: &str = "configuration and session profiles read";
