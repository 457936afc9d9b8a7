//! Problems of a server and of a replica, as operators on another host see them.

use serde_json::Value;
use tests::lab::{HostName, Lab, SERVICE, System};
use tests::wait::{Progress, wait_for};

use std::time::Duration;

use crate::mesh::{OPERATOR, PROFILES_PATH, enrol, program};
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

const OTHER_BROKER: HostName = HostName::broker(2);
const SERVER: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_names_the_problems_of_other_hosts_until_they_are_solved() {
    let site = LabSite::up(Setup {
        brokers: 2,
        servers: 1,
        open: true,
        system: System::Debian12,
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
    let site = LabSite::up(Setup {
        servers: 1,
        system: System::Debian12,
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
        let (_, remedy) = found.trim_end().rsplit_once("run: ").unwrap();
        run(&format!("{remedy}; {check}"));
    }

    // Like Debian 13, which has no package of it.
    let found = run(&format!("rm /usr/bin/xpra; ! {check}"));
    assert!(found.contains("/usr/bin/xpra: "), "{found}");
    assert!(found.contains("https://xpra.org"), "{found}");
    run(&format!("sed -i /^xpra_starters/d {AGENT_CONFIG}; {check}"));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_on_a_server_reports_its_problem_once() {
    let site = LabSite::up(Setup {
        servers: 1,
        open: true,
        agent: &|config, _| config.set("operators", "wardens"),
        system: System::Debian12,
        ..Setup::default()
    });
    enrol(&site.lab, SERVER, "operator", "s1");
    site.script(SERVER, &format!("chown -R root {OPERATOR}"));
    let line = "s1: operators: there is no group \"wardens\", so nobody can drain this server on the page of a \
                broker; create the group, or correct this key in the configuration";
    wait_for_doctor(&site.lab, &[line]);
    // As the packages install the agent.
    let (agentd, ctl) = (program("x2gobroker-agentd"), program("x2gobrokerctl"));
    site.script(
        SERVER,
        &format!("ln -s {agentd} /usr/sbin; ln -s {AGENT_CONFIG} /etc/x2go/x2gobroker-agentd.toml"),
    );
    let doctor = |options: &str| {
        let call = format!("! {ctl} --identity {OPERATOR} --broker broker1 doctor {options}");
        site.script(SERVER, &call)
    };
    let text = doctor("");
    // Otherwise there would be no second report to merge.
    assert!(!text.contains("the farm can't be checked"), "{text}");
    let about_group: Vec<&str> = text
        .lines()
        .filter(|line| line.contains("wardens"))
        .collect();
    assert_eq!(about_group, [line]);

    let lines: Vec<String> = serde_json::from_str(&doctor("--json")).unwrap();
    assert!(lines.iter().any(|found| found == line), "{lines:?}");

    let fields: Value = serde_json::from_str(&doctor("--fields")).unwrap();
    let problems = fields["problems"].as_array().unwrap().iter();
    let about_group: Vec<_> = problems
        .filter(|problem| problem["key"] == "operators")
        .map(|problem| ["host", "code", "severity", "remedy"].map(|key| &problem[key]))
        .collect();
    let remedy = "create the group, or correct this key in the configuration";
    assert_eq!(about_group, [["s1", "group-missing", "warning", remedy]]);
}

/// Waits until doctor on the first broker host prints all these texts.
fn wait_for_doctor(lab: &Lab, expected: &[&str]) {
    let ask = r#""$0" --identity "$1" --replica broker1 doctor || :"#;
    let ask = ["sh", "-c", ask, &program("x2gobrokerctl"), OPERATOR];
    let found = wait_for(TIMEOUT, || match lab.exec(BROKER, SERVICE, &ask) {
        Ok(text) => {
            let has_all = expected.iter().all(|expected| text.contains(expected));
            Progress::when(has_all, || text.clone())
        }
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });
    found.unwrap();
}

/// A check runs each minute, and reports what lasts for half a minute. Longer on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);
