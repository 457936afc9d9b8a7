//! Servers on which sessions can't start: one without the accounts of some users, and one whose desktop crashes.
//!
//! Users log in as X2Go Client does: the broker names a server, and SSH starts the session there.

use std::collections::BTreeMap;
use std::time::Duration;

use tests::lab::{CLIENT_HOST, HostName, farm_user};
use tests::wait::{Progress, now, wait_until};

use crate::autologin::{select, take_keys_only};
use crate::mesh::operate_farm;
use crate::site::{BROKER, LabSite, Setup};

const WITHOUT_ACCOUNTS: HostName = HostName::server(2);
const WITHOUT_DESKTOP: HostName = HostName::server(3);

const PROFILES: &str = "\
[farm]
name=Farm
host=EACH_SERVER
user=BROKER_USER
command=MATE
broker-session-autologin=true
";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn broken_servers_get_users_only_until_they_fail_and_again_after_the_repair() {
    let mut site = LabSite::up(Setup {
        servers: 3,
        open: true,
        settings: &[("global", "autologin-key-life", "600")],
        profiles: PROFILES,
        ..Setup::default()
    });
    site.wait_until_placing(BROKER);
    for server in site.lab.servers() {
        take_keys_only(&site.lab, server);
        site.script(server, INSTALL_DESKTOP);
    }
    // No step of the login can see this.
    site.script(
        WITHOUT_DESKTOP,
        "sed -i 's/exec sleep/exit/' /usr/bin/mate-session",
    );
    // The users from 1 to 9.
    site.script(
        WITHOUT_ACCOUNTS,
        "sed -i '/^user00[1-9]:/d' /etc/passwd /etc/shadow",
    );
    let make_key = [
        "sh",
        "-c",
        "ssh-keygen -q -t ed25519 -N '' -f own && cat own.pub",
    ];
    let key = site.lab.exec(CLIENT_HOST, "desk", &make_key).unwrap();

    let mut servers = BTreeMap::<String, u32>::new();
    let mut failed = Vec::new();
    for number in 1..=N_LOGINS {
        let user = farm_user(number);
        let (server, has_session) = log_in(&site, &user, &key);
        println!("{user} on {server}: {has_session}");
        *servers.entry(server.clone()).or_default() += 1;
        if !has_session {
            failed.push((number, user, server));
        }
    }
    println!("{servers:?}, failed: {failed:?}");
    assert!(failed.len() <= 2, "{failed:?}");
    let last = failed
        .last()
        .expect("the server without a desktop was used");
    assert!(last.0 <= N_LOGINS / 2, "failures must end: {failed:?}");
    let explained = operate_farm(&site.lab, &["explain", &last.1]);
    assert!(explained.contains("the session ended after"), "{explained}");
    let status = operate_farm(&site.lab, &["status"]);
    assert!(status.contains("got no session here"), "{status}");

    // The next try of the user goes elsewhere.
    let (server, has_session) = log_in(&site, &last.1, &key);
    assert!(has_session && server != last.2, "{server}");

    site.script(WITHOUT_DESKTOP, INSTALL_DESKTOP);
    let repaired = now();
    let mut number = N_LOGINS;
    wait_until(|| {
        number += 1;
        let (server, has_session) = log_in(&site, &farm_user(number), &key);
        let is_used = server == WITHOUT_DESKTOP.to_string() && has_session;
        Progress::when(is_used, || format!("{server}: {has_session}"))
    });
    println!("used again after {:.1?}", repaired.elapsed());
    assert!(repaired.elapsed() < Duration::from_secs(60));
}

/// Logs a user in. Returns the server, and whether the user has a session there that lasts.
fn log_in(site: &LabSite, user: &str, key: &str) -> (String, bool) {
    let answer = select(site, user, Some(key.trim()));
    let json: serde_json::Value = serde_json::from_str(&answer).unwrap();
    let name = json["selected_session"]["server"].as_str().unwrap();
    let server = site
        .lab
        .servers()
        .into_iter()
        .find(|server| server.to_string() == name);
    let Some(server) = server else {
        return (name.to_owned(), false);
    };
    let account = format!("{user}@{name}");
    let ssh = [
        "ssh",
        "-i",
        "own",
        "-o",
        "StrictHostKeyChecking=no",
        "-o",
        "UserKnownHostsFile=/dev/null",
        "-o",
        "BatchMode=yes",
        "-o",
        "LogLevel=ERROR",
        &account,
        START,
    ];
    let Ok(started) = site.lab.exec(CLIENT_HOST, "desk", &ssh) else {
        return (name.to_owned(), false);
    };
    assert!(started.contains(user), "{started}");
    let has_desktop = !site
        .script(server, "grep sleep /usr/bin/mate-session || :")
        .is_empty();
    // Without a client, the desktop would start only after a minute. With one, its crash ends the session at once.
    if !has_desktop {
        let id = started.trim();
        wait_until(|| {
            let sessions = operate_farm(&site.lab, &["--json", "sessions"]);
            Progress::when(sessions.contains(id), || sessions)
        });
        site.lab
            .exec(server, user, &["x2goterminate-session", id])
            .unwrap();
    }
    wait_until(|| {
        let listed = site.lab.sessions(server, user).unwrap();
        let runs = listed.iter().any(|session| session.state == "R");
        Progress::when(runs == has_desktop, || format!("{listed:?}"))
    });
    (name.to_owned(), has_desktop)
}

/// The commands of X2Go Client for a new session. The first one prints the display, the cookie, the process, the
/// ID of the session and its ports.
const START: &str = "\
    set -- $(x2gostartagent 800x600 lan 16m-jpeg-9 unix-kde-depth_24 us pc105/us 0 D MATE) && \
    echo $4 && \
    (setsid x2goruncommand $1 $3 $4 $5 MATE nosnd D >/dev/null 2>&1 </dev/null &)";

/// A desktop that only runs.
const INSTALL_DESKTOP: &str = "\
    printf '#!/bin/sh\\nexec sleep 3600\\n' >/run/mate-session && \
    install -m 755 /run/mate-session /usr/bin/mate-session";

const N_LOGINS: u32 = 30;
