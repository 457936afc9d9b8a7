//! Passwords at an sshd that clients reach from outside: the warning, and the recipe in docs/outside.md.

use tests::lab::{CLIENT_HOST, HostName, Lab, SERVICE, password};
use tests::wait::{Progress, wait_until};

use super::ask_for_codes;
use crate::mesh::{OPERATOR, program};
use crate::site::{AGENT_CONFIG, BROKER, LabSite, Setup};

const FORWARDED: HostName = HostName::server(1);
const JUMP_HOST: HostName = HostName::server(2);
const PROFILES: &str = "\
[DEFAULT]
command=TERMINAL
[forwarded]
host=s1 (10.77.0.250:2201)
[inside]
host=s3
[through]
host=s3
usesshproxy=true
sshproxyhost=s2
";

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_warns_until_exposed_hosts_refuse_passwords_from_outside() {
    let site = &LabSite::up(Setup {
        servers: 3,
        profiles: PROFILES,
        ..Setup::default()
    });
    // The agent of this host depends on the settings that root saves.
    site.script(JUMP_HOST, "chmod 600 /etc/ssh/sshd_config");
    save_settings(site);
    ask_for_codes(site, BROKER);
    site.script(BROKER, "chmod 644 /etc/pam.d/x2gobroker");
    wait_for_warnings(site, &["s1", "s2"]);

    let manual = include_str!("../../../docs/outside.md");
    let recipe = manual
        .split("```")
        .find(|block| block.starts_with("\nMatch"));
    let recipe = recipe
        .unwrap()
        .replace("10.20.0.0/16", &Lab::address(BROKER).to_string());
    for host in [FORWARDED, JUMP_HOST] {
        log_in(site, CLIENT_HOST, host).unwrap();
        site.script(
            host,
            &format!("echo '{recipe}' >>/etc/ssh/sshd_config; kill -HUP $(cat /run/sshd.pid)"),
        );
        wait_until(|| {
            let said = format!("{:?}", log_in(site, CLIENT_HOST, host));
            Progress::when(said.contains("Permission denied (publickey)"), || said)
        });
        log_in(site, BROKER, host).unwrap();
    }
    save_settings(site);
    wait_for_warnings(site, &[]);
}

/// Does the work of x2gobroker-sshd-settings.service on the jump host.
fn save_settings(site: &LabSite) {
    let agent = program("x2gobroker-agentd");
    site.script(JUMP_HOST, &format!(
        "install -d -g {SERVICE} /run/x2gobroker-sshd-settings; {agent} --config {AGENT_CONFIG} --follow-sshd"
    ));
}

#[track_caller]
fn wait_for_warnings(site: &LabSite, expected: &[&str]) {
    let program = program("x2gobrokerctl");
    let script =
        format!("{program} --identity {OPERATOR} --replica broker1:7465 doctor --fields || true");
    wait_until(|| {
        let said = site
            .lab
            .exec(BROKER, SERVICE, &["sh", "-c", &script])
            .unwrap();
        let findings: serde_json::Value = serde_json::from_str(&said).unwrap();
        let problems = findings["problems"].as_array().unwrap().iter();
        let warnings = problems.filter(|problem| problem["code"] == "sshd-takes-password");
        let mut hosts = Vec::from_iter(warnings.filter_map(|problem| problem["host"].as_str()));
        hosts.sort_unstable();
        Progress::when(hosts == expected, || said)
    });
}

/// Logs alice in with her password.
fn log_in(site: &LabSite, from: HostName, to: HostName) -> anyhow::Result<String> {
    let script = format!(
        "printf '#!/bin/sh\\necho {}\\n' >/root/answer; chmod +x /root/answer
         SSH_ASKPASS=/root/answer SSH_ASKPASS_REQUIRE=force ssh -oStrictHostKeyChecking=no alice@{to} true",
        password("alice")
    );
    site.lab.exec(from, "root", &["sh", "-ec", &script])
}
