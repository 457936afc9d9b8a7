//! The commands that change a host are previewed, repeated, interrupted after each step, and undone.

mod brokers;
mod certificates;
mod copies;
mod host_keys;
mod removed_brokers;
mod retirement;
mod rooted_host;
mod saved_usage;
mod sshd;
mod two_hosts;

use std::fs;

use rooted_host::{RootedHost, assert_same};
use two_hosts::{COPY, JOIN, TwoHosts};

/// Scripts that make different sites of a new host, each with a part of what its first join prints.
const SERVERS: [(&str, &str); 6] = [
    ("", "Set keys = \"command\""),
    ("printf 'AuthorizedKeysCommand /bin/sss\nAuthorizedKeysCommandUser nobody\n' >etc/ssh/sshd_config.d/04-ipa.conf", "Wrote /etc/ssh"),
    ("rmdir etc/ssh/sshd_config.d; : >etc/ssh/sshd_config", "write these lines at the top"),
    ("echo Nonsense yes >>etc/ssh/sshd_config", "can't log in with temporary keys yet"),
    (
        "mv etc/ssh/sshd_config etc/ssh/site; printf 'Include site\nAuthorizedKeysFile /etc/keys/%%u\n' >etc/ssh/sshd_config",
        "Set keys = \"command\"",
    ),
    (
        "(cd etc/x2go; echo 'max_sessions = 3' >site.toml; ln -s site.toml x2gobroker-agentd.toml; chmod 640 site.toml
        mv x2goagent.options site.options; ln -s site.options x2goagent.options; echo agent-startup-time=30 >x2goserver.conf)",
        "in /etc/x2go/site.toml",
    ),
];

/// A running agent would be needed to give up the certificate.
const LOSE_CERTIFICATE: &str = "rm etc/x2go/pki/agent/leaf.* etc/x2go/pki/agent/ca-address";
const LEAVE: &str = "x2gobroker-agentd --leave";
/// `--leave` would take them from this machine.
const NAME_SERVER: &str = "printf 'node = \"second\"\nsession_database = \"/sessions\"\n' >>etc/x2go/x2gobroker-agentd.toml";
const REMOVE: &str = "x2gobroker-agentd --package removing";
const REINSTALL: &str = "x2gobroker-agentd --package installed";

/// Checks a command on hosts on which these scripts have run. Returns its output.
fn check(preparation: &[&str], command: &str) -> String {
    let mut hosts = TwoHosts::prepare(preparation);
    let host = &hosts.second;
    let state = || (host.snapshot(), host.run("cat run/starts"));
    let assert_no_change = |command: &str| {
        let before = state();
        let printed = host.run(command);
        let after = state();
        assert_same(&after.0, &before.0, &format!("after {command}: {printed}"));
        assert_eq!(after.1, before.1, "{command} has started services");
    };
    assert_no_change(&format!("{command} --dry-run"));
    let printed = host.run(command);
    assert_no_change(command);
    let expected = host.outline();
    assert_eq!(expected.get("var/lib/x2gobroker-setup/unfinished"), None);
    for n_changes in 1.. {
        hosts.replace_second(preparation);
        let Err(said) = hosts
            .second
            .try_run(&format!("{command} --stop-after {n_changes}"))
        else {
            assert!(n_changes > 1, "{command} has nothing to interrupt");
            break;
        };
        assert!(said.contains("interrupted before"), "{said}");
        hosts.second.run(command);
        assert_same(
            &hosts.second.outline(),
            &expected,
            &format!("{preparation:?}, {command}: {said}"),
        );
    }
    printed
}

#[test]
fn first_host_is_the_same_after_any_interruption() {
    let printed = check(&[], "x2gobroker-setup --address $CA --browser-desktops");
    assert!(
        printed.contains("runs as the user x2gobroker-agent"),
        "{printed}"
    );
}

#[test]
fn further_broker_is_the_same_after_any_interruption() {
    let without_agent = "rm usr/sbin/x2gobroker-agentd";
    check(&[without_agent], COPY);
    let other_port = "echo DAEMON_BIND_ADDRESS=[::]:1 >>etc/x2go/broker/defaults.conf; sed -i /8443/d etc/x2go/broker/defaults.conf
        $PWD/usr/bin/systemctl restart x2gobroker-daemon.service";
    let printed = check(
        &[without_agent, COPY, other_port],
        &format!("{COPY} --overwrite"),
    );
    assert!(printed.contains("Restarted x2gobroker-daemon"), "{printed}");
}

#[test]
fn each_kind_of_server_is_the_same_after_any_interruption() {
    for (site, expected) in SERVERS {
        let printed = check(&[site], JOIN);
        assert!(printed.contains(expected), "{site}: {printed}");
    }
}

#[test]
fn accounts_are_the_same_after_any_interruption() {
    check(&[JOIN], "x2gobroker-setup --separate-accounts");
    check(
        &["x2gobroker-setup --separate-accounts"],
        "x2gobroker-setup --share-account",
    );
}

#[test]
fn join_separates_the_accounts_with_the_second_role_in_either_order() {
    let hosts = TwoHosts::prepare(&[]);
    for (name, roles) in [("b1", ["broker", "agent"]), ("b2", ["agent", "broker"])] {
        let host = RootedHost::create(&hosts.site, name);
        let is_separated = roles.map(|role| {
            let token = format!("x2gobroker-ca token --node {name} --address $CA --role {role}");
            fs::write(host.root.join("run/token"), hosts.first.run(&token)).unwrap();
            host.run(JOIN).contains("runs as the user x2gobroker-agent")
        });
        assert_eq!(is_separated, [false, true], "{roles:?}");
    }
}

#[test]
fn leaving_and_package_scripts_are_the_same_after_any_interruption() {
    check(&[JOIN, NAME_SERVER, LOSE_CERTIFICATE], LEAVE);
    check(&[JOIN], REMOVE);
    check(&[JOIN, REMOVE], REINSTALL);
}

#[test]
fn retired_host_is_the_same_after_any_interruption() {
    check(&[COPY, LOSE_CERTIFICATE], "x2gobroker-retire");
}

#[test]
fn leaving_restores_the_files_of_each_site_and_a_reinstallation_restores_ours() {
    for (site, _) in SERVERS {
        let hosts = TwoHosts::prepare(&[site, NAME_SERVER]);
        let settings = || {
            let mut files = hosts.second.snapshot();
            files.retain(|name, _| name.starts_with("etc") && !name.contains("/pki"));
            files
        };
        let before = settings();
        hosts.second.run(JOIN);
        let joined = settings();
        hosts.second.run(&format!(
            "{REMOVE}; ! grep x2gobroker state/ssh.service etc/x2go/x2goagent.options"
        ));
        hosts.second.run(REINSTALL);
        assert_same(&settings(), &joined, site);
        hosts.second.run(&format!(
            "{LOSE_CERTIFICATE}; {LEAVE}; ! grep x2gobroker state/ssh.service"
        ));
        assert_same(&settings(), &before, site);
    }
}

#[test]
fn leaving_keeps_later_edits() {
    let edit = "sed -i s/60/90/ etc/x2go/x2goserver.conf; echo X2GO_PORT=7 >>etc/x2go/x2goagent.options
        sed -i s/command/files/ etc/x2go/x2gobroker-agentd.toml; echo MaxStartups 50 >>etc/ssh/sshd_config.d/01-x2gobroker.conf";
    let hosts = TwoHosts::prepare(&[JOIN, NAME_SERVER, edit, LOSE_CERTIFICATE, LEAVE]);
    assert_eq!(
        hosts.second.run(
            "cd etc; cat x2go/x2goserver.conf x2go/x2goagent.options ssh/*/*; head -n 1 x2go/*.toml"
        ),
        "[x2gocleansessions]\nagent-startup-time=90\n# Options of the site\nX2GO_PORT=7\nMaxStartups 50\nkeys = \"files\"\n"
    );
}

#[test]
fn removal_of_the_package_keeps_the_lines_of_the_operator_in_force() {
    let file = "etc/ssh/sshd_config.d/01-x2gobroker.conf";
    let edit = format!("echo PasswordAuthentication no >>{file}");
    let hosts = TwoHosts::prepare(&[JOIN, &edit]);
    let after = |script: &str| {
        hosts
            .second
            .run(&format!("{script} >/dev/null 2>&1; cat {file}"))
    };
    let joined = after("true");
    assert_eq!(after(REMOVE), "PasswordAuthentication no\n");
    let second_edit = format!("echo MaxStartups 50 >>{file}; {REINSTALL}");
    assert_eq!(after(&second_edit), joined + "MaxStartups 50\n");
}

#[test]
fn first_join_is_completed_once_the_agent_can_plan_it() {
    let config = "etc/x2go/x2gobroker-agentd.toml";
    let hosts = TwoHosts::prepare(&[&format!("echo nonsense >{config}; {JOIN}; rm {config}")]);
    let said = hosts.second.run(JOIN);
    assert!(
        said.contains("Set keys") && said.contains("Added a line"),
        "{said}"
    );
}

#[test]
fn new_secret_for_sign_on_drops_no_restriction() {
    let hosts = TwoHosts::prepare(&[]);
    let file = "etc/x2go/broker/sign-on.toml";
    let write = format!(
        "printf '%s = \"%s\"\n' issuer https://id.test client-id x2go client-secret old public-url https://desk.test \
         claim sub >{file}; echo 'require = [\"hd=example.org\"]' >>{file}"
    );
    let set_up = "x2gobroker-setup sign-on --dry-run --issuer https://id.test --client-id x2go --claim sub \
        --public-url https://desk.test";
    for (change, expected) in [
        ("chmod 600", "--require hd=example.org; repeat that"),
        ("chmod 644", "--require hd=example.org; repeat that"),
        ("echo nonsense >>", "sign-on --off"),
    ] {
        let script = format!("{write}; {change} {file}; {set_up}");
        let said = hosts.first.try_run(&script).unwrap_err();
        assert!(said.contains(expected), "{change}: {said}");
    }
}

#[test]
fn failed_transaction_is_undone() {
    let use_files = "sed -i s/command/files/ etc/x2go/x2gobroker-agentd.toml";
    for (preparation, failing, command, expected) in [
        (
            &[JOIN, use_files][..],
            "ssh.service",
            "x2gobroker-agentd --set-up-sshd",
            "runs with its previous settings",
        ),
        (
            &[JOIN],
            "x2gobroker-agentd.service",
            "x2gobroker-setup --separate-accounts",
            "was undone",
        ),
        (&[], "check-config", COPY, "keeps its earlier files"),
    ] {
        let hosts = TwoHosts::prepare(preparation);
        let before = hosts.second.snapshot();
        let said = hosts
            .second
            .try_run(&format!(": >run/{failing}.fails; {command}"))
            .unwrap_err();
        assert!(said.contains(expected), "{said}");
        // An account is removed only by a purge.
        hosts
            .second
            .run("rm -f state/x2gobroker-agent:x2gobroker-agent");
        assert_same(&hosts.second.snapshot(), &before, &said);
    }
}
