//! Search for leaked secrets in the logs of daemon and agent, and in the audit log.
//!
//! All crates log at `debug`, our own and some others at `trace`. The traces of h2 and tonic are
//! off, because they dump whole frames.

use std::fs;

use tests::config::BrokerConfig;
use tests::session_db::SessionDatabase;

use crate::audit::{LOGS, check_records};
use crate::raw::{exchange, post};
use crate::small_farm::{Plan, SmallFarm};

const LOG_LEVEL: &str = "debug,broker=trace,gateway=trace,runtime=trace,agent=trace,gossip=trace,pki=trace,proto=trace,\
                         hyper=trace,hyper_util=trace,axum=trace,tower=trace,chitchat=trace";
pub(crate) const COOKIE: &str = "5ec4e7c00c1e5ec4e7c00c1e5ec4e7c0";
pub(crate) const PASSWORD: &str = "pl4nted-Passw0rd";
const NEW_PASSWORD: &str = "pl4nted-N3w";
const AUTHID: &str = "pl4nted-4uthid";

#[test]
fn logs_contain_no_cookies_passwords_or_authids() {
    let mut farm = SmallFarm::up(Plan {
        log_level: LOG_LEVEL,
        broker: |config, site| {
            config
                .set("DEFAULT", "audit-log", site.path(LOGS[0]).display())
                .set("http", "refusal", 401)
        },
        ..Plan::ONE_SERVER
    });
    let path = farm.site.session_database("s1");
    let database = SessionDatabase::open(&path, "s1").unwrap();
    let id = database.run("alice", 50).unwrap();
    database.suspend(&id).unwrap();
    let update = format!("UPDATE sessions SET cookie = '{COOKIE}'");
    database.execute(&update).unwrap();

    let mut secrets = check_records(&farm);
    secrets.push(issued_authid(&farm));
    secrets.extend([COOKIE, PASSWORD, NEW_PASSWORD, AUTHID].map(str::to_owned));
    send_secrets_in_invalid_requests(&farm);
    // An invalid row that contains the cookie.
    let update =
        format!("UPDATE sessions SET agent_pid = 'x', gr_port = 'y', cookie = '{COOKIE}\n|'");
    database.execute(&update).unwrap();
    let agent = &mut farm.agents[0];
    agent.wait_for_log(&["WARN", "rows"]).unwrap();
    drop(database);
    fs::write(&path, format!("{COOKIE} is no database")).unwrap();
    agent.wait_for_log(&["ERROR", "session database"]).unwrap();
    let status = farm.status("s1").unwrap();
    assert!(!status.contains(COOKIE), "{status}");

    farm.daemon.terminate().unwrap();
    farm.agents[0].terminate().unwrap();
    assert!(farm.daemon.wait_exit().unwrap().success());
    assert!(farm.agents[0].wait_exit().unwrap().success());
    for process in [&farm.daemon, &farm.agents[0]] {
        let log = String::from_utf8_lossy_owned(fs::read(process.log_path()).unwrap());
        let name = process.name();
        println!("{name}: {} lines of log", log.lines().count());
        assert!(
            log.contains(" DEBUG ") && log.contains(" TRACE "),
            "{name} logs too little"
        );
        check_log(name, &log, &secrets);
    }
    for name in LOGS {
        let log = fs::read_to_string(farm.site.path(name)).unwrap();
        check_log(name, &log, &secrets);
    }
    assert!(
        !farm.daemon.log_lines(&["alice"]).is_empty(),
        "the log names users"
    );
}

#[test]
fn password_in_the_field_for_the_name_is_not_logged() {
    let mut farm = SmallFarm::up(Plan {
        servers: &[],
        log_level: LOG_LEVEL,
        broker: |config, site| {
            // Nothing listens there.
            let socket = site.path("authservice");
            let defaults = BrokerConfig::default().set(
                "common",
                "X2GOBROKER_AUTHSERVICE_SOCKET",
                socket.display(),
            );
            site.write("defaults.conf", &defaults);
            config
                .set("global", "default-auth-mech", "pam")
                .set("broker_inifile", "auth-mech", "pam")
                .set("http", "user-page", "yes")
        },
        ..Plan::ONE_SERVER
    });
    for form in [
        format!("user={PASSWORD}&password=alice"),
        format!("user={PASSWORD}&password="),
        format!("user={PASSWORD}&authid={AUTHID}"),
        format!("user={PASSWORD}&login=bob"),
        format!("user=alice&login={PASSWORD}&password=x"),
    ] {
        let form = format!("task=listsessions&{form}");
        for path in ["/plain/", "/json/", "/sessions/login"] {
            let own = "Sec-Fetch-Site: same-origin\r\n";
            exchange(farm.http, &post(path, own, form.as_bytes()));
        }
    }
    farm.daemon.terminate().unwrap();
    farm.daemon.wait_exit().unwrap();
    let refusals = farm
        .daemon
        .log_lines(&["\"authentication\"", "\"denied\"", "\"user\":null"]);
    assert!(refusals.len() >= 10, "{refusals:#?}");
    assert_eq!(farm.daemon.log_lines(&[PASSWORD]), [""; 0]);
}

fn check_log(name: &str, log: &str, secrets: &[String]) {
    for secret in secrets {
        // Only the second part of an AUTHID is secret, and a log may contain less than the whole.
        let secret = secret.split('.').nth(1).unwrap_or(secret);
        let line = log.lines().find(|line| line.contains(secret));
        assert_eq!(line, None, "{name} contains a secret");
    }
}

fn form(user: &str, profile: &str) -> String {
    format!("task=selectsession&sid={profile}&user={user}&login={user}&password={PASSWORD}")
}

/// Gets an AUTHID from the replica, and uses it once.
fn issued_authid(farm: &SmallFarm) -> String {
    let form = "task=listsessions&user=alice&password=pw".to_owned();
    let answer = exchange(farm.http, &post("/plain/", "", form.as_bytes())).text();
    let (_, rest) = answer.split_once("AUTHID:").unwrap();
    let authid = rest.lines().next().unwrap().to_owned();
    assert!(authid.len() > 30, "{answer}");
    let form = format!("{form}&authid={authid}");
    assert_eq!(
        exchange(farm.http, &post("/plain/", "", form.as_bytes())).status(),
        200
    );
    authid
}

/// Sends a GET request. Callers put secrets into the URI.
fn get(farm: &SmallFarm, path: &str) {
    let request = format!("GET {path} HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n");
    assert_ne!(exchange(farm.http, request.as_bytes()).status(), 0);
}

/// Sends requests that contain secrets and fail in different ways.
fn send_secrets_in_invalid_requests(farm: &SmallFarm) {
    let send = |path: &str, headers: &str, body: &str| {
        exchange(farm.http, &post(path, headers, body.as_bytes())).status()
    };
    let no_authid = form("alice", "farm");
    let good = format!("{no_authid}&authid={AUTHID}");
    assert_eq!(send("/plain/", "", &good), 401);
    assert_eq!(send("/plain/", "", &form("alice", "nosuch")), 200);
    assert_eq!(send("/plain/", "", &format!("{good}&login=bob")), 401);
    assert_eq!(send("/plain/", "", &format!("{good}&user=%FF")), 400);
    assert_eq!(send("/plain/", "", &good.replace("alice", "a%0Ab")), 401);
    assert_eq!(send("/plain/", "Content-Encoding: gzip\r\n", &good), 400);
    assert_eq!(send(&format!("/plain/?{no_authid}"), "", ""), 200);
    assert_eq!(send(&format!("/nothing?{good}"), "", ""), 404);
    let multipart = good.replace('&', "\r\n");
    assert_eq!(send("/plain/", "Content-Length: 3\r\n", &multipart), 400);
    assert_eq!(
        send(
            "/plain/",
            &format!("Authorization: Basic {PASSWORD}\r\n"),
            &no_authid
        ),
        200
    );
    for path in ["/plain/", "/json/", "/uccs/inifile/api/5/", "/nothing", "/"] {
        get(farm, &format!("{path}?{good}"));
        get(farm, &format!("{path}?{good}&user=a%0Ab"));
    }
    // Not HTTP at all.
    assert_eq!(
        exchange(farm.http, format!("{good}\r\n\r\n").as_bytes()).status(),
        400
    );
}
