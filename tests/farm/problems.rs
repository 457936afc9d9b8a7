//! Problems of a server and of a replica, as operators on another host see them.

use tests::lab::{HostName, Lab, SERVICE};
use tests::wait::{Progress, wait_for};

use std::time::Duration;

use crate::mesh::{OPERATOR, PROFILES_PATH, program};
use crate::site::{AGENT_CONFIG, BROKER, Setup, Site};

const OTHER_BROKER: HostName = HostName::broker(2);
const SERVER: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software"]
fn doctor_names_the_problems_of_other_hosts_until_they_are_solved() {
    let site = Site::up(Setup {
        brokers: 2,
        servers: 1,
        open: true,
        ..Setup::default()
    });
    let lab = &site.lab;
    let profiles = ["cat", PROFILES_PATH];
    let profiles = lab.exec(OTHER_BROKER, "root", &profiles).unwrap();
    let broken = format!("{profiles}\n[broken\nhost=s1\n");
    lab.write(OTHER_BROKER, SERVICE, PROFILES_PATH, &broken)
        .unwrap();
    // The agent can't start this program any more.
    let shim = "/usr/lib/x2go/x2gobroker-agent";
    lab.exec(SERVER, "root", &["chmod", "700", shim]).unwrap();
    wait_for_doctor(
        lab,
        &[
            &format!("broker2: {PROFILES_PATH}:"),
            "s1: this server is not ready for take-over and autologin: ",
            "; run: chown root:x2gobroker /usr/lib/x2go/x2gobroker-agent && chmod 4750 ",
        ],
    );

    lab.exec(SERVER, "root", &["chmod", "4750", shim]).unwrap();
    lab.write(OTHER_BROKER, SERVICE, PROFILES_PATH, &profiles)
        .unwrap();
    wait_for_doctor(lab, &["No problems found."]);
}

#[test]
#[ignore = "needs root and X2Go software"]
fn check_by_root_finds_what_the_account_of_the_agent_lacks() {
    let site = Site::up(Setup {
        servers: 1,
        ..Setup::default()
    });
    let run = |script: &str| site.script(SERVER, script);
    let check = format!(
        "{} --config {AGENT_CONFIG} --check 2>&1",
        program("x2gobroker-agentd")
    );
    run(&check);
    for (fault, expected) in [
        ("chmod 750 /usr/lib/x2go/x2gobroker-agent", "no setuid bit"),
        (
            "chown :root /usr/lib/x2go/x2gobroker-agent; chmod 4750 /usr/lib/x2go/x2gobroker-agent",
            "Permission denied",
        ),
        (
            "chown root:root /var/lib/x2go/x2go_sessions",
            "x2go_sessions can't be read",
        ),
    ] {
        let found = run(&format!("{fault}; ! {check}"));
        assert!(found.contains(expected), "{fault}: {found}");
        let (_, remedy) = found.trim_end().split_once("run: ").unwrap();
        run(&format!("{remedy}; {check}"));
    }

    // Like Debian 13, which has no package of it.
    let found = run(&format!("rm /usr/bin/xpra; ! {check}"));
    assert!(found.contains("/usr/bin/xpra: "), "{found}");
    assert!(found.contains("https://xpra.org"), "{found}");
    run(&format!("sed -i /^xpra_starters/d {AGENT_CONFIG}; {check}"));
}

/// Waits until doctor on the first broker host prints all these texts.
fn wait_for_doctor(lab: &Lab, expected: &[&str]) {
    let ask = r#""$0" --identity "$1" --replica broker1 doctor || :"#;
    let ask = ["sh", "-c", ask, &program("x2gobrokerctl"), OPERATOR];
    let found = wait_for(LIMIT, || match lab.exec(BROKER, SERVICE, &ask) {
        Ok(text) => {
            let has_all = expected.iter().all(|expected| text.contains(expected));
            Progress::when(has_all, || text.clone())
        }
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });
    found.unwrap();
}

/// A check runs each minute, and reports what lasts for half a minute. Longer on a busy machine.
const LIMIT: Duration = Duration::from_secs(300);
