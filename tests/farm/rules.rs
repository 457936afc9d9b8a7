//! Limits and roles that an admin sets on one broker, on hosts with our packages. One server has the released version.

use tests::lab::{Booted, Desktop, HostName, Login};

use crate::packaged_hosts::{
    ON_BROKER, ON_FURTHER_BROKER, ON_SERVER, allow_ssh, boot, boot_installed, install,
    join_command, shell, system, up, wait_for_text, wait_until_ready,
};
use crate::versions::share_released;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn limits_and_roles_from_one_broker_hold_on_all_servers() {
    let lab = up(2, 2);
    let new = |name, packages| boot_installed(&lab, name, SYSTEM, packages);
    let first = &new(HostName::broker(1), ON_BROKER);
    let second = &new(HostName::broker(2), ON_FURTHER_BROKER);
    let server = &new(HostName::server(1), ON_SERVER);
    allow_ssh(first, second);
    allow_ssh(second, first);
    shell(first, SET_UP);
    shell(second, "x2gobroker-setup --from broker1");
    let join = join_command(first, "--role agent --any-node --uses 2");
    shell(server, &join);
    wait_until_ready(first, "s1");
    let mut client = Desktop::log_in(&lab, Login::new("alice", "Desktop")).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();

    shell(first, ADD_RULES);
    let status = "x2gobrokerctl status s1";
    let shown = wait_for_text(first, status, "idle limit: 30s for profile farm");
    assert!(shown.contains("help desk: users") && shown.contains("suspended limit: 14d"));
    let checked = "x2gobrokerctl check-login bob --all 2>&1 || :";
    wait_for_text(first, checked, "idle limit 30s, suspended limit 14d");
    wait_for_text(first, "x2gobrokerctl sessions", "suspended");

    let old = &boot(&lab, HostName::server(2), &system(SYSTEM));
    install(old, &share_released(&lab), ON_SERVER);
    shell(old, &join);
    check_released_agent(first);
    check_brokers_that_disagree(first, second, server);
}

fn check_released_agent(broker: &Booted<'_>) {
    wait_until_ready(broker, "s2");
    let too_old = "s2: this server's agent is too old for the limits of the profiles";
    wait_for_text(broker, DOCTOR, too_old);
    let said = shell(broker, "! x2gobrokerctl drain --all --from 10d 2>&1");
    assert!(said.contains("s1 is ready, drain planned") && said.contains("too old for planned"));
    wait_for_text(broker, DOCTOR, &format!("{too_old} and for planned drains"));
    let status = shell(broker, "x2gobrokerctl status --node s2");
    assert!(status.starts_with("s2: ready\n"), "{status}");
}

fn check_brokers_that_disagree(first: &Booted<'_>, second: &Booted<'_>, server: &Booted<'_>) {
    let set_limit = |host, limit: &str| {
        let edit =
            format!("sed -i 's/^broker-idle-limit=.*/broker-idle-limit={limit}/' {PROFILES}");
        shell(host, &edit);
    };
    let wait_for_limit = |limit: &str| {
        let expected = format!("idle limit: {limit} for profile farm");
        wait_for_text(first, "x2gobrokerctl status s1 2>&1 || :", &expected);
    };
    shell(server, "systemctl stop x2gobroker-agentd");
    set_limit(first, "1h");
    set_limit(second, "8h");
    shell(server, "systemctl start x2gobroker-agentd");
    wait_for_limit("8h");
    shell(second, "systemctl stop 'x2gobroker-daemon.*'");
    wait_for_text(first, DOCTOR, "from broker2 still decide here");
    shell(first, "x2gobrokerctl revoke broker2");
    wait_for_limit("1h");
}

const SYSTEM: &str = "desktops-13";
const DOCTOR: &str = "x2gobrokerctl doctor --all || :";
const PROFILES: &str = "/etc/x2go/broker/x2gobroker-sessionprofiles.conf";

const SET_UP: &str = r"
    x2gobroker-setup
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    sed -i 's/^command=MATE/command=xterm\nrootless=false\nprint=false\nfstunnel=false/' x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-daemon";

const ADD_RULES: &str = r"
    cd /etc/x2go
    sed -i 's/^.DEFAULT.$/&\nbroker-suspended-limit=14d/; s/^.farm.$/&\nbroker-idle-limit=30s/' broker/x2gobroker-sessionprofiles.conf
    printf '[operators]\ngroup = x2gobroker-operators\nhelp-desk-group = users\n' >>x2gobroker.conf
    x2gobrokerctl push";
