//! A farm of x2gobroker 0.0.4.3 behind NAT goes through docs/migration.md.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Lab, Login};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{
    boot, install, join_command, list_sessions, shell, system, up, wait_until_ready,
};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn suspended_session_resumes_after_each_step() {
    let lab = up(1, 1);
    let packages = share_new(&lab);
    let system = system("legacy-12");
    let (broker, server) = (HostName::broker(1), HostName::server(1));
    // Only the client has a route to this address.
    let route = format!("ip route add 192.0.2.1 via {}", Lab::address(server));
    for (host, script) in [
        (server, "ip address add 192.0.2.1 dev lo"),
        (CLIENT_HOST, &route),
    ] {
        lab.exec(host, "root", &["sh", "-ec", script]).unwrap();
    }
    let (broker, server) = (boot(&lab, broker, &system), boot(&lab, server, &system));
    shell(&broker, ORIGINAL_BROKER);
    wait_until(|| Progress::retry(list_sessions(&broker)));
    shell(&server, ORIGINAL_SERVER);
    shell(&broker, "ssh-keyscan s1 >~x2gobroker/.ssh/known_hosts");
    let session = use_and_suspend(&lab, &server);
    let resumes = |step: &str| assert_eq!(use_and_suspend(&lab, &server), session, "{step}");

    install(&broker, &packages, &["common", "daemon"]);
    resumes("new broker");

    install(&broker, &packages, &["ca"]);
    shell(
        &broker,
        "x2gobroker-ca init --farm office; systemctl enable --now x2gobroker-ca",
    );
    shell(
        &broker,
        &join_command(&broker, "--role broker --node broker1"),
    );
    resumes("joined broker");

    install(&server, &packages, &["common", "agent"]);
    resumes("new agent");
    shell(&server, &join_command(&broker, "--node s1"));
    let operator = join_command(&broker, "--role operator --node broker1");
    shell(&broker, &operator);
    wait_until_ready(&broker, "s1");
    resumes("joined server");
}

/// Has the transitional packages replace those of 0.0.4.3, as `apt upgrade` does with our repository.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn packages_with_the_old_names_keep_the_new_broker() {
    let lab = up(1, 0);
    let packages = share_new(&lab);
    let broker = boot(&lab, HostName::broker(1), &system("legacy-12"));
    shell(&broker, ORIGINAL_BROKER);
    shell(
        &broker,
        "apt-get install --yes x2gobroker-ssh x2gobroker-loadchecker x2gobroker-wsgi",
    );
    shell(
        &broker,
        "dpkg-statoverride --force-all --add x2gobroker root 4550 /usr/bin/x2gobroker-ssh",
    );
    let ours = "$(ls ./*_all.deb | grep -v browser) ./*-common_*.deb ./*-daemon_*.deb";
    shell(
        &broker,
        &format!("cd {packages}; apt-get install --yes {ours}"),
    );
    shell(
        &broker,
        "apt-get install --yes x2gobroker x2gobroker-authservice x2gobroker-ssh x2gobroker-wsgi",
    );
    let answer = list_sessions(&broker).unwrap();
    assert!(answer.contains("name=Desktop\n"), "{answer}");
    let mode = shell(&broker, "stat --format='%a %U' /usr/bin/x2gobroker-ssh");
    assert_eq!(mode, "755 root\n");
    shell(&broker, "! pgrep -f '[x]2gobroker-loadchecker'");
    shell(
        &broker,
        "apt-get purge --yes x2gobroker x2gobroker-authservice x2gobroker-ssh x2gobroker-wsgi",
    );
    shell(
        &broker,
        "systemctl restart x2gobroker-authservice x2gobroker-daemon",
    );
    assert!(list_sessions(&broker).unwrap().contains("name=Desktop\n"));
}

/// Logs alice in with X2Go Client, which resumes only a session that the broker names. Returns the ID of her session.
fn use_and_suspend(lab: &Lab, server: &Booted<'_>) -> String {
    let mut desktop = Desktop::log_in(lab, Login::new("alice", "Desktop")).unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    let list = || shell(server, "runuser -l alice -c x2golistsessions");
    let listed = list();
    assert_eq!(listed.lines().count(), 1, "{listed}");
    let session = listed.split('|').nth(1).unwrap().to_owned();
    shell(
        server,
        &format!("runuser -l alice -c 'x2gosuspend-session {session}'"),
    );
    wait_until(|| Progress::when(list().contains("|S|"), list));
    session
}

const ORIGINAL_BROKER: &str = r"
    apt-get install --yes x2gobroker-daemon x2gobroker-authservice
    x2gobroker-keygen
    cd /etc/x2go/broker
    printf '[daemon]\nDAEMON_BIND_ADDRESS=0.0.0.0:8080\n' >defaults.conf
    printf '%s\n' [desktop] name=Desktop 'host=s1 (192.0.2.1)' command=TERMINAL user=BROKER_USER sound=false print=false \
        fstunnel=false broker-agent-query-mode=SSH usebrokerpass=true >x2gobroker-sessionprofiles.conf
    systemctl restart x2gobroker-authservice x2gobroker-daemon";

const ORIGINAL_SERVER: &str = r"
    apt-get install --yes x2gobroker-agent
    x2gobroker-pubkeyauthorizer --broker-url http://broker1:8080/pubkeys/";
