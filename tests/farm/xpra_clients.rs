//! xpra clients and browsers that log in with the password of the broker, and lose the host of their
//! session, or their gateway.

use std::time::Duration;

use tests::config::Setting;
use tests::lab::{CLIENT_HOST, HostName, SERVICE, System, password};
use tests::wait::now;

use crate::site::{BROKER, LabSite, Setup};
use crate::xpra_lab::{Screen, Session, UPLOAD_KEY, ask_gateway, ready, start_gateway};

pub(crate) const SESSION: Session<'_> = Session {
    host: HostName::server(1),
    user: "alice",
    display: 50,
    colour: "2040a0",
    place: "+20+20",
};

pub(crate) fn up() -> LabSite {
    LabSite::up(Setup {
        servers: 1,
        system: System::Debian12,
        ..Setup::default()
    })
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn browsers_and_clients_use_a_session_until_its_host_is_lost() {
    let site = up();
    let lab = &site.lab;
    let mut session = SESSION.start(lab, &[]);
    let mut gateway = start_gateway(lab, BROKER, SERVICE, SETTINGS);
    let late = ["bash", "-c", LATE_REQUEST];
    let mut late = lab.start(CLIENT_HOST, "alice", "late", &late).unwrap();
    let screen = Screen::start(lab);
    ready(&mut session);

    let attach = |protocol: &str| {
        let password = password("alice");
        let url = format!("{protocol}://alice:{password}@broker1:14500/50");
        screen.client(
            protocol,
            &["attach", &url, "--ssl-server-verify-mode=none", UPLOAD_KEY],
        )
    };
    let mut refused = attach("tcp");
    let browser = screen.browse("alice");
    screen.wait_for_pixels(SESSION);
    screen.type_in(SESSION);
    drop(browser);
    refused.wait_for_log(&["use ssl://"]).unwrap();
    assert_eq!(refused.wait_exit().unwrap().code(), Some(18));
    late.wait_for_log(&["</html>"]).unwrap();

    let mut client = attach("ssl");
    screen.wait_for_pixels(SESSION);
    // A drained gateway stops when its last client has left. Clients of xpra 3 would not connect again.
    ask_gateway(lab, BROKER, SERVICE, &["--drain"]);
    // Also moves the mouse there, so that the client gets the key for uploads.
    screen.type_in(SESSION);
    lab.cut_off(SESSION.host).unwrap();
    std::thread::sleep(PACKET_LOSS);
    lab.restore(SESSION.host).unwrap();
    screen.upload(SESSION);
    lab.cut_off(SESSION.host).unwrap();
    let lost = now();
    let reason = ["its host can't be reached"];
    client.wait_for_log(&reason).unwrap();
    println!("client told {:.1?} after the loss", lost.elapsed());
    assert!(gateway.wait_exit().unwrap().success());
}

/// A gap that clients must survive.
const PACKET_LOSS: Duration = Duration::from_secs(6);
pub(crate) const SETTINGS: &[Setting<'_>] = &[
    ("gateway", "login", "broker"),
    ("gateway", "brokers", "broker1"),
    ("gateway", "web-directory", "/usr/share/xpra/www"),
];
/// Browsers open connections before they need them. xpra's own proxy server treats a client that is
/// silent for a second as an xpra client.
const LATE_REQUEST: &str = r"
exec 3<>/dev/tcp/broker1/14500
sleep 3
printf 'GET / HTTP/1.1\r\nHost: broker1\r\nConnection: close\r\n\r\n' >&3
cat <&3";
