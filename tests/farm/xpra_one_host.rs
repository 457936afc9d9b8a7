//! A single host with xpra sessions: the shipped units of the gateway and the authservice, and no farm.

use tests::lab::{HostName, Lab, Plan, System, WebCa, password};

use crate::site::BROKER;
use crate::units::{install_units, run, start};
use crate::xpra_lab::{SERVER_CONFIG, Screen, Session, ready};
use crate::xpra_logins::check_login;

const ALICE: Session<'_> = Session {
    host: HostName::broker(1),
    user: "alice",
    display: 50,
    colour: "2040a0",
    place: "+20+20",
};
const BOB: Session<'_> = Session {
    user: "bob",
    display: 60,
    colour: "a02020",
    ..ALICE
};
/// Started through the gateway.
const CAROL: Session<'_> = Session {
    user: "carol",
    display: 0,
    colour: "208020",
    place: "+20+400",
    ..ALICE
};

#[test]
#[ignore = "needs root and X2Go software"]
fn users_reach_and_start_only_their_own_xpra_sessions_on_a_host_without_a_farm() {
    let plan = Plan {
        brokers: 1,
        servers: 0,
        system: System::Debian12,
    };
    let lab = &Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    configure(lab);
    let mut sessions = [ALICE, BOB].map(|session| session.start(lab, &[]));
    let host = lab.boot(BROKER).unwrap();
    start(&host, &["x2gobroker-authservice.service", GATEWAY]);
    let screen = Screen::start(lab);
    sessions.iter_mut().for_each(ready);

    let xpra = |user: &str, command: &str, session: &str, more: &[&str]| {
        let url = format!("ssl://{user}@broker1:14500/{session}");
        screen.xpra(user, &[&[command, &url], more].concat())
    };
    let _client = xpra("alice", "attach", "", &[]);
    screen.wait_for_pixels(ALICE);
    screen.type_in(ALICE);
    let mut of_another = xpra("bob", "info", "50", &[]);
    assert!(!of_another.wait_exit().unwrap().success());
    let journal = host.journal(GATEWAY).unwrap();
    assert!(
        journal.contains("there is no session :50, you have :60"),
        "{journal}"
    );

    let window = CAROL.idle_window();
    let mut denied = xpra("bob", "start", "", &[&window]);
    let _carol = xpra("carol", "start", "", &[&window]);
    denied
        .wait_for_log(&["you may not start sessions"])
        .unwrap();
    screen.wait_for_pixels(CAROL);
    // The session continues without the services that have started it.
    run(
        &host,
        "systemctl stop x2gobroker-authservice x2gobroker-gateway",
    );
    check_login(&host, "carol", "xterm");
    for user in ["alice", "bob", "carol"] {
        assert!(!journal.contains(&password(user)), "{journal}");
    }
}

/// Does what an admin has to do, and what the package does.
fn configure(lab: &Lab) {
    install_units(lab, BROKER);
    let pam = include_str!("../../deploy/pam.d/x2gobroker");
    let issued = WebCa::new("web").unwrap().issue("broker1").unwrap();
    for (path, text) in [
        ("/etc/pam.d/x2gobroker", pam),
        ("/etc/x2go/gateway.crt", &issued.certificate),
        ("/etc/x2go/gateway.key", &issued.key),
        ("/etc/x2go/x2gobroker.conf", SETTINGS),
    ] {
        lab.write(BROKER, "root", path, text).unwrap();
        lab.exec(BROKER, "root", &["chmod", "644", path]).unwrap();
    }
    let install = ["sh", "-ec", INSTALL, "install", Lab::PROGRAMS];
    lab.exec(BROKER, "root", &install).unwrap();
    let path = "/home/carol/.xpra/xpra.conf";
    lab.write(BROKER, "carol", path, SERVER_CONFIG).unwrap();
}

const GATEWAY: &str = "x2gobroker-gateway.service";
const SETTINGS: &str = "\
[gateway]
login = broker
certificate = /etc/x2go/gateway.crt
key = /etc/x2go/gateway.key
starters = carol
";
const INSTALL: &str = "\
install -D $1/x2gobroker-agent /usr/lib/x2gobroker/x2gobroker-agent
chmod 755 /etc/x2go
useradd --system --user-group x2gobroker-gateway";
