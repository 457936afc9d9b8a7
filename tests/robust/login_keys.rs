//! Temporary keys of logins that a hook script refuses or redirects.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
user=BROKER_USER
broker-session-autologin=true

[farm]
name=Farm
host=s1 (127.0.0.1:22001),s2 (127.0.0.1:22002)
";

fn farm() -> SmallFarm {
    let farm = SmallFarm::up(Plan {
        profiles: Some(PROFILES),
        agent: "keys = 'command'\nkeys_socket = 'FOLDER/NODE-keys'\n",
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
    let file = farm.site.path("x2gobroker.conf");
    let config = fs::read_to_string(file).unwrap();
    let config = config.replacen("[global]\n", "[global]\nselect_session_scripts = said\n", 1);
    let folder = script.parent().unwrap().display();
    let config = format!("{config}[scripts]\ndirectory = {folder}\n");
    farm.site.write("x2gobroker.conf", &config);
    farm.daemon.signal("HUP").unwrap();
    wait_until(|| {
        let answer = farm.select("probe", "farm");
        let server = answer.server.map_or_else(String::new, |(host, _)| host);
        Progress::when(server != "127.0.0.1", || answer.text)
    });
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
