//! The role for Ansible, with real hosts.

use std::fs;
use std::path::Path;

use tests::lab::{Booted, CLIENT_HOST, HostName, Lab, WebCa};
use tests::process::{command, run};
use tests::wait::{Progress, now, wait_until};

use super::logins::Users;
use crate::packaged_hosts::{boot, shell, start_x2goserver, system, up, wait_until_ready};
use crate::repository::{self, EXAMPLE_URL, URL};
use crate::versions::{RELEASED, share_released};

#[test]
#[ignore = "needs ansible-core and a release; release"]
fn one_command_sets_up_a_farm_and_updates_it_while_users_log_in() {
    let lab = up(2, 3);
    let _web_server = repository::serve_release(&lab);
    let released = share_released(&lab);
    let system = system("ready-12");
    let hosts = [lab.brokers(), lab.servers()].concat();
    let hosts = Vec::from_iter(hosts.iter().map(|name| boot(&lab, *name, &system)));
    shell(&hosts[0], "! python3 -c 'import apt'");
    allow_ssh(&lab, &hosts);
    // With the variables that earlier versions of the role had, and clients that don't use HTTPS.
    let without_https = "_files:\n          broker/defaults.conf: \"[daemon]\\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\\n\"";
    let changes = [
        ("_broker_files:", without_https),
        ("x2gobroker_https:", "#"),
        ("s[1:300]", "s[1:3]"),
    ];
    write_playbook(&lab, &changes);

    let begun = now();
    play(
        &lab,
        &format!("-e x2gobroker_repository= -e x2gobroker_packages={released}"),
    )
    .unwrap();
    println!("the farm was set up after {:.0?}", begun.elapsed());
    let users = Users::with_sessions(&lab);
    let seen = users.log_in_during(|| {
        let begun = now();
        play(&lab, "").unwrap();
        println!("it was updated after {:.0?}", begun.elapsed());
    });
    println!("{seen}");
    seen.assert_unnoticed();
    let status = shell(&hosts[0], "x2gobrokerctl status");
    assert_eq!(
        status.matches(env!("CARGO_PKG_VERSION")).count(),
        hosts.len(),
        "{status}"
    );
    assert!(!status.contains(RELEASED), "{status}");
    assert_eq!(n_unchanged(&lab, ""), hosts.len());

    let wrong = "--limit servers -e '{x2gobroker_files: {x2gobroker-agentd.toml: wrong}}'";
    play(&lab, wrong).unwrap_err();
    let changed = "grep --count wrong /etc/x2go/x2gobroker-agentd.toml || :";
    let changed = hosts[2..].iter().map(|server| shell(server, changed));
    assert_eq!(changed.collect::<String>(), "1\n0\n0\n");
}

#[test]
#[ignore = "needs ansible-core; all"]
fn example_gives_two_brokers_with_https_and_a_server() {
    let lab = up(2, 1);
    let _web_server = repository::serve(&lab);
    let system = system("ready-12");
    let hosts = [lab.brokers(), lab.servers()].concat();
    let hosts = Vec::from_iter(hosts.iter().map(|name| boot(&lab, *name, &system)));
    allow_ssh(&lab, &hosts);
    start_x2goserver(&hosts[1]);
    write_playbook(
        &lab,
        &[
            ("s[1:300]", "s1:\n        broker2"),
            (
                "x2gobroker_https:",
                "x2gobroker_spare_ca: true\n        x2gobroker_https:",
            ),
            ("x2gobroker_broker_files:", FILES_WITH_SECRETS),
        ],
    );
    play(&lab, "").unwrap();
    for broker in &hosts[..2] {
        let select = "curl -sS --insecure -d 'task=selectsession&sid=farm&user=bob&password=pw-bob' https://localhost:8443/plain/";
        wait_until(|| {
            Progress::retry(broker.exec(&["sh", "-ec", &format!("{select} | grep SERVER:")]))
        });
    }
    assert_eq!(n_unchanged(&lab, ""), 3);
    assert_eq!(
        shell(
            &hosts[1],
            "stat -c %U /etc/x2go/pki/agent /var/lib/x2gobroker-spare-ca/ca.pem"
        ),
        "x2gobroker-agent\nroot\n"
    );
    let secrets = "cd /etc/x2go; stat -c '%U %a' broker/sign-on.toml x2gobroker-agentd.pgpass";
    assert_eq!(
        shell(&hosts[1], secrets),
        "root 600\nx2gobroker-agent 600\n"
    );

    // The inventory still names the first host.
    shell(&hosts[0], "systemctl disable --now x2gobroker-ca");
    shell(&hosts[1], "x2gobroker-ca promote");
    for expected in ["superseded", "this host has no CA"] {
        let refused = format!("{:#}", play(&lab, "").unwrap_err());
        assert!(refused.contains(expected), "{refused}");
        shell(
            &hosts[0],
            "rm -rf /var/lib/x2gobroker-ca /etc/x2go/pki; ! systemctl is-enabled x2gobroker-ca",
        );
    }
}

#[test]
#[ignore = "needs ansible-core and a release; release"]
fn brokers_of_both_families_are_servers_too_and_a_check_changes_nothing() {
    let lab = up(2, 0);
    let _web_server = repository::serve_release(&lab);
    let hosts = [
        boot(&lab, HostName::broker(1), &system("enterprise-linux")),
        boot(&lab, HostName::broker(2), &system("ready-12")),
    ];
    hosts.iter().for_each(start_x2goserver);
    allow_ssh(&lab, &hosts);
    write_playbook(&lab, &[("s[1:300]", "broker[1:2]")]);
    let traces = || {
        hosts
            .each_ref()
            .map(|host| shell(host, "find /etc /usr/sbin -name '*x2gobroker*'"))
    };

    let before = traces();
    let checked = play(&lab, "--check").unwrap();
    assert_eq!(
        checked.matches("would join as agent").count(),
        2,
        "{checked}"
    );
    assert_eq!(traces(), before);

    play(&lab, "").unwrap();
    for host in &hosts {
        wait_until_ready(&hosts[0], shell(host, "hostname").trim());
        shell(
            host,
            "curl -sS --insecure https://localhost:8443/; grep broker2 /etc/x2go/pki/agent/brokers",
        );
    }
    assert_eq!(n_unchanged(&lab, "--check"), 2);
    assert_eq!(n_unchanged(&lab, ""), 2);
}

/// Runs the playbook, and returns its output.
fn play(lab: &Lab, options: &str) -> anyhow::Result<String> {
    let play = format!(
        "cd {}/ansible
        cp ../repository/x2gobroker.asc .
        export ANSIBLE_HOST_KEY_CHECKING=False ANSIBLE_PIPELINING=True
        ansible-playbook -i hosts.yml farm.yml {options} >output || {{ tail -n 30 output >&2; exit 1; }}
        cat output",
        Lab::SHARED
    );
    lab.exec(CLIENT_HOST, "root", &["sh", "-ec", &play])
}

/// Runs the playbook, and returns the number of hosts for which it reports no change.
fn n_unchanged(lab: &Lab, options: &str) -> usize {
    let output = play(lab, options).unwrap();
    println!("{output}");
    output.matches(" changed=0 ").count()
}

fn allow_ssh(lab: &Lab, hosts: &[Booted<'_>]) {
    let key = lab.exec(CLIENT_HOST, "root", &["sh", "-ec", CREATE_KEY]);
    let key = key.unwrap();
    for host in hosts {
        let allow = format!("mkdir -p /root/.ssh; echo '{key}' >/root/.ssh/authorized_keys");
        shell(host, &allow);
    }
}

/// Copies the playbook with its example, for this farm.
fn write_playbook(lab: &Lab, changes: &[(&str, &str)]) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/ansible");
    let copy = lab.shared().join("ansible");
    run(command("cp").arg("-r").arg(source).arg(&copy)).unwrap();
    let issued = WebCa::new("Own web CA").unwrap().issue("brokers").unwrap();
    fs::create_dir(copy.join("https")).unwrap();
    fs::write(copy.join("https/broker.crt"), issued.certificate).unwrap();
    fs::write(copy.join("https/broker.key"), issued.key).unwrap();
    let path = copy.join("hosts.yml");
    let mut text = fs::read_to_string(&path).unwrap();
    let for_the_lab = [(EXAMPLE_URL, URL), ("command=MATE", "command=TERMINAL")];
    for (old, new) in for_the_lab.iter().chain(changes) {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    fs::write(path, text).unwrap();
}

const FILES_WITH_SECRETS: &str = r#"x2gobroker_agent_files:
          x2gobroker-agentd.pgpass: password
        x2gobroker_broker_files:
          broker/sign-on.toml: |
            issuer = "https://id.test"
            client-id = "x2go"
            client-secret = "secret"
            public-url = "https://desk.test"
            claim = "sub""#;

const CREATE_KEY: &str = "
    mkdir -p ~/.ssh
    ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    cat ~/.ssh/id_ed25519.pub";
