//! Runs each example in the man pages of programs, on hosts that have just got the packages.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use tests::lab::{Booted, Desktop, HostName, Lab};
use tests::wait::{Progress, wait_until};

use self::Host::{Broker, Ca, Server};
use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, boot, install, join_command, shell, system, up, wait_until_ready,
};
use crate::versions::share_new;

#[derive(Clone, Copy)]
enum Host {
    Broker,
    Server,
    /// The first host of another farm.
    Ca,
}

/// A host, a text that is only in one example, and a script in which `example` runs that one.
type Step = (Host, &'static str, &'static str);

const PLAIN: &str = "example";

#[rustfmt::skip]
const FIRST_HOSTS: &[Step] = &[
    (Ca, "init --farm", PLAIN),
    (Ca, "--uses 30", PLAIN),
    (Ca, "--node broker2", PLAIN),
    (Ca, "revoke", "x2gobroker-ca issue --role agent --node s2; example"),
    (Ca, "x2gobroker-daemon-debug", "keeps_running"),
    (Ca, "--daemonize", "example; test -s $PID_FILE; ! example 2>error && grep -q 'running daemon' error && kill $(cat $PID_FILE)"),
    (Ca, "--code-separator", "systemctl stop x2gobroker-authservice; keeps_running"),
    (Ca, "--deadline 60", "keeps_running; systemctl start x2gobroker-authservice"),
    (Ca, "--name desktops", PLAIN),
    // After the set-up, which refuses to add a host with the packaged profile to other brokers.
    (Ca, "--role auth", PLAIN),
    (Broker, "x2gobroker-setup\n", PLAIN),
    (Broker, "--certificate broker.crt", "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=broker1 \
        -addext subjectAltName=DNS:broker1 -keyout broker.key -out broker.crt; example"),
    (Broker, "journalctl -f", "keeps_running"),
    (Broker, "x2gobroker-keygen\n", PLAIN),
    (Broker, "keygen --force", PLAIN),
    (Broker, "token --node s1", PLAIN),
];

#[rustfmt::skip]
const NEW_SERVER: &[Step] = &[
    (Server, "pubkeyauthorizer --ca-file", "openssl s_client -connect broker1:8443 </dev/null | openssl x509 >broker.crt; example"),
    (Broker, "--add-to-known-hosts", PLAIN),
    (Broker, "listsessions --user", PLAIN),
    (Server, "alice ping", PLAIN),
    (Server, "join TOKEN", "sed -i \"s|TOKEN|$(cat join-token)|\" example; example"),
    (Server, "join - <", PLAIN),
    (Server, "--set-up-sshd", "sed -i /^keys/d $AGENT; printf 'keys = \"command\"\\nlabels = { rack = \"b\" }\\n' >>$AGENT; example"),
    (Server, "x2gobroker-agentd --check\n", PLAIN),
    (Server, "--config s2.toml", "cp $AGENT s2.toml; example"),
    (Server, "AuthorizedKeysCommandUser", "tail -n 2 example | grep -cFf - /etc/ssh/sshd_config.d/01-x2gobroker.conf | grep -x 2"),
    (Server, "--also", "printf '#!/bin/sh\\necho ssh-ed25519 OF-SSSD\\n' | install /dev/stdin /usr/bin/sss_ssh_authorizedkeys; example | grep OF-SSSD"),
    (Server, "status x2gobroker-renew", PLAIN),
];

#[rustfmt::skip]
const FARM: &[Step] = &[
    (Broker, "x2gobrokerctl members", PLAIN),
    (Broker, "x2gobroker check-config\n", PLAIN),
    (Broker, "-C draft.conf", "cp $CONFIG draft.conf; example"),
    (Broker, "x2gobrokerctl status", PLAIN),
    (Broker, "doctor --fields", PLAIN),
    (Broker, "simulate", "sed -i s/s3/s1/ example; example"),
    (Broker, "--label rack=b", "timeout 60 sh -c 'until x2gobrokerctl status | grep rack=b; do sleep 1; done'; example"),
    (Broker, "testauth --user alice\n", "echo pw-alice | example"),
    (Broker, "< password.txt", "echo pw-alice >password.txt; example"),
    (Broker, "--sid farm", "adduser alice x2gobroker-users; runuser -u alice -- sh -e <example"),
];

/// With a session of alice.
#[rustfmt::skip]
const IN_USE: &[Step] = &[
    (Broker, "check-login alice", PLAIN),
    (Broker, "--all --planned", "sed -i s/2027-01-19/$(date -d '+9 days' +%F)/ example; example"),
    (Broker, "message \"Maintenance", PLAIN),
    (Server, "suspendsession", "with_session $(x2golistsessions_root | cut -d'|' -f2)"),
    (Broker, "--idle 7d", PLAIN),
    (Broker, "end-logins", "with_session $(x2gobrokerctl sessions | grep -o 'alice-[^ ]*')"),
    (Broker, "load-checker-socket", "cat example >>$CONFIG"),
    (Broker, "x2gobroker-loadchecker.socket", PLAIN),
    (Broker, "[gateway]", "cat example >>$CONFIG; $(x2gobroker-ca token --role gateway --node broker1 | grep x2gobroker-join)"),
    (Broker, "--end 3", "! example 2>error && grep 'no connection' error"),
    (Broker, "gateway --drain", PLAIN),
    (Server, "retire --dry-run", PLAIN),
    (Server, "retire --deadline", "sed -i s/2h/1s/ example; example"),
];

/// `shared_database`, `ssh_broker`, `second_broker`, `one_name` and `growing_farm` run these, with PostgreSQL, X2Go Client and a second broker.
const ELSEWHERE: [&str; 6] = [
    "--push",
    "move-sessions --dry-run",
    "--broker-url=ssh://",
    "--from broker1",
    "--with-tokens >bundle",
    "--export",
];

#[test]
fn each_example_has_a_step() {
    let mut left = examples();
    let steps = [FIRST_HOSTS, NEW_SERVER, FARM, IN_USE].concat();
    for part in steps.iter().map(|(_, part, _)| *part).chain(ELSEWHERE) {
        take(&mut left, part);
    }
    assert_eq!(left, BTreeSet::new(), "no step runs these");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn each_example_works() {
    let lab = up(2, 1);
    let packages = share_new(&lab);
    let system = system("legacy-12");
    let names = [
        HostName::broker(1),
        HostName::server(1),
        HostName::broker(2),
    ];
    let hosts = names.map(|name| boot(&lab, name, &system));
    for (host, names) in hosts.iter().zip([ON_BROKER, ON_SERVER, ON_BROKER]) {
        install(host, &packages, names);
    }
    let [broker, server, _] = &hosts;
    shell(broker, PROFILE);
    let mut left = examples();
    let mut failures = Vec::new();
    let mut run = |steps: &[Step]| {
        for (host, part, script) in steps {
            let host = &hosts[*host as usize];
            let example = take(&mut left, part);
            let script = format!("{FUNCTIONS}\n{script}");
            if let Err(error) = host.exec(&["sh", "-ec", &script, "step", &example]) {
                let error = format!("{error:#}").replace(FUNCTIONS, "");
                failures.push(format!("{example}{error}\n"));
            }
        }
    };
    run(FIRST_HOSTS);
    let join = join_command(broker, "--any-node --uses 2");
    let token = join.split(' ').find(|word| word.contains('@')).unwrap();
    shell(server, &format!("echo {token} >/root/join-token"));
    run(NEW_SERVER);
    wait_until_ready(broker, "s1");
    run(FARM);
    let _desktop = start_session(&lab, broker);
    run(IN_USE);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn start_session<'a>(lab: &'a Lab, broker: &Booted<'_>) -> Desktop<'a> {
    let mut desktop = Desktop::log_in_without_broker(lab, HostName::server(1), "alice").unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    let list = ["sh", "-ec", "x2gobrokerctl sessions | grep running"];
    wait_until(|| Progress::retry(broker.exec(&list)));
    desktop
}

#[track_caller]
fn take(examples: &mut BTreeSet<String>, part: &str) -> String {
    let found = Vec::from_iter(examples.iter().filter(|it| it.contains(part)).cloned());
    let [example] = found
        .try_into()
        .unwrap_or_else(|found| panic!("{part}: {found:?}"));
    examples.remove(&example);
    example
}

/// Returns the blocks under EXAMPLES in the pages of sections 1 and 8, as a reader sees them.
fn examples() -> BTreeSet<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/man");
    let mut found = BTreeSet::new();
    for page in fs::read_dir(folder)
        .unwrap()
        .map(|page| page.unwrap().path())
        .filter(|page| page.is_file())
    {
        let text = fs::read_to_string(&page).unwrap();
        let is_of_program = page.extension().is_some_and(|section| section != "5");
        let section = text
            .split("\n.SH ")
            .filter(|it| is_of_program && it.starts_with("EXAMPLES"));
        for block in section.flat_map(|section| section.split(".EX\n").skip(1)) {
            let (block, _) = block.split_once(".EE").unwrap();
            let escapes = [
                ("\\-", "-"),
                ("\\(aq", "'"),
                ("\\(dq", "\""),
                ("\\&", ""),
                ("\\e", "\\"),
            ];
            let replace = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
            found.insert(escapes.iter().fold(block.to_owned(), replace));
        }
    }
    found
}

const FUNCTIONS: &str = r#"
    CONFIG=/etc/x2go/x2gobroker.conf AGENT=/etc/x2go/x2gobroker-agentd.toml PID_FILE=/run/x2gobroker/x2gobroker-daemon.pid
    export PATH=$PATH:/usr/sbin
    cd /root
    printf %s "$1" >example
    example() { timeout 100 sh -e ./example; }
    keeps_running() { timeout 5 sh -e ./example && return 1; [ $? = 124 ]; }
    with_session() { sed -i "s/alice-50-[^ ]*/$1/" example; example; }"#;

const PROFILE: &str =
    "sed -i 's/^command=MATE/command=TERMINAL/' /etc/x2go/broker/x2gobroker-sessionprofiles.conf";
