//! A server with our packages is renamed while users have sessions there.

use tests::lab::{Booted, CLIENT_HOST, Desktop, Lab, Login};
use tests::wait::{Progress, wait_until};

use super::RENAMED;
use crate::browser_desktop::tab::Tab;
use crate::packaged_hosts::{
    ON_BROKER, ON_BROWSER_SERVER, boot_installed, join_command, shell, up, wait_until_ready,
};
use crate::site::BROKER;

#[test]
#[ignore = "needs root and X2Go software"]
fn sessions_outlast_a_new_host_name_and_the_steps_of_the_manual() {
    let lab = &up(1, 1);
    let broker = &boot_installed(lab, BROKER, "desktops-13", ON_BROKER);
    let server = &boot_installed(lab, RENAMED, "desktops-13", ON_BROWSER_SERVER);
    let address = Lab::address(RENAMED);
    shell(broker, &format!("address={address}; {SET_UP_BROKER}"));
    shell(server, &join_command(broker, "--node s1"));
    wait_until_ready(broker, "s1");
    let open = |user| {
        let tab = Tab::open(lab, BROKER, user, "profile=all");
        tab.wait_for(r#""is":"shown""#);
        tab
    };
    let wait_for = |script: &str, text: &str, is_wanted: bool| {
        wait_until(|| {
            let said = shell(broker, &format!("x2gobrokerctl {script} 2>&1 || true"));
            Progress::when(said.contains(text) == is_wanted, || said)
        });
    };
    let assert_listed = |node: &str, users: &[&str]| {
        wait_until(|| {
            let listed = shell(broker, "x2gobrokerctl sessions 2>&1 || true");
            let rows = Vec::from_iter(listed.lines().filter(|line| line.contains("_stD")));
            let is_there = |row: &&str| row.split_whitespace().any(|word| word == node);
            let is_complete = rows.len() == users.len() && rows.iter().all(is_there);
            Progress::when(is_complete, || listed.clone())
        });
    };
    let _stays_open = open("bob");
    drop(open("alice"));
    wait_for("sessions", "suspended", true);

    rename(server, "desk7");
    let warning = "the host name has changed from s1 to desk7";
    wait_for("doctor", warning, true);
    let by_id = ["--no-menu", "--sessionid=all"];
    let mut client = Desktop::log_in_with(lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    drop(["bob", "carol"].map(open));
    let users = ["alice", "bob", "carol"];
    assert_listed("s1", &users);
    let desktops = shell(server, DESKTOPS);
    assert_eq!(desktops.lines().count(), users.len(), "{desktops}");

    // As in an update.
    shell(server, "systemctl restart x2gobroker-agentd");
    wait_until_ready(broker, "s1");
    assert_listed("s1", &users);
    wait_for("doctor", warning, true);
    rename(server, "s1");
    wait_for("doctor", "host name has changed", false);
    drop(open("carol"));

    rename(server, "desk7.example.org");
    let hosts = format!("echo {address} desk7.example.org >>/etc/hosts");
    lab.exec(CLIENT_HOST, "root", &["sh", "-c", &hosts])
        .unwrap();
    let printed = shell(broker, &from_manual("token --node NEW"));
    let join = printed
        .lines()
        .find(|line| line.contains("x2gobroker-join"));
    shell(server, join.unwrap());
    shell(server, &from_manual("restart x2goserver"));
    shell(broker, &from_manual("revoke OLD"));
    wait_until_ready(broker, "desk7.example.org");
    assert_listed("desk7.example.org", &users);
    shell(server, "rm /home/carol/.Xauthority");
    drop(users.map(open));
    let select = "curl -sS -d 'task=selectsession&sid=by-address&user=bob&password=pw-bob' 127.0.0.1:8080/plain/";
    let answer = shell(broker, select);
    assert!(answer.contains("|bob-"), "{answer}");
    wait_for("doctor", "host name has changed", false);
    assert_eq!(shell(server, DESKTOPS), desktops);

    rename(broker, "front");
    shell(broker, "systemctl restart x2gobroker-daemon");
    wait_for(
        "doctor",
        "the host name has changed from broker1 to front",
        true,
    );
    assert_listed("desk7.example.org", &users);

    // A copy of the disk has not run since its boot, and must not take the place of the original.
    rename(server, "copy");
    shell(server, AS_AFTER_A_BOOT);
    let refusal = shell(server, "x2gobroker-agentd --check 2>&1 || true");
    assert!(refusal.contains("but this is agent/copy"), "{refusal}");
}

fn rename(host: &Booted<'_>, name: &str) {
    shell(
        host,
        &format!("hostname {name}; echo 127.0.1.1 {name} >>/etc/hosts"),
    );
}

/// Returns the block of the manual's section that contains this text.
fn from_manual(text: &str) -> String {
    let manual = include_str!("../../../docs/operate.md");
    let (_, section) = manual.split_once("## Renaming a server").unwrap();
    let mut blocks = section.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(text)).unwrap();
    block
        .replace("OLD", "s1")
        .replace("NEW", "desk7.example.org")
}

/// x2goagent forks during a resume.
const DESKTOPS: &str = "pgrep -ax x2goagent | grep -o 'X2GO-[^ ]*' | sort -u";
const AS_AFTER_A_BOOT: &str = "
    systemctl stop x2gobroker-agentd
    echo 1 >/var/lib/x2gobroker-agent/gossip-generation";

/// Tabs speak no TLS, and the client host has neither a printer nor an sshd for shared folders.
const SET_UP_BROKER: &str = r"
    x2gobroker-setup --browser-desktops
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    common='command=xterm rootless=false print=false fstunnel=false sound=false'
    printf '%s\n' [all] name=all host=@all $common [by-address] host=$address $common >>x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon";
