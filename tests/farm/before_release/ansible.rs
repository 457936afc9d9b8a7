//! The role for Ansible, with real hosts.

use std::fs;
use std::path::Path;

use tests::lab::{Booted, CLIENT_HOST, Lab};
use tests::process::{command, run};
use tests::wait::now;

use super::logins::Users;
use crate::packaged_hosts::{boot, ready_system, share, shell, up};
use crate::versions::{build, released};

#[test]
#[ignore = "needs ansible-core, and builds packages of the released version"]
fn one_command_sets_up_a_farm_and_updates_it_while_users_log_in() {
    let lab = up(2, 3);
    let released = share(&lab, "released", &released());
    let new = share(&lab, "new", &build());
    let system = ready_system();
    let hosts = [lab.brokers(), lab.servers()].concat();
    let hosts: Vec<Booted<'_>> = hosts
        .iter()
        .map(|name| boot(&lab, *name, &system))
        .collect();
    let key = lab.exec(CLIENT_HOST, "root", &["sh", "-ec", CREATE_KEY]);
    let key = key.unwrap();
    for host in &hosts {
        let allow = format!("mkdir -p /root/.ssh; echo '{key}' >/root/.ssh/authorized_keys");
        shell(host, &allow);
    }
    write_playbook(&lab);

    let begun = now();
    play(&lab, &released, "").unwrap();
    println!("the farm was set up after {:.0?}", begun.elapsed());
    let users = Users::with_sessions(&lab);
    let seen = users.log_in_during(|| {
        let begun = now();
        play(&lab, &new, "").unwrap();
        println!("it was updated after {:.0?}", begun.elapsed());
    });
    println!("{seen}");
    seen.assert_unnoticed();
    let again = play(&lab, &new, "").unwrap();
    assert_eq!(again.matches(" changed=0 ").count(), hosts.len(), "{again}");

    let wrong = "--limit servers -e '{x2gobroker_files: {x2gobroker-agentd.toml: wrong}}'";
    play(&lab, &new, wrong).unwrap_err();
    let changed = "grep --count wrong /etc/x2go/x2gobroker-agentd.toml || :";
    let changed = hosts[2..].iter().map(|server| shell(server, changed));
    assert_eq!(changed.collect::<String>(), "1\n0\n0\n");
}

/// Runs the playbook with the packages in this folder, and returns its output.
fn play(lab: &Lab, packages: &str, options: &str) -> anyhow::Result<String> {
    let play = format!(
        "cd {}/ansible
        export ANSIBLE_HOST_KEY_CHECKING=False
        ansible-playbook -i hosts.yml -e x2gobroker_packages={packages} farm.yml {options}",
        Lab::SHARED
    );
    lab.exec(CLIENT_HOST, "root", &["sh", "-ec", &play])
}

/// Copies the playbook with its example, for this farm, whose clients don't use HTTPS.
fn write_playbook(lab: &Lab) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/ansible");
    let copy = lab.shared().join("ansible");
    run(command("cp").arg("-r").arg(source).arg(&copy)).unwrap();
    let path = copy.join("hosts.yml");
    let mut text = fs::read_to_string(&path).unwrap();
    for (old, new) in [
        ("s[1:300]", "s[1:3]"),
        ("0.0.0.0:8443", "0.0.0.0:8080"),
        ("x2gobroker_https:", "#"),
        ("X2GOBROKER_SSL_CERTFILE=", "#"),
        ("X2GOBROKER_SSL_KEYFILE=", "#"),
        ("command=MATE", "command=TERMINAL"),
    ] {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    fs::write(path, text).unwrap();
}

const CREATE_KEY: &str = "
    mkdir -p ~/.ssh
    ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519
    cat ~/.ssh/id_ed25519.pub";
