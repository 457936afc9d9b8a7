//! Temporary keys in a burst of logins, and of logins that a hook script refuses or redirects.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::thread;

use tests::http::HttpClient;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm, field, is_placed};

const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER
broker-session-autologin=true

[farm]
name=Farm
host=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)

[password]
host=s1 (127.0.0.1:22001)
usebrokerpass=true
";

fn farm() -> SmallFarm {
    let farm = SmallFarm::up(Plan {
        profiles: Some(PROFILES),
        agent: |config, site, node| {
            config
                .set("keys", "command")
                .set("keys_socket", site.path(&format!("{node}-keys")))
        },
        has_accounts: true,
        broker: |config, _| config.set("status", "bind", "127.0.0.1:0"),
        ..Plan::ONE_SERVER
    });
    // Wait until the replica knows that the agent can install keys.
    wait_until(|| {
        let answer = farm.select("alice", "farm").text;
        Progress::when(answer.contains("PRIVATE KEY"), || answer)
    });
    farm
}

/// Configures a hook script for `selectsession`, and waits until it takes effect.
fn answer_with(farm: &SmallFarm, script: &str) {
    let script = farm.site.write("said", &format!("#!/bin/sh\n{script}\n"));
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let config = farm
        .config
        .clone()
        .set("global", "select_session_scripts", "said")
        .set("scripts", "directory", script.parent().unwrap().display());
    farm.site.write("x2gobroker.conf", &config);
    farm.daemon.signal("HUP").unwrap();
    wait_until(|| {
        let answer = farm.select("probe", "farm");
        let server = answer.server.map_or_else(String::new, |(host, _)| host);
        Progress::when(server != "127.0.0.1", || answer.text)
    });
}

/// Sends nine logins at once, which is more than may wait for RSA keys. Returns the answers that name the server.
fn burst(farm: &SmallFarm, profile: &str) -> Vec<String> {
    let users = ["alice", "bob", "carol"].repeat(3);
    thread::scope(|scope| {
        let select = |user| scope.spawn(move || farm.select(user, profile));
        let clients = Vec::from_iter(users.into_iter().map(select));
        let answers = clients.into_iter().map(|client| client.join().unwrap());
        answers
            .filter(is_placed)
            .map(|answer| answer.text)
            .collect()
    })
}

fn has_ecdsa_key(answers: &[String]) -> bool {
    let is_ecdsa = |answer: &String| answer.contains("BEGIN OPENSSH PRIVATE KEY");
    answers.iter().any(is_ecdsa)
}

/// Returns the value of a counter of the replica.
fn metric(farm: &SmallFarm, name: &str) -> u64 {
    let line = farm.daemon.log_lines(&["listening for monitoring"]).pop();
    let address = field(&line.unwrap(), "address").parse().unwrap();
    let text = HttpClient::new(address).get("/metrics").unwrap().text();
    let name = format!("x2gobroker_{name} ");
    let value = text.lines().find_map(|line| line.strip_prefix(&name));
    value.unwrap().parse().unwrap()
}

const FALLBACKS: &str = "ecdsa_fallbacks_total";
const WITHOUT_PAIR: &str = "logins_without_key_total{reason=\"no key pair\"}";
const NOT_INSTALLED: &str = "logins_without_key_total{reason=\"not installed\"}";

#[test]
#[ignore = "needs root"]
fn burst_gets_ecdsa_keys_when_rsa_keys_run_short() {
    let farm = farm();
    // The first bursts may empty the pool.
    wait_until(|| {
        let answers = burst(&farm, "farm");
        assert_eq!(metric(&farm, WITHOUT_PAIR), 0);
        Progress::when(has_ecdsa_key(&answers), || "only RSA keys".to_owned())
    });
    assert_ne!(metric(&farm, FALLBACKS), 0);
}

#[test]
#[ignore = "needs root"]
fn burst_with_broker_passwords_gets_no_ecdsa_keys_and_is_reported() {
    let farm = farm();
    wait_until(|| {
        assert!(!has_ecdsa_key(&burst(&farm, "password")));
        Progress::when(metric(&farm, WITHOUT_PAIR) > 1, || {
            "keys suffice".to_owned()
        })
    });
    let expected = format!("{} recent logins (latest: ", metric(&farm, WITHOUT_PAIR));
    wait_until(|| {
        let found = farm.doctor();
        let is_reported = found.contains(&expected) && found.contains("autologin-key-type = ecdsa");
        Progress::when(is_reported, || found)
    });
}

#[test]
#[ignore = "needs root"]
fn key_that_the_agent_refuses_is_reported() {
    let farm = farm();
    let n_before = metric(&farm, NOT_INSTALLED);
    wait_until(|| {
        // Agents install no keys for system accounts.
        let answer = farm.select("root", "farm").text;
        assert!(!answer.contains("PRIVATE KEY"), "{answer}");
        let found = farm.doctor();
        Progress::when(found.contains("root on s1) got no temporary key"), || found)
    });
    assert!(metric(&farm, NOT_INSTALLED) > n_before);
}

#[test]
#[ignore = "needs root"]
fn no_key_is_installed_if_a_script_refuses_or_redirects_the_login() {
    for script in [
        r#"echo '{"refuse": "closed"}'"#,
        r#"echo '{"server": "elsewhere"}'"#,
    ] {
        let farm = farm();
        let requests = |user: &str| {
            let user = format!("user={user}");
            farm.agents[0].log_lines(&["temporary key ", &user])
        };
        assert_ne!(requests("alice"), Vec::<String>::new());
        let status = farm.status("s1").unwrap();
        assert!(status.contains("temporary keys: enabled, "), "{status}");
        assert!(!status.contains(" 0 installed"), "{status}");
        answer_with(&farm, script);
        let answer = farm.select("bob", "farm").text;
        assert!(!answer.contains("PRIVATE KEY"), "{answer}");
        assert_eq!(requests("bob"), Vec::<String>::new());
    }
}

#[test]
#[ignore = "needs root"]
fn empty_refusal_of_a_script_is_reported_and_the_rest_applies() {
    let mut farm = farm();
    answer_with(&farm, r#"echo '{"refuse": "", "server": "elsewhere"}'"#);
    let (server, _) = farm.select("bob", "farm").server.unwrap();
    assert_eq!(server, "elsewhere");
    let warning = ["WARN", "`refuse` without a reason", "said"];
    farm.daemon.wait_for_log(&warning).unwrap();
}
