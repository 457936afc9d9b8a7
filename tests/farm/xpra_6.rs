//! Clients and sessions of xpra 6, which Debian does not have.

use tests::lab::{CLIENT_HOST, HostName, Lab, SERVICE};
use tests::wait::{Progress, now, wait_until};

use crate::site::BROKER;
use crate::units::start;
use crate::xpra_clients::{SESSION, SETTINGS, up};
use crate::xpra_lab::{
    SERVER_CONFIG, Screen, Session, UPLOAD_KEY, ask_gateway, ready, start_gateway,
};
use crate::xpra_logins::{check_login, one_server, task};

/// Started through the gateway.
const STARTED: Session<'_> = Session {
    user: "carol",
    display: 0,
    colour: "208020",
    place: "+20+400",
    ..SESSION
};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn clients_of_xpra_6_start_and_use_sessions_and_connect_again_after_a_drain() {
    let site = up();
    let lab = &site.lab;
    for host in [CLIENT_HOST, SESSION.host] {
        install(lab, host);
    }
    // xpra 6 has sockets there only if the folder exists.
    lab.make_folder(SESSION.host, "alice", "/home/alice/.xpra")
        .unwrap();
    let path = "/home/carol/.config/xpra/xpra.conf";
    lab.write(SESSION.host, "carol", path, SERVER_CONFIG)
        .unwrap();
    let mut session = SESSION.start(lab, &[]);
    let mut drained = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    let screen = Screen::start(lab);
    ready(&mut session);
    let xpra = |user: &str, command: &[&str]| {
        let url = format!("ssl://{user}@broker1:14500/");
        // Otherwise, it does not accept unknown certificates either.
        let operands = [command, &[url.as_str(), "--ssl-check-hostname=no"]].concat();
        screen.xpra(user, &operands)
    };
    let mut client = xpra("alice", &["attach", "--encodings=rgb", UPLOAD_KEY]);
    screen.wait_for_pixels(SESSION);
    screen.type_in(SESSION);
    screen.upload(SESSION);
    let window = STARTED.idle_window();
    let _starting = xpra("carol", &["start", "--encodings=rgb", &window]);
    screen.wait_for_pixels(STARTED);

    let mut info = xpra("alice", &["info"]);
    info.wait_for_log(&["gateway.session=s1:50"]).unwrap();

    ask_gateway(lab, BROKER, SERVICE, &["--drain"]);
    let begun = now();
    assert!(drained.wait_exit().unwrap().success());
    let mut next = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    client.wait_for_log(&["reconnecting"]).unwrap();
    next.wait_for_log(&["client connected", "alice"]).unwrap();
    screen.wait_for_pixels(SESSION);
    println!("its window was back after {:.1?}", begun.elapsed());
}

#[test]
#[ignore = "needs root and X2Go software"]
fn sessions_of_xpra_6_start_as_logins() {
    let lab = &one_server();
    install(lab, SESSION.host);
    let path = "/home/carol/.config/xpra/xpra.conf";
    lab.write(SESSION.host, "carol", path, SERVER_CONFIG)
        .unwrap();
    let server = lab.boot(SESSION.host).unwrap();
    start(&server, &[]);
    let started = task(&server, &["carol", "startxpralogin", "71", "xterm"]);
    assert_eq!(started, "OK\n");
    wait_until(|| Progress::retry(server.exec(&["pgrep", "-x", "xterm"])));
    check_login(&server, "carol", "xterm");
    assert_eq!(task(&server, &["carol", "listxpra"]), "OK\n71\n");
}

/// Lets xpra 6 run instead of xpra 3, and without its settings.
fn install(lab: &Lab, host: HostName) {
    let script = format!(
        "#!/bin/sh\nexec env XPRA_SYSTEM_CONF_DIRS=/none {}/xpra-6/bin/xpra \"$@\"\n",
        Lab::TOOLS
    );
    let path = "/usr/bin/xpra";
    lab.exec(host, "root", &["rm", path]).unwrap();
    lab.write(host, "root", path, &script).unwrap();
    lab.exec(host, "root", &["chmod", "755", path]).unwrap();
}
