//! The page for users, for programs that have not logged in.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use crate::small_farm::{Plan, SmallFarm};

#[test]
fn user_page_is_off_by_default() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        ..Plan::ONE_SERVER
    });
    for path in ["/sessions", "/sessions/", "/sessions/style.css"] {
        assert_eq!(farm.client().get(path).unwrap().status, 404, "{path}");
    }
}

#[test]
fn user_page_needs_a_login_from_the_page_itself() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        broker: |config, _| {
            config
                .set("http", "user-page", "yes")
                .set("http", "base-path", "/desk")
        },
        ..Plan::ONE_SERVER
    });
    let mut client = farm.client();
    let without_slash = client.get("/desk/sessions").unwrap();
    assert_eq!(without_slash.header("location"), Some("sessions/"));
    let page = client.get("/desk/sessions/").unwrap();
    assert!(page.text().contains("Password"), "{}", page.text());
    let policy = page.header("content-security-policy");
    assert!(policy.is_some_and(|policy| policy.contains("frame-ancestors 'none'")));
    assert_eq!(client.get("/desk/sessions/style.css").unwrap().status, 200);
    // Without the headers of a browser, these could come from any web site.
    for path in ["login", "logout", "order"] {
        let path = format!("/desk/sessions/{path}");
        let answer = client.post_form(&path, &[("user", "root")]).unwrap();
        assert_eq!(answer.status, 403, "{path}");
    }
}

#[test]
fn desktops_are_off_unless_they_are_turned_on() {
    let farm = SmallFarm::up(Plan {
        servers: &[],
        broker: |config, _| config.set("http", "user-page", "yes"),
        ..Plan::ONE_SERVER
    });
    assert_eq!(status(&farm, "/", &["Accept: text/html"]), "200");
    assert_eq!(
        status(&farm, SOCKET, &[&WEBSOCKET[..], &[OWN]].concat()),
        "404"
    );
    assert_eq!(status(&farm, "/sessions/novnc/core/rfb.js", &[]), "404");
}

#[test]
fn only_the_own_page_opens_the_socket_of_a_desktop() {
    let farm = SmallFarm::up(WITH_DESKTOPS);
    for (origin, expected) in [
        (OWN, "101"),
        ("Origin: http://broker.other.example", "403"),
        ("Origin: null", "403"),
        ("Referer: http://broker/", "403"),
    ] {
        let headers = [&WEBSOCKET[..], &[origin]].concat();
        assert_eq!(status(&farm, SOCKET, &headers), expected, "{origin}");
    }
    let with_option = SOCKET.replace("keyboard=us", "keyboard=-display");
    assert_eq!(
        status(&farm, &with_option, &[&WEBSOCKET[..], &[OWN]].concat()),
        "400"
    );
    assert_eq!(status(&farm, SOCKET, &[OWN]), "400");
}

#[test]
fn browsers_are_led_to_the_page_and_get_only_the_modules_of_novnc() {
    let farm = SmallFarm::up(WITH_DESKTOPS);
    assert_eq!(status(&farm, "/", &["Accept: text/html,*/*"]), "303");
    assert_eq!(status(&farm, "/", &["Accept: */*"]), "200");
    for (path, expected) in [
        ("core/rfb.js", "200"),
        ("core/missing.js", "404"),
        ("core/page.html", "404"),
        ("app.js", "404"),
        ("core/../app.js", "404"),
        ("core/%2e%2e/app.js", "404"),
    ] {
        for folder in ["/sessions", "/sessions/scripts/0"] {
            let path = format!("{folder}/novnc/{path}");
            assert_eq!(status(&farm, &path, &[]), expected, "{path}");
        }
    }
}

/// Returns the status of the answer to a GET request.
fn status(farm: &SmallFarm, path: &str, headers: &[&str]) -> String {
    let mut stream = TcpStream::connect(farm.http).unwrap();
    let start = format!("GET {path} HTTP/1.1");
    let head = [&[start.as_str(), "Host: broker"], headers].concat();
    write!(stream, "{}\r\n\r\n", head.join("\r\n")).unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start).replace("HTTP/1.1 ", "")
}

const WITH_DESKTOPS: Plan = Plan {
    servers: &[],
    broker: |config, site| {
        let novnc = site.path("novnc");
        fs::create_dir_all(novnc.join("core")).unwrap();
        for file in ["core/rfb.js", "core/page.html", "app.js"] {
            fs::write(novnc.join(file), "").unwrap();
        }
        config.set("http", "browser-desktops", "yes").set(
            "http",
            "novnc-directory",
            novnc.display(),
        )
    },
    ..Plan::ONE_SERVER
};

pub(crate) const SOCKET: &str = "/sessions/socket?profile=farm&width=800&height=600&keyboard=us";
pub(crate) const WEBSOCKET: [&str; 4] = [
    "Connection: upgrade",
    "Upgrade: websocket",
    "Sec-WebSocket-Version: 13",
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
];
const OWN: &str = "Origin: http://broker";
