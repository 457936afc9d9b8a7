//! Server lists for Arctica Greeter through `/uccs/`.
//!
//! remote-logon-config-agent requests the lists as it does for the greeter; curl sends the
//! requests of remote-logon-service.

use serde_json::Value;
use tests::config::Setting;
use tests::lab::{CLIENT_HOST, password};
use tests::wait::now;

use crate::site::{LabSite, Setup};

#[test]
#[ignore = "needs root and X2Go software"]
fn greeter_gets_the_servers_of_the_user() {
    let setup = Setup {
        settings: UCCS,
        profiles: RECORDED_PROFILES,
        ..Setup::default()
    };
    let site = LabSite::up(setup);
    // remote-logon-service shows the login form if HEAD of its URL returns 200.
    for path in ["/uccs/inifile/", "/uccs/inifile"] {
        let head = curl(&site, &["--head", &format!("http://broker1:8080{path}")]);
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
    }
    let unasked = curl(&site, &["http://broker1:8080/uccs/inifile/api/5/"]);
    assert!(unasked.starts_with("HTTP/1.1 401 Unauthorized\r\n"));
    let challenge = "\r\nWww-Authenticate: Basic realm=\"Authentication required\"\r\n";
    assert!(
        unasked.to_lowercase().contains(&challenge.to_lowercase()),
        "{unasked}"
    );

    // Manuals write the URL with a trailing slash; it also works without.
    for root in ["/uccs/inifile/", "/uccs/inifile"] {
        for (api, recorded) in [("4", RECORDED_API_4), ("5", RECORDED_API_5)] {
            let begun = now();
            let answer = greeter(&site, root, api, &password("alice")).unwrap();
            println!("{root} API {api} answered after {:.1?}", begun.elapsed());
            // The original drops the connection of authenticated users, so the expected answer is
            // the recorded anonymous one with the user name replaced.
            check(&answer, recorded, "alice");
        }
    }
    // remote-logon-config-agent(1): exit status 2 means a wrong user or password.
    let refused = greeter(&site, "/uccs/inifile/", "5", "wrong").unwrap_err();
    let refused = format!("{refused:#}");
    assert!(refused.contains("exit status: 2"), "{refused}");
    assert!(
        refused.contains("Invalid username or password"),
        "{refused}"
    );

    site.reconfigure(Setup {
        settings: &[UCCS, &[("global", "require-password", "false")]].concat(),
        ..setup
    });
    for (api, recorded) in [("4", RECORDED_API_4), ("5", RECORDED_API_5)] {
        let url = format!("http://broker1:8080/uccs/inifile/api/{api}/");
        let answer = curl(&site, &[&url]);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 OK"), "{head}");
        check(&serde_json::from_str(body).unwrap(), recorded, "anonymous");
    }
}

/// Runs remote-logon-config-agent for alice and returns the server list that it prints.
fn greeter(site: &LabSite, root: &str, api: &str, password: &str) -> anyhow::Result<Value> {
    // As remote-logon-service starts it: the URL in the environment, the password on stdin.
    let script = "echo \"$1\" | SERVER_ROOT=\"http://broker1:8080$2\" API_VERSION=\"$3\" \
                  remote-logon-config-agent alice";
    let argv = ["sh", "-c", script, "sh", password, root, api];
    let text = site.lab.exec(CLIENT_HOST, "desk", &argv)?;
    Ok(serde_json::from_str(&text)?)
}

/// Returns the answer to a request, head and body.
fn curl(site: &LabSite, arguments: &[&str]) -> String {
    let argv = [&["curl", "-sS", "--include", "--max-time", "20"], arguments].concat();
    site.lab.exec(CLIENT_HOST, "desk", &argv).unwrap()
}

/// Asserts that an answer is the recorded one, except for the user name.
fn check(answer: &Value, recorded: &str, user: &str) {
    let (_, body) = recorded.split_once("\r\n\r\n").unwrap();
    let mut recorded: Value = serde_json::from_str(body).unwrap();
    for server in recorded["RemoteDesktopServers"].as_array_mut().unwrap() {
        server["Username"] = user.into();
    }
    let mut answer = answer.clone();
    for both in [&mut answer, &mut recorded] {
        let servers = both["RemoteDesktopServers"].as_array_mut().unwrap();
        for server in servers {
            let url = server["URL"].as_str().unwrap();
            // The broker may choose any host of this profile. Its URL has a path, because Single is on s1, too.
            let expected = match server["Name"].as_str().unwrap() {
                "Farm" => ["http://s1:22/", "http://s2:22/", "http://s3:22/"].as_slice(),
                "Single" => &["http://s1:22/"],
                _ => continue,
            };
            let (address, path) = url.split_at(url.rfind('/').unwrap() + 1);
            assert!(expected.contains(&address), "{url}");
            assert!(["", "farm", "single"].contains(&path), "{url}");
            server["URL"] = "any".into();
        }
    }
    assert_eq!(answer, recorded, "{answer:#}");
    // remote-logon-service refuses a list that lacks its default server.
    let servers = answer["RemoteDesktopServers"].as_array().unwrap();
    let default = &answer["DefaultServer"];
    assert!(servers.iter().any(|server| &server["Name"] == default));
}

const UCCS: &[Setting<'_>] = &[
    ("global", "enable-uccs-output", "true"),
    (
        "global",
        "my-uccs-url-base",
        "https://broker.lab.test:8080/",
    ),
];
const RECORDED_PROFILES: &str = include_str!("../golden/uccs-api5/sessionprofiles.conf");
const RECORDED_API_4: &str = include_str!("../golden/uccs-api4/response.http");
const RECORDED_API_5: &str = include_str!("../golden/uccs-api5/response.http");
