//! `x2gobroker-agentd --set-up-sshd` and the checks of sshd, with a real sshd and its settings.

use proto::sshd::SshdSettings;
use tests::lab::{Booted, CLIENT_HOST, HostName, Lab, Plan, SERVICE, System};

use tests::wait::{Progress, wait_until};

use crate::units::{install_units, run};

const SERVER: HostName = HostName::server(1);

#[test]
#[ignore = "needs root and X2Go software"]
pub(crate) fn sshd_finds_temporary_keys_after_the_set_up_and_keeps_those_of_a_directory() {
    let lab = &lab_with_key();
    let server = &lab.boot(SERVER).unwrap();

    run(server, START);
    log_in(lab).unwrap_err();
    let report = set_up(server, "files");
    assert!(report.contains("Wrote /etc/ssh/sshd_config.d/01-x2gobroker.conf"));
    log_in(lab).unwrap();
    assert_eq!(set_up(server, "files"), "");

    check_operator_keeps_control(lab, server);

    run(server, USE_DIRECTORY);
    log_in(lab).unwrap();
    let report = set_up(server, "command");
    assert!(report.contains("Wrote /etc/ssh/sshd_config.d/01-x2gobroker.conf"));
    let settings = run(server, "sshd -T");
    let helper = "authorizedkeyscommand /usr/lib/x2go/x2gobroker-authorizedkeys --also";
    assert!(settings.contains(helper), "{settings}");
    log_in(lab).unwrap();
    assert_eq!(set_up(server, "command"), "");

    run(server, AS_BEFORE_THE_DIRECTORY);
    assert!(!run(server, "sshd -T").contains("directory_keys"));
    assert!(set_up(server, "command").contains("Wrote "));
    log_in(lab).unwrap();

    // As on Ubuntu: first while sshd does not run, then while it does.
    run(
        server,
        "systemctl stop ssh; systemctl start ssh.socket; test ! -e /run/sshd",
    );
    for keys in ["files", "command"] {
        assert!(set_up(server, keys).contains("Wrote "));
        log_in(lab).unwrap();
        run(
            server,
            "systemctl is-active ssh.socket ssh; ! journalctl -u ssh | grep fatal",
        );
    }
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn sshd_with_closed_files_or_without_a_directory_gets_advice_that_works() {
    let lab = &lab_with_key();
    let server = &lab.boot(SERVER).unwrap();
    run(server, START);
    set_up(server, "files");
    run(server, &AGENT_WITH_KEYS.replace("ACCOUNT", SERVICE));
    let agent = format!("{}/x2gobroker-agentd", Lab::PROGRAMS);
    let check = |change: &str| run(server, &format!("{change}; {agent} --check 2>&1 || true"));
    let found = check("true");
    assert!(!found.contains("setfacl"), "{found}");
    let found = check("chmod 600 /etc/ssh/sshd_config");
    assert!(
        found.contains("agent can't read /etc/ssh/sshd_config,"),
        "{found}"
    );

    // With the rights of the running agent, sshd finds no file in this directory, and prints its defaults.
    let closed = "chmod 644 /etc/ssh/sshd_config; chmod 700 /etc/ssh/sshd_config.d";
    let found = run(
        server,
        &format!("{closed}; runuser -u {SERVICE} -- {agent} --check 2>&1 || true"),
    );
    assert!(
        found.contains("can't read /etc/ssh/sshd_config.d,"),
        "{found}"
    );
    assert!(!found.contains("sshd does not read"), "{found}");

    run(server, "rm -r /etc/ssh/sshd_config.d; systemctl reload ssh");
    log_in(lab).unwrap_err();
    let advice = run(server, &format!("! {agent} --set-up-sshd 2>&1"));
    let (_, lines) = advice.split_once("reload sshd:\n").expect(&advice);
    let edit = format!("cd /etc/ssh; echo '{lines}' | cat - sshd_config >new; cp new sshd_config");
    run(server, &format!("{edit}; systemctl reload ssh"));
    log_in(lab).unwrap();
    assert_eq!(set_up(server, "files"), "");
}

#[test]
#[ignore = "needs root and X2Go software"]
fn changes_in_files_of_root_reach_the_agent_and_our_file() {
    let lab = &lab_with_key();
    install_units(lab, SERVER);
    let server = &lab.boot(SERVER).unwrap();
    run(server, START);
    set_up(server, "files");
    run(server, &AGENT_WITH_KEYS.replace("ACCOUNT", SERVICE));
    run(server, "systemctl start x2gobroker-sshd-settings.path");
    let write =
        |line: &str| format!("umask 077; echo '{line}' >/etc/ssh/sshd_config.d/50-site.conf");
    let wait_for = |script: &str, expected: &str| {
        wait_until(|| {
            let found = run(server, &format!("{script} 2>&1 || true"));
            Progress::when(found.contains(expected), || {
                found + &server.journal("x2gobroker-sshd-settings").unwrap()
            })
        });
    };

    run(server, &write("AllowTcpForwarding no"));
    let check = format!("runuser -u {SERVICE} -- x2gobroker-agentd --check");
    wait_for(&check, "which X2Go does not work with");

    run(server, &write("AuthorizedKeysFile .ssh/new_keys"));
    wait_for(
        "sshd -T",
        "authorizedkeysfile .ssh/new_keys %h/.x2go/authorized_keys\n",
    );
    log_in(lab).unwrap();

    // The running sshd must get the result, even if it is reloaded before our file has changed.
    run(
        server,
        &format!(
            "{}; systemctl reload ssh",
            write("AuthorizedKeysFile /etc/ssh/keys/%u")
        ),
    );
    wait_until(|| {
        Progress::when(log_in(lab).is_err(), || {
            server.journal("x2gobroker-sshd-settings").unwrap()
        })
    });
}

#[test]
#[ignore = "needs root and X2Go software"]
fn socket_of_sshd_stays_open_with_one_restart_for_each_change() {
    let lab = &lab_with_key();
    install_units(lab, SERVER);
    let server = &lab.boot(SERVER).unwrap();
    run(server, START);
    // Without a long interval, the result would depend on the speed of this machine.
    extend_unit(
        server,
        "[Unit]\nStartLimitIntervalSec=1h\n[Service]\nExecStartPre=sh -c 'echo >>/run/starts'",
    );
    run(server, USE_SOCKET);
    run(
        server,
        "systemctl start x2gobroker-sshd-settings.path; systemctl reset-failed ssh",
    );
    let use_up_starts = "for _ in 1 2 3 4 5; do systemctl restart ssh; done; : >/run/starts";
    run(server, use_up_starts);
    for (keys, n_starts) in [("files", "1"), ("files", "1"), ("command", "2")] {
        set_up(server, keys);
        let count = "systemctl start x2gobroker-sshd-settings; wc -l </run/starts";
        assert_eq!(run(server, count).trim(), n_starts, "{keys}");
    }
    set_up(server, "files");
    run(server, use_up_starts);
    log_in(lab).unwrap();
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn previous_settings_return_if_sshd_fails_with_the_new_ones() {
    let lab = &lab_with_key();
    install_units(lab, SERVER);
    let server = &lab.boot(SERVER).unwrap();
    run(server, START);
    set_up(server, "files");
    let own_files = || run(server, "cat /etc/ssh/sshd_config.d/01-*");
    let before = own_files();
    let fails_with = |expected: &str| {
        let said = run(
            server,
            "echo 'keys = \"command\"' >/etc/x2go/x2gobroker-agentd.toml; ! x2gobroker-agentd --set-up-sshd 2>&1",
        );
        assert!(said.contains(expected), "{said}");
        assert_eq!(own_files(), before);
        log_in(lab).unwrap();
    };

    let pending = "/etc/ssh/sshd_config.d/50-site.conf";
    run(
        server,
        &format!("echo ListenAddress 10.77.0.250 >{pending}"),
    );
    fails_with("no ListenAddress");
    run(server, &format!("rm {pending}"));

    // systemctl reports success for this reload.
    let is_new = "grep -q KeysCommand /etc/ssh/sshd_config.d/01-x2gobroker.conf";
    extend_unit(
        server,
        &format!(
            "[Service]\nExecReload=\nExecReload=sh -c '{is_new} && kill -STOP $MAINPID || (kill -HUP $MAINPID; kill -CONT $MAINPID)'"
        ),
    );
    fails_with("sshd does not answer\nsshd runs with its previous settings");

    extend_unit(
        server,
        &format!("[Service]\nExecStartPre=sh -c '! {is_new}'"),
    );
    run(server, USE_SOCKET);
    log_in(lab).unwrap();
    fails_with("sshd runs with its previous settings");
    run(server, "systemctl is-active ssh.socket");
}

#[test]
#[ignore = "needs root and X2Go software"]
fn broker_learns_the_port_on_which_systemd_listens_for_sshd() {
    let lab = &lab_with_key();
    install_units(lab, SERVER);
    let host = &lab.boot(SERVER).unwrap();
    run(host, START);
    run(
        host,
        "mkdir /etc/systemd/system/ssh.socket.d
        printf '[Socket]\nListenStream=\nListenStream=2222\n' >/etc/systemd/system/ssh.socket.d/port.conf
        systemctl daemon-reload",
    );
    let save = "systemctl start x2gobroker-daemon-sshd; cat /run/x2gobroker-daemon-sshd/rules";
    let saved_ports = || Vec::from_iter(SshdSettings::parse(&run(host, save)).ports());
    assert_eq!(saved_ports(), [22]);
    run(host, USE_SOCKET);
    assert_eq!(saved_ports(), [22, 2222]);
}

#[test]
#[ignore = "needs root and X2Go software"]
fn only_root_chooses_the_key_files_of_sshd() {
    let lab = &lab_with_key();
    install_units(lab, SERVER);
    let server = &lab.boot(SERVER).unwrap();
    run(server, START);
    set_up(server, "files");
    run(server, &AGENT_WITH_KEYS.replace("ACCOUNT", SERVICE));
    let key_files = || run(server, "sshd -T -C user=root | grep ^authorizedkeysfile");
    let before = key_files();
    for file in ["/srv/keys", ".ssh/other", "%h/.x2go/site"] {
        run(
            server,
            &format!("echo {file} >/var/lib/x2gobroker-agent/key-files"),
        );
        let said = run(
            server,
            "x2gobroker-agentd --set-up-sshd 2>&1 || echo failed",
        );
        assert_eq!(key_files(), before);
        assert!(
            said.contains("--key-file FILE") && said.contains("failed"),
            "{said}"
        );
    }
    run(
        server,
        "! x2gobroker-agentd --set-up-sshd --key-file 'a /srv/keys'",
    );
    run(
        server,
        &format!("mv {TEMPORARY_KEYS} /home/alice/.x2go/site"),
    );
    log_in(lab).unwrap_err();
    run(
        server,
        "x2gobroker-agentd --set-up-sshd --key-file %h/.x2go/site",
    );
    assert_eq!(set_up(server, "files"), "");
    log_in(lab).unwrap();
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn doctor_says_what_an_enforcing_selinux_is_likely_to_refuse() {
    let lab = &lab_with_key();
    let programs = Lab::PROGRAMS;
    for (mode, keys, expected) in [
        (0, "command", None),
        (1, "command", Some("from asking the agent")),
        (1, "files", Some("use_nfs_home_dirs")),
    ] {
        // Only the file by which the kernel tells the mode.
        let script = format!(
            "mount -t tmpfs none /sys/fs; mkdir /sys/fs/selinux; printf {mode} >/sys/fs/selinux/enforce
             echo 'keys = \"{keys}\"' >/etc/x2go/x2gobroker-agentd.toml
             ln -sf {programs}/x2gobroker-agentd /usr/sbin
             {programs}/x2gobrokerctl doctor || true"
        );
        let argv = ["unshare", "--mount", "sh", "-ec", &script];
        let found = lab.exec(SERVER, "root", &argv).unwrap();
        let note = found.lines().find(|line| line.starts_with("note: SELinux"));
        assert_eq!(note.is_some(), expected.is_some(), "{found}");
        assert!(found.contains(expected.unwrap_or_default()), "{found}");
    }
}

/// Returns a lab with one server, on which alice has a temporary key.
fn lab_with_key() -> Lab {
    let plan = Plan {
        brokers: 0,
        servers: 1,
        system: System::Debian12,
    };
    let lab = Lab::up(plan, &tests::binaries::folder().unwrap()).unwrap();
    let create_key = "ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cat ~/.ssh/*.pub";
    let create_key = format!("mkdir -p ~/.ssh; {create_key}");
    let key = lab.exec(CLIENT_HOST, "alice", &["sh", "-ec", &create_key]);
    lab.write(SERVER, "alice", TEMPORARY_KEYS, &key.unwrap())
        .unwrap();
    // That of the lab is no service of systemd.
    lab.exec(SERVER, "root", &["pkill", "sshd"]).unwrap();
    lab
}

/// Ends with the settings as before.
fn check_operator_keeps_control(lab: &Lab, server: &Booted<'_>) {
    let agent = format!("{}/x2gobroker-agentd", Lab::PROGRAMS);
    let failure = |script: &str| format!("{:#}", server.exec(&["sh", "-c", script]).unwrap_err());
    let set_up_fails = || failure(&format!("{agent} --set-up-sshd >&2"));
    let own = "/etc/ssh/sshd_config.d/01-x2gobroker.conf";
    let before = run(server, &format!("cat {own}"));

    run(
        server,
        "echo 'NoSuchSetting yes' >/etc/ssh/sshd_config.d/50-site.conf",
    );
    assert!(set_up_fails().contains("NoSuchSetting"));
    assert_eq!(run(server, &format!("cat {own}")), before);

    run(
        server,
        "echo 'AuthorizedKeysFile /etc/ssh/keys/%u' >/etc/ssh/sshd_config.d/50-site.conf",
    );
    let refused = set_up_fails();
    assert!(
        refused.contains("Removed ") && refused.contains("keys = \"command\""),
        "{refused}"
    );
    run(
        server,
        "sshd -T | grep -x 'authorizedkeysfile /etc/ssh/keys/%u'",
    );
    log_in(lab).unwrap_err();

    let state = "/var/lib/x2gobroker-agent";
    run(
        server,
        &format!(
            "rm /etc/ssh/sshd_config.d/50-site.conf; mkdir -p {state}; echo %h/keys-%G >{state}/key-files"
        ),
    );
    let refused = set_up_fails();
    assert!(refused.contains("sshd knows neither %G"), "{refused}");
    assert_eq!(
        run(server, &format!("rm {state}/key-files; cat {own}")),
        before
    );
    log_in(lab).unwrap();
}

/// Changes the settings of sshd for this way of temporary keys. Returns what was done.
fn set_up(server: &Booted<'_>, keys: &str) -> String {
    let configure = format!("echo 'keys = \"{keys}\"' >/etc/x2go/x2gobroker-agentd.toml");
    let set_up = format!("{}/x2gobroker-agentd --set-up-sshd", Lab::PROGRAMS);
    run(server, &format!("{configure}; {set_up}"))
}

/// Replaces the drop-in for the unit of sshd.
fn extend_unit(server: &Booted<'_>, lines: &str) {
    let folder = "/run/systemd/system/ssh.service.d";
    let script =
        format!("mkdir -p {folder}; echo \"$1\" >{folder}/test.conf; systemctl daemon-reload");
    server.exec(&["sh", "-ec", &script, "sh", lines]).unwrap();
}

/// Logs alice in with her key.
fn log_in(lab: &Lab) -> anyhow::Result<String> {
    // After a reload, sshd does not listen for a moment.
    let options = [
        "-oBatchMode=yes",
        "-oStrictHostKeyChecking=no",
        "-oConnectionAttempts=60",
    ];
    let host = SERVER.to_string();
    let argv = [&["ssh"], &options[..], &[&host, "true"]].concat();
    lab.exec(CLIENT_HOST, "alice", &argv)
}

const USE_SOCKET: &str = "systemctl stop ssh; systemctl start ssh.socket";

const TEMPORARY_KEYS: &str = "/home/alice/.x2go/authorized_keys";

/// The hosts of a lab include no settings of this machine.
const START: &str = "
    rm -f /etc/ssh/sshd_config.d/*
    sed -i 's/^#Include /Include /' /etc/ssh/sshd_config
    install -D -m 755 /opt/under-test/x2gobroker-authorizedkeys -t /usr/lib/x2go
    useradd --system x2gobroker-keys
    systemctl start ssh systemd-user-sessions";

/// The files of an agent that has installed a key. `sshd -T` takes its private key as host key.
const AGENT_WITH_KEYS: &str = "
    mkdir -p /etc/x2go/pki/agent /var/lib/x2gobroker-agent
    ssh-keygen -q -t ecdsa -N '' -f /etc/x2go/pki/agent/leaf.key
    echo %h/.x2go/authorized_keys >/var/lib/x2gobroker-agent/key-files
    chmod -R a+rX /etc/x2go/*.toml /etc/ssh/sshd_config*
    chmod 755 /etc/x2go /etc/x2go/pki
    chown -R ACCOUNT /etc/x2go/pki/agent /var/lib/x2gobroker-agent";

/// Now sshd finds the key only through a program, like that of FreeIPA.
const USE_DIRECTORY: &str = "
    rm /etc/ssh/sshd_config.d/01-x2gobroker.conf
    mv /home/alice/.x2go/authorized_keys /etc/directory
    chmod 644 /etc/directory
    printf '#!/bin/sh\\ncat /etc/directory\\n' >/usr/bin/directory_keys
    chmod 755 /usr/bin/directory_keys
    cd /etc/ssh/sshd_config.d
    echo 'AuthorizedKeysCommand /usr/bin/directory_keys' >04-directory.conf
    echo 'AuthorizedKeysCommandUser nobody' >>04-directory.conf
    systemctl reload ssh";

/// Our file as it is if the host gets its directory only after the set-up.
const AS_BEFORE_THE_DIRECTORY: &str = "
    sed -i 's|--also /usr/bin/directory_keys ||' /etc/ssh/sshd_config.d/01-x2gobroker.conf";
