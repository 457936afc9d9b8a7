//! Debian's x2gobroker-daemon 0.0.4.3 with our agent program, called over SSH.

use tests::lab::debian::{LEGACY_DAEMON, fetch};
use tests::lab::{CLIENT_HOST, HostName, Lab, SERVICE, System};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::legacy::{check_temporary_key, wait_until_key_is_gone};
use crate::mesh::{PROFILES_PATH, install_shim};
use crate::site::{BROKER, ServerSettings, Setup, start_session};

const SERVER: HostName = HostName::server(1);
const PROFILES: &str = terminal_profiles!(
    "\
[farm]
name=Farm
host=s1

[auto]
name=Auto
host=s1
broker-session-autologin=true
"
);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn original_daemon_manages_sessions_and_keys_through_our_agent_program() {
    let packages = fetch(LEGACY_DAEMON).unwrap();
    let setup = Setup {
        servers: 1,
        open: true,
        system: System::Debian12,
        server_settings: ServerSettings::UntunedWithKeyFiles,
        ..Setup::default()
    };
    let lab = setup.hosts();
    install_shim(&lab, SERVER);
    lab.authorise_broker(BROKER, &[SERVER]).unwrap();
    lab.unpack(BROKER, &packages).unwrap();
    let _daemon = start_original_daemon(&lab);
    let caller = lab.caller(CLIENT_HOST).unwrap();
    let call = caller.select(BROKER, "alice", "farm");
    assert_eq!(call.server().unwrap(), "s1");
    assert!(call.answer.unwrap().session_info.is_empty());
    check_temporary_key(&lab, &[SERVER], "ssh-rsa");

    let (desktop, session) = start_session(&lab, BROKER, "alice", "Farm");
    let answer = caller.list(BROKER, "alice").answer.unwrap();
    let status = answer.profile("farm").unwrap().option("status");
    assert_eq!(status, Some("R"));
    // The original requests the suspension, waits 2 s and reports S without a check. Our program
    // returns only after the session is suspended.
    let call = caller.select(BROKER, "alice", "farm");
    println!("a takeover took {:.1?}", call.took);
    let answer = call.answer.unwrap();
    assert_eq!(answer.session_field(2), Some(session.id.as_str()));
    assert_eq!(answer.session_field(5), Some("S"));
    let listed = lab.x2golistsessions(SERVER, "alice").unwrap();
    assert_eq!(listed[0].state, "S");
    drop(desktop);
    let (_desktop, running) = start_session(&lab, BROKER, "alice", "Farm");
    assert_eq!(running.id, session.id, "the session was resumed");
    wait_until_key_is_gone(&lab, &[SERVER]);
}

fn start_original_daemon(lab: &Lab) -> Process {
    let text = "[global]\n\
                default-auth-mech = none\n\
                default-agent-query-mode = SSH\n\
                default-agent-hostkey-policy = RejectPolicy\n\
                [broker_inifile]\n\
                enable = true\n\
                use-load-checker = false\n";
    for (path, text) in [
        ("/etc/x2go/x2gobroker.conf", text),
        (PROFILES_PATH, PROFILES),
    ] {
        lab.write(BROKER, "root", path, text).unwrap();
    }
    let prepare = ["sh", "-ec", PREPARE, "prepare", SERVICE, PROFILES_PATH];
    lab.exec(BROKER, "root", &prepare).unwrap();
    let argv = [
        "x2gobroker-daemon",
        "--drop-privileges",
        "-b",
        "0.0.0.0:8080",
    ];
    let daemon = lab.start(BROKER, "root", "original-daemon", &argv).unwrap();
    let caller = lab.caller(CLIENT_HOST).unwrap();
    wait_until(|| Progress::retry(caller.list(BROKER, "bob").answer.map(drop)));
    daemon
}

/// Creates the folders as the maintainer scripts of the packages do, and makes the files readable.
const PREPARE: &str = r#"
    install -d -o "$1" -g "$1" -m 2755 /var/log/x2gobroker
    install -d -o "$1" -g "$1" -m 770 /run/x2gobroker
    chmod 755 /etc/x2go /etc/x2go/broker
    chmod 644 /etc/x2go/x2gobroker.conf "$2"
"#;
