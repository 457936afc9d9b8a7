//! The CA's key on hosts that are retired, revoked or no longer the CA.

use tests::wait::{Progress, wait_until};

use super::rooted_host::{RENEW, RootedHost, assert_same};
use super::two_hosts::{COPY, JOIN, TwoHosts};

const BROKER_WITH_SPARE: &[&str] = &["rm usr/sbin/x2gobroker-agentd", COPY];
const RETIRE: &str = "x2gobroker-retire";
const MEMBERS: &str = "x2gobroker-ca members";

#[test]
fn retirement_deletes_a_key_of_the_ca_only_while_that_ca_answers_elsewhere() {
    let mut hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    assert_refused(&hosts.first, RETIRE, "may be its only key");
    hosts
        .second
        .run("install -D /dev/null var/lib/x2gobroker-ca.new/issuing.key");
    assert_refused(&hosts.second, RETIRE, "x2gobroker-ca.new");
    hosts.second.run("rm -r var/lib/x2gobroker-ca.new");
    hosts.first.ca.kill().unwrap();
    assert_refused(&hosts.second, RETIRE, "no connection to the CA service");
    hosts.second.run("rm -r etc/x2go/pki");
    assert_refused(&hosts.second, RETIRE, "may be its only key");
}

#[test]
fn retired_broker_has_no_key_and_is_no_member() {
    let hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    report_key(&hosts);
    let said = hosts.second.run(RETIRE);
    assert!(said.contains("may still log in as root"), "{said}");
    assert_no_key(&hosts.second);
    let members = hosts.first.run(MEMBERS);
    assert!(!members.contains("second"), "{members}");
}

#[test]
fn retirement_deletes_data_about_users_in_the_configured_and_the_default_state_directory() {
    let hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    let left = hosts.second.run(&format!(
        "printf '[mesh]\nstate-directory = /srv/state\n' >>etc/x2go/x2gobroker.conf
        for name in history history.new group-members group-members.lab browser-tabs known-addresses sessions other; do
            install -D /dev/null srv/state/$name; install -D /dev/null var/lib/x2gobroker/$name
        done
        {RETIRE} >/dev/null 2>&1; echo srv/state/* var/lib/x2gobroker/*"
    ));
    assert_eq!(left.trim(), "srv/state/other var/lib/x2gobroker/other");
}

#[test]
fn retirement_stops_a_keepalived_that_serves_only_the_broker_and_names_another_one() {
    let drop_in = "install -D /dev/null etc/systemd/system/keepalived.service.d/x2gobroker.conf";
    for (step, keeps_running) in [(drop_in, false), (":", true)] {
        let hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
        let said = hosts.second.run(&format!(
            "mkdir etc/keepalived; echo 'virtual_ipaddress {{ 192.0.2.9 }}' >etc/keepalived/keepalived.conf
            touch usr/sbin/keepalived state/keepalived.service; {step}; {RETIRE}"
        ));
        let unit = hosts.second.root.join("state/keepalived.service");
        assert_eq!(unit.exists(), keeps_running);
        assert_eq!(
            said.contains("can still take 192.0.2.9"),
            keeps_running,
            "{said}"
        );
    }
}

#[test]
fn broker_without_its_package_is_told_which_secrets_stay() {
    let hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    let script = format!("rm usr/sbin/x2gobroker-setup; {RETIRE} 2>&1");
    let said = hosts.second.run(&script);
    assert!(said.contains("the broker's HTTPS key"), "{said}");
}

#[test]
fn server_without_its_package_is_not_retired() {
    let hosts = TwoHosts::prepare(&[JOIN, "rm usr/sbin/x2gobroker-agentd"]);
    assert_refused(&hosts.second, RETIRE, "x2gobroker-agent is not installed");
}

#[test]
fn revocation_names_the_holder_of_a_spare_which_can_still_retire() {
    let hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    report_key(&hosts);
    let said = hosts.first.run("x2gobroker-ca revoke second");
    assert!(
        said.contains("second can still issue certificates"),
        "{said}"
    );
    hosts.second.run(RETIRE);
    assert_no_key(&hosts.second);
}

#[test]
fn host_without_the_active_ca_names_it_and_changes_nothing() {
    let mut hosts = TwoHosts::prepare(BROKER_WITH_SPARE);
    let TwoHosts { first, second, .. } = &mut hosts;
    let port = |host: &RootedHost| host.ca_address.replace("127.0.0.1", "");
    assert_refused(second, "x2gobroker-ca revoke first", &port(first));
    let said = second.run("x2gobroker-ca init --farm other; rm -r var/lib/x2gobroker-ca");
    assert!(said.contains("founds another farm"), "{said}");

    first.ca.kill().unwrap();
    second.run("x2gobroker-ca promote");
    // Both hosts have one IP address, so the first host would not find the other port.
    first.run(&format!(
        "echo {} | tee etc/x2go/pki/*/ca-address; mv state/x2gobroker-ca.service run",
        second.ca_address
    ));
    assert_refused(first, "x2gobroker-ca revoke second", &port(second));
    // While its unit counts as running, only the host's certificates tell.
    first.run("mv run/x2gobroker-ca.service state");
    let renew = first.start(RENEW);
    wait_until(|| Progress::retry(first.try_run("grep ^generation etc/x2go/pki/auth/revoked")));
    drop(renew);
    for command in [
        "revoke second",
        "token --any-node",
        "issue --role agent --node s1",
        "rotate",
        "export",
        "export --dir var/lib/x2gobroker-ca",
    ] {
        assert_refused(first, &format!("x2gobroker-ca {command}"), &port(second));
    }
    assert_refused(first, "x2gobroker-setup", "CA is elsewhere");

    assert!(second.run(MEMBERS).contains("key: first"));
    first.run(RETIRE);
    assert_no_key(first);
    assert!(!second.run(MEMBERS).contains("first"));
}

#[test]
fn broker_outside_the_farm_stays_as_it_is() {
    let refused_join = format!(
        "echo other >proc/sys/kernel/hostname; ! {COPY} && echo second >proc/sys/kernel/hostname"
    );
    let hosts = TwoHosts::prepare(&[
        &refused_join,
        RETIRE,
        JOIN,
        "rm etc/x2go/pki/agent/leaf.crt",
        RETIRE,
    ]);
    hosts.second.run("ls state/x2gobroker-daemon.service etc/x2go/broker/ssl/broker.key; ! ls etc/x2go/pki/agent");
}

fn report_key(hosts: &TwoHosts) {
    let _renew = hosts.second.start(RENEW);
    let members = || hosts.first.run(MEMBERS);
    wait_until(|| Progress::when(members().contains("the CA's key: second\n"), members));
}

#[track_caller]
pub(super) fn assert_refused(host: &RootedHost, command: &str, reason: &str) {
    let before = host.snapshot();
    let said = host.try_run(command).unwrap_err();
    assert!(said.contains(reason), "{said}");
    assert_same(&host.snapshot(), &before, &said);
}

#[track_caller]
fn assert_no_key(host: &RootedHost) {
    assert_eq!(
        host.run("grep -rl -e -BEGIN etc var || :; find state -name 'x2gobroker-*.s*'"),
        ""
    );
}
