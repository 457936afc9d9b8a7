//! xpra sessions as logins of their users, with systemd, logind and PAM.

use tests::lab::{Booted, HostName, Lab, Plan, SERVICE, System};
use tests::wait::{Progress, wait_until};

use crate::mesh::install_shim;
use crate::site::{AGENT_CONFIG, BROKER};
use crate::units::{install_units, run, start};
use crate::xpra_clients::{SESSION, SETTINGS, up};
use crate::xpra_lab::{SERVER_CONFIG, Screen, Session, start_gateway};

const SERVER: HostName = HostName::server(1);
/// Started through the gateway.
const CAROL: Session<'_> = Session {
    user: "carol",
    display: 0,
    ..SESSION
};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sessions_that_agents_start_are_logins_unless_their_unit_has_limits() {
    let mut site = up();
    site.kill_agent(SERVER);
    let lab = &site.lab;
    install_units(lab, SERVER);
    let path = "/home/carol/.xpra/xpra.conf";
    lab.write(SERVER, "carol", path, SERVER_CONFIG).unwrap();
    let server = lab.boot(SERVER).unwrap();
    let state = "s|^state_directory.*||";
    let config = format!("sed '{state}' {AGENT_CONFIG} >/etc/x2go/x2gobroker-agentd.toml");
    run(
        &server,
        &format!("{config}; chmod -R a+rX /etc/x2go/*.toml; chmod 755 /etc/x2go"),
    );
    start(&server, &["x2gobroker-xpra.socket", "x2gobroker-agentd"]);
    let _gateway = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    let screen = Screen::start(lab);
    // Fails until the replica knows the new agent.
    let start_session = |display: u32| {
        let url = format!("ssl://carol@broker1:14500/{display}");
        let window = CAROL.idle_window();
        wait_until(|| {
            let mut client = screen.xpra("carol", &["start", &url, &window]);
            Progress::retry(
                client
                    .wait_for_log(&["running on Linux"])
                    .map(|_line| client),
            )
        })
    };

    let client = start_session(71);
    screen.wait_for_pixels(CAROL);
    check_login(&server, "carol", "xterm");
    drop(client);
    run(&server, "pkill -u carol -f '^[^ ]*python.*xpra start'");
    wait_for_logout(&server);

    // Without libpam-systemd, there is no login, but a session.
    run(&server, "sed -i /pam_systemd/d /etc/pam.d/common-session");
    let started = task(&server, &["carol", "startxpralogin", "73"]);
    assert_eq!(started, "OK\n");
    run(&server, "systemctl stop 'x2gobroker-xpra-*'");

    let drop_in = "/etc/systemd/system/x2gobroker-xpra@.service.d";
    let limit =
        format!("mkdir {drop_in}; printf '[Service]\\nMemoryMax=4G\\n' >{drop_in}/limit.conf");
    run(&server, &format!("{limit}; systemctl daemon-reload"));
    let _client = start_session(72);
    screen.wait_for_pixels(CAROL);
    let unit = run(&server, "cat /proc/$(pgrep -n -u carol -x xterm)/cgroup");
    assert!(unit.contains("/x2gobroker-xpra@"), "{unit}");
}

/// With a program in place of xpra, so that it also runs on Debian 13.
#[test]
#[ignore = "needs root and X2Go software"]
pub(crate) fn logins_follow_pam_and_report_why_they_fail() {
    let lab = &one_server();
    lab.write(SERVER, "root", "/usr/bin/xpra", XPRA).unwrap();
    let server = lab.boot(SERVER).unwrap();
    start(&server, &[]);
    run(&server, "chmod 755 /usr/bin/xpra");
    run(
        &server,
        "echo 'alice hard nofile 777' >/etc/security/limits.d/alice.conf",
    );
    let task = |operands: &[&str]| task(&server, operands);

    let command = "echo $HOME ${USER} $$ %u \"a b\" \\n ;";
    assert_eq!(task(&["alice", "startxpralogin", "50", command]), "OK\n");
    check_login(&server, "alice", "xpra");
    let policy = "systemctl show --property=OOMPolicy x2gobroker-xpra-$(id -u alice)-50";
    assert_eq!(run(&server, policy), "OOMPolicy=continue\n");
    let process = "/proc/$(pgrep -u alice -x xpra)";
    let arguments = run(&server, &format!("cat {process}/cmdline"));
    assert!(
        arguments.contains(&format!("\0--start={command}\0")),
        "{arguments}"
    );
    run(
        &server,
        &format!("grep 'open files.* 777 ' {process}/limits"),
    );
    assert_eq!(task(&["alice", "terminatesession", "xpra:50:0"]), "OK\n");
    wait_for_logout(&server);

    let failed = task(&["alice", "startxpralogin", "50", "fail"]);
    assert!(
        failed.contains("xpra has ended (journalctl -t x2gobroker-xpra)"),
        "{failed}"
    );
    let hint = [
        "sh",
        "-c",
        "journalctl -t x2gobroker-xpra | grep 'no X server'",
    ];
    wait_until(|| Progress::retry(server.exec(&hint)));

    let refused = task(&["root", "startxpralogin", "50"]);
    assert!(refused.contains("no ordinary user"), "{refused}");
    run(&server, "useradd --non-unique --uid $(id -u bob) twin");
    let refused = task(&["twin", "startxpralogin", "50"]);
    assert!(refused.contains("has the same user ID"), "{refused}");
    run(&server, "touch /etc/nologin");
    let refused = task(&["bob", "startxpralogin", "50"]);
    assert!(refused.contains("PAM has refused"), "{refused}");
    run(&server, "rm /etc/nologin; usermod --expiredate 1 bob");
    let refused = task(&["bob", "startxpralogin", "50"]);
    assert!(refused.contains("PAM has refused"), "{refused}");
    run(&server, "usermod --expiredate '' bob");
    assert_eq!(task(&["bob", "startxpralogin", "50"]), "OK\n");
}

/// Returns a lab with one X2Go server, which has our units and the setuid program.
pub(crate) fn one_server() -> Lab {
    let plan = Plan {
        brokers: 0,
        servers: 1,
        system: System::Debian12,
    };
    let lab = Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    install_units(&lab, SERVER);
    install_shim(&lab, SERVER);
    lab
}

/// Runs the setuid program as the agent does. Returns its answer, or its error.
pub(crate) fn task(server: &Booted<'_>, operands: &[&str]) -> String {
    let program = [
        "runuser",
        "-u",
        SERVICE,
        "--",
        "/usr/lib/x2go/x2gobroker-agent",
    ];
    let ended = server.exec(&[&program[..], operands].concat());
    ended.unwrap_or_else(|error| format!("{error:#}"))
}

/// Asserts that a program of the user runs in a login, with the folder and the slice of the user.
pub(crate) fn check_login(host: &Booted<'_>, user: &str, program: &str) {
    let uid = run(host, &format!("id -u {user}"));
    let uid = uid.trim_end();
    let process = format!("/proc/$(pgrep -n -u {user} -x {program})");
    let environment = run(host, &format!("tr '\\0' '\\n' <{process}/environ"));
    let variable = |name: &str| {
        let mut values = environment
            .lines()
            .filter_map(|line| line.strip_prefix(name));
        values
            .next()
            .unwrap_or_else(|| panic!("no {name}\n{environment}"))
    };
    assert_eq!(variable("XDG_RUNTIME_DIR="), format!("/run/user/{uid}"));
    assert!(variable("PATH=").contains("/usr/local/bin"));
    let group = run(host, &format!("cat {process}/cgroup"));
    let session = group
        .split_once(&format!("/user-{uid}.slice/session-"))
        .and_then(|(_, rest)| rest.split_once(".scope"));
    let (session, _) =
        session.unwrap_or_else(|| panic!("no login in the slice of {user}: {group}"));
    let shown = run(host, &format!("loginctl show-session {session}"));
    for line in ["Service=x2gobroker-xpra", "Class=user", "State=active"] {
        assert!(shown.lines().any(|shown| shown == line), "{shown}");
    }
}

fn wait_for_logout(host: &Booted<'_>) {
    wait_until(|| {
        let scopes = run(
            host,
            "systemctl list-units --plain --no-legend 'session-*' 'x2gobroker-xpra-*'",
        );
        Progress::when(scopes.is_empty(), || scopes.clone())
    });
}

/// Listens where xpra 6 does, and keeps its connections open.
const XPRA: &str = "\
#!/usr/bin/python3
import os, socket, sys
if '--start=fail' in sys.argv:
    sys.exit('no X server')
folder = os.path.join(os.environ['XDG_RUNTIME_DIR'], 'xpra', sys.argv[2][1:])
os.makedirs(folder)
session = socket.socket(socket.AF_UNIX)
session.bind(folder + '/socket')
session.listen()
clients = []
while True:
    clients.append(session.accept())
";
