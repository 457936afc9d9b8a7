//! Clients and browsers with the users file of xpra's own proxy server, which the gateway replaces.
//!
//! The commands are those of xpra's documentation.

use tests::binaries;
use tests::lab::{CLIENT_HOST, HostName, Lab, Plan, System, WebCa, password};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::mesh::program;
use crate::xpra_lab::{Screen, Session, ask_gateway, ready, start_gateway};

const BROKER: HostName = HostName::broker(1);
const BLUE: Session<'_> = Session {
    host: HostName::server(1),
    user: "alice",
    display: 51,
    colour: "2040a0",
    place: "+20+20",
};
const RED: Session<'_> = Session {
    display: 52,
    colour: "a02020",
    place: "+20+400",
    ..BLUE
};

/// Adds a user to the database with xpra's own program.
fn add_user(lab: &Lab, name: &str, sessions: &str, options: &str) {
    let program = "/usr/lib/python3/dist-packages/xpra/server/auth/sqlite_auth.py";
    let run = |operands: &[&str]| {
        let argv = [&["/usr/bin/python3", program, USERS], operands].concat();
        lab.exec(BROKER, "root", &argv).unwrap();
    };
    if name == "foo" {
        run(&["create"]);
    }
    let password = password(name);
    run(&[
        "add", name, &password, "nobody", "nobody", sessions, "", options,
    ]);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn clients_and_browsers_use_the_users_file_of_xpra() {
    let plan = Plan {
        brokers: 1,
        servers: 1,
        system: System::Debian12,
    };
    let lab = &Lab::up(plan, &binaries::folder().unwrap()).unwrap();
    let authority = WebCa::new("sessions").unwrap();
    let issued = authority.issue("s1").unwrap();
    let both = issued.certificate + &issued.key;
    lab.write(BLUE.host, "alice", "/home/alice/ssl.pem", &both)
        .unwrap();
    lab.write(
        BROKER,
        "root",
        "/root/sessions.crt",
        &authority.certificate().unwrap(),
    )
    .unwrap();
    let with_tls = ["--bind-ssl=0.0.0.0:14503", "--ssl-cert=/home/alice/ssl.pem"];
    let mut blue = BLUE.start(
        lab,
        &[&with_tls[..], &["--bind-tcp=0.0.0.0:14501"]].concat(),
    );
    let mut red = RED.start(lab, &["--bind-tcp=0.0.0.0:14502"]);
    let screen = Screen::start(lab);
    add_user(lab, "foo", "ssl://s1:14503/", "");
    add_user(lab, "moo", "tcp://s1:14502/", "compression=0");
    let settings = [
        ("gateway", "login", "users"),
        ("gateway", "users", USERS),
        ("gateway", "session-ca-file", "/root/sessions.crt"),
        ("gateway", "web-directory", "/usr/share/xpra/www"),
    ];
    let mut gateway = start_gateway(lab, BROKER, "root", &settings);
    // For all sessions of a user on this host, without a password. One user has only a display of alice.
    let line = "local|unused|alice|alice|:52||\n";
    lab.write(BLUE.host, "root", "/root/users", line).unwrap();
    let client = Lab::address(CLIENT_HOST).to_string();
    let open = [
        ("gateway", "login", "allow"),
        ("gateway", "allow-from", &client),
        ("gateway", "sessions", "/home/alice/.xpra"),
        ("gateway", "users", "/root/users"),
    ];
    let _open = start_gateway(lab, BLUE.host, "root", &open);
    ready(&mut blue);
    ready(&mut red);

    // An encrypted client does not prevent others.
    let mut foo = screen.xpra("foo", &["attach", "ssl://foo@broker1:14500/"]);
    let mut moo = screen.xpra("moo", &["attach", "tcp://moo@broker1:14500/"]);
    screen.wait_for_pixels(BLUE);
    screen.wait_for_pixels(RED);
    screen.type_in(BLUE);

    // Added while the gateway runs.
    add_user(lab, "both", "tcp://s1:14501/,tcp://s1:14502/", "");
    let start = |user: &str, command: &[&str], path: &str| {
        let url = format!("tcp://{user}@broker1:14500/{path}");
        screen.xpra(user, &[command, &[url.as_str()]].concat())
    };
    let picture = "/home/alice/picture.png";
    let mut info = start("moo", &["info"], "");
    let rows = [
        (
            start("both", &["attach"], ""),
            18,
            "please specify a session, you have :51, :52",
        ),
        (start("foo", &["screenshot", picture], ""), 0, "saved to"),
        (
            screen.xpra("local", &["id", "tcp://local@s1:14500/"]),
            0,
            "display=:52",
        ),
        (
            start("nobody", &["attach"], ""),
            18,
            "authentication failed",
        ),
    ];
    for (mut client, code, text) in rows {
        let status = client.wait_exit().unwrap();
        assert_eq!(status.code(), Some(code));
        assert!(!client.log_lines(&[text]).is_empty(), "{text}");
    }
    assert_eq!(info.wait_exit().unwrap().code(), Some(0));
    for line in [
        "client.connection.compressor=none",
        concat!("gateway.version=", env!("CARGO_PKG_VERSION")),
        "gateway.hostname=broker1",
        "gateway.session=tcp://s1:14502",
        "gateway.connections=",
    ] {
        assert!(!info.log_lines(&[line]).is_empty(), "{line}");
    }
    // The second client of a session replaces the first. xpra does not always tell that one why.
    let mut both = start("both", &["attach"], "52");
    moo.wait_exit().unwrap();
    screen.wait_for_pixels(RED);
    let anybody = |path: &str| {
        let url = format!("tcp://anybody@s1:14500/{path}");
        screen.xpra("anybody", &["attach", &url])
    };
    let (mut several, mut second) = (anybody(""), anybody("52"));
    both.wait_exit().unwrap();
    assert_eq!(red.log_lines(&["new client"]).len(), 2);
    screen.wait_for_pixels(RED);
    let choose = ["please specify a session, you have :51, :52"];
    several.wait_for_log(&choose).unwrap();

    // Nothing of a killed client or session stays, and clients are told.
    foo.kill().unwrap();
    red.kill().unwrap();
    second.wait_for_log(&["the session has ended"]).unwrap();
    // The only one that is left needs no choice.
    let only = anybody("");
    screen.wait_for_pixels(BLUE);
    drop(only);
    wait_until(|| {
        let list = ask_gateway(lab, BROKER, "root", &["--list"]);
        Progress::when(list.lines().count() == 1, || list.clone())
    });

    // The HTML5 client sends name and password in Latin-1.
    add_user(lab, "jörg", "tcp://s1:14501/", "");
    let _browser = screen.browse("jörg");
    screen.wait_for_pixels(BLUE);
    missing_library_of_the_web_client_is_reported(lab);
    gateway.terminate().unwrap();
    assert!(gateway.wait_exit().unwrap().success());
    assert!(Process::is_running(&mut blue));
}

/// Debian's package of xpra does not depend on this library.
fn missing_library_of_the_web_client_is_reported(lab: &Lab) {
    let run = |script: &str| lab.exec(BROKER, "root", &["sh", "-ec", script]).unwrap();
    let check = format!(
        "{} check-config --config-file /etc/x2go/broker/gateway.conf 2>&1 || :",
        program("x2gobroker")
    );
    let found = run(&check);
    assert!(!found.contains("jquery"), "{found}");
    run("dpkg --remove --force-depends libjs-jquery");
    let found = run(&check);
    assert!(found.contains("install libjs-jquery\n"), "{found}");
}

const USERS: &str = "/root/xpra-auth.sdb";
