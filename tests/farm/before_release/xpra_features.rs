//! The features in the table of docs/xpra.md that the other farm tests leave out, with real xpra.

use tests::lab::{CLIENT_HOST, HostName, Lab, SERVICE};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use crate::site::BROKER;
use crate::xpra_clients::{SESSION, SETTINGS, up};
use crate::xpra_lab::{SERVER_CONFIG, Screen, Session, ready, start_gateway};

const SERVER: HostName = SESSION.host;
const LOCKED: Session<'_> = Session {
    display: 51,
    ..SESSION
};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn entries_protocols_and_commands_work_as_with_the_proxy_server() {
    let site = up();
    let lab = &site.lab;
    let mut open = SESSION.start(lab, &["--bind-tcp=0.0.0.0:14501", "--session-name=desk"]);
    let with_password = [
        "--bind-tcp=0.0.0.0:14502",
        "--tcp-auth=password:value=inner",
    ];
    let mut locked = LOCKED.start(lab, &with_password);
    lab.write(SERVER, "root", "/root/users", USERS).unwrap();
    site.script(BROKER, DATABASE);
    let serve = ["python3", "-m", "http.server", "8000", "-d", "/etc"];
    let _web_server = lab.start(SERVER, "root", "web", &serve).unwrap();
    let settings = |users, listen| {
        [
            ("gateway", "login", "users"),
            ("gateway", "users", users),
            ("gateway", "listen", listen),
            ("gateway", "sessions", "tcp://s1:14501/"),
            ("gateway", "web-server", "http://127.0.0.1:8000"),
        ]
    };
    let _with_text = start_gateway(lab, SERVER, "root", &settings("/root/users", "0.0.0.0:443"));
    let of_database = settings("/root/users.sdb", "0.0.0.0:80");
    let _with_database = start_gateway(lab, BROKER, "root", &of_database);
    let screen = Screen::start(lab);
    ready(&mut open);
    ready(&mut locked);

    let run = |command: &str| {
        let mut words = Vec::from_iter(command.split(' '));
        words.push("--ssl-server-verify-mode=none");
        screen.client("client", &words)
    };
    for (command, expected) in COMMANDS {
        let mut client = run(command);
        client.wait_for_log(&[expected]).unwrap();
        client.wait_exit().unwrap();
    }
    let page = ["curl", "-sk", "https://s1/passwd"];
    let page = lab.exec(CLIENT_HOST, "alice", &page).unwrap();
    assert!(page.starts_with("root:"), "{page}");

    let mut attached = run("attach ws://colon:pw@s1:443/");
    screen.wait_for_pixels(SESSION);
    run("detach tcp://colon:pw@s1:443/").wait_exit().unwrap();
    attached.wait_exit().unwrap();
    run("stop tcp://colon:pw@s1:443/").wait_exit().unwrap();
    open.wait_exit().unwrap();
    assert!(Process::is_running(&mut locked));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn started_session_has_its_name_and_ends_with_its_child() {
    let site = up();
    let lab = &site.lab;
    let _gateway = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    let screen = Screen::start(lab);
    let path = "/home/carol/.xpra/xpra.conf";
    lab.write(SERVER, "carol", path, SERVER_CONFIG).unwrap();
    let child = SESSION.idle_window().replace("--start=", "--start-child=");
    let url = "ssl://carol@broker1:14500/";
    let start = [
        "start",
        url,
        &child,
        "--exit-with-children",
        "--session-name=desk",
    ];
    let _client = screen.xpra("carol", &start);
    screen.wait_for_pixels(SESSION);
    let mut named = screen.xpra("carol", &["id", &format!("{url}desk")]);
    named.wait_for_log(&["session-name=desk"]).unwrap();
    site.script(SERVER, "pkill -u carol -x xterm");
    wait_until_no_xpra_runs(lab);
}

fn wait_until_no_xpra_runs(lab: &Lab) {
    let list = ["sh", "-c", "pgrep -a -u carol -x xpra || :"];
    wait_until(|| {
        let left = lab.exec(SERVER, "root", &list).unwrap();
        Progress::when(left.is_empty(), || left)
    });
}

const USERS: &str = "\
colon|pw|nobody|nobody|tcp:s1:14501||
slash|pw|nobody|nobody|tcp/s1:14501||
path|pw|nobody|nobody|/home/alice/.xpra/s1-50||
inner|pw|nobody|nobody|tcp://alice:inner@s1:14502/||
both|pw|nobody|nobody|tcp://s1:14501/,tcp://s1:14502/||
none|pw|nobody|nobody|||
ignored|pw|nobody|nobody|ws://s1:14501/||
";

/// As in docs/xpra.md.
const DATABASE: &str = "
    auth='python3 /usr/lib/python3/dist-packages/xpra/server/auth/sqlite_auth.py /root/users.sdb'
    $auth create
    $auth add twice first nobody nobody tcp://s1:14501/
    $auth add twice second nobody nobody tcp://alice:inner@s1:14502/";

/// With a part of the output.
const COMMANDS: [(&str, &str); 15] = [
    ("id tcp://colon:pw@s1:443/", "display=:50"),
    ("id ws://slash:pw@s1:443/", "display=:50"),
    ("id wss://path:pw@s1:443/", "display=:50"),
    ("id ssl://inner:pw@s1:443/", "display=:51"),
    ("id tcp://none:pw@s1:443/", "display=:50"),
    ("id tcp://ignored:pw@s1:443/", "you have no session"),
    ("attach tcp://both:pw@s1:443/", "you have :50, s1:14502"),
    ("id tcp://both:pw@s1:443/desk", "display=:50"),
    ("id tcp://both:pw@s1:443/s1:50", "display=:50"),
    ("id tcp://both:pw@s1:443/s1:14501", "display=:50"),
    ("id tcp://twice:first@broker1:80/", "display=:50"),
    ("id tcp://twice:second@broker1:80/", "display=:51"),
    ("version tcp://s1:443/", env!("CARGO_PKG_VERSION")),
    ("control tcp://colon:pw@s1:443/ name renamed", "renamed"),
    ("id tcp://both:pw@s1:443/renamed", "display=:50"),
];
