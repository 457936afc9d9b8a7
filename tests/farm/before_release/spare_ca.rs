//! A farm from our packages loses its first host, and its admin follows the manual.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tests::lab::{Booted, HostName};
use tests::wait::{Progress, wait_for};

use super::growing_farm::SetOnDrop;
use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, allow_ssh, boot, boot_installed, install, join_command, shell, system,
    up, wait_until_ready,
};
use crate::versions::share_released;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn farm_outlives_the_host_of_its_ca() {
    let lab = up(2, 4);
    let new_host = |name, packages| boot_installed(&lab, name, "ready-12", packages);
    let [first, second] = [1, 2].map(|number| new_host(HostName::broker(number), ON_BROKER));
    let [s1, s2, s3] = [1, 2, 3].map(|number| new_host(HostName::server(number), ON_SERVER));
    let older = boot(&lab, HostName::server(4), &system("ready-12"));
    install(&older, &share_released(&lab), ON_SERVER);
    shell(&first, SET_UP);
    allow_ssh(&second, &first);
    shell(&second, "x2gobroker-setup --from broker1");
    wait_for_output(&second, DOCTOR, "no broker has a spare CA");
    type_in(&second, "x2gobroker-setup --from broker1 --spare-ca");
    shell(
        &second,
        "! runuser -u x2gobroker cat /var/lib/x2gobroker-spare-ca/ca.pem && ! systemctl is-active x2gobroker-ca",
    );
    // The spare knows none of them.
    let join = join_command(&first, "--any-node --uses 3");
    for (server, name) in [(&s1, "s1"), (&s2, "s2"), (&older, "s4")] {
        shell(server, &join);
        wait_until_ready(&second, name);
    }
    shell(&first, "tar c -C / var/lib/x2gobroker-ca >/lab/old-ca.tar");
    assert!(!shell(&second, DOCTOR).contains("spare"));
    assert!(shell(&second, "! x2gobroker-ca promote 2>&1").contains("still answers"));

    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let _done = SetOnDrop(&is_done);
        scope.spawn(|| log_in_until(&second, &is_done));
        drop(first);
        let said = wait_for_output(&second, DOCTOR, "broker2, s1, s2, s4: ");
        println!("{said}");
        assert_eq!(said.matches("logins fail from").count(), 1);
        shell(
            &second,
            "curl -sS localhost:7466/metrics | grep 'ca_outage_deadline_seconds{ca=\"broker1:7467'",
        );
        shell(&s2, "systemctl stop x2gobroker-renew");
        type_in(&second, "x2gobrokerctl promote");
        shell(&s2, "systemctl start x2gobroker-renew");
        assert!(shell(&older, &join_command(&second, "--any-node")).contains("already a member"));
        shell(&s3, &join_command(&second, "--any-node"));

        let first = new_host(HostName::broker(1), ON_BROKER);
        check_return_of_old_ca(&first);
        allow_ssh(&first, &second);
        type_in(
            &first,
            "x2gobroker-setup --from broker2 --replace --spare-ca",
        );
        for member in [
            "broker node=broker2",
            "auth node=broker2",
            "agent node=s1",
            "agent node=s2",
        ] {
            let second_line = format!(
                "journalctl -u x2gobroker-ca | grep 'certificate issued role={member}' | sed -n 2p"
            );
            wait_for_output(&second, &second_line, "issued");
        }
        wait_for_output(
            &second,
            "journalctl -u x2gobroker-ca",
            "certificate issued role=agent node=s4",
        );
        wait_until_ready(&first, "s3");
        assert!(
            select(&first, "alice").contains("SERVER:s")
                && !select(&first, "carol").contains("SERVER:s")
        );
        assert!(!wait_for_output(&first, DOCTOR, "No problems found").contains("spare"));
    });
}

/// The old CA neither makes the new host a broker for everybody, nor serves beside its successor.
fn check_return_of_old_ca(host: &Booted<'_>) {
    let said = shell(host, "tar x -C / </lab/old-ca.tar; ! x2gobroker-setup 2>&1");
    assert!(said.contains("--from broker2"), "{said}");
    shell(
        host,
        "! systemctl start x2gobroker-ca && systemctl is-failed x2gobroker-ca",
    );
    assert!(shell(host, "! x2gobroker-ca members 2>&1").contains("superseded"));
}

fn type_in(host: &Booted<'_>, command: &str) {
    assert!(include_str!("../../../docs/certificates.md").contains(command));
    println!("# {command}\n{}", shell(host, command));
}

fn wait_for_output(host: &Booted<'_>, command: &str, text: &str) -> String {
    let found = wait_for(LIFE, || {
        thread::sleep(PAUSE);
        match shell(host, command) {
            said if said.contains(text) => Progress::Ready(said),
            said => Progress::NotYet(said),
        }
    });
    found.unwrap()
}

fn log_in_until(broker: &Booted<'_>, is_done: &AtomicBool) {
    let mut n_logins = 0;
    while !is_done.load(Ordering::Relaxed) {
        let answer = select(broker, "alice");
        assert!(answer.contains("SERVER:s"), "{answer}");
        n_logins += 1;
        thread::sleep(PAUSE);
    }
    println!("FIGURE {n_logins} logins, none failed");
}

fn select(broker: &Booted<'_>, user: &str) -> String {
    let form = format!("task=selectsession&sid=farm&user={user}&password=pw-{user}");
    shell(
        broker,
        &format!("curl -sSk -d '{form}' https://localhost:8443/plain/"),
    )
}

const SET_UP: &str = r"
    mkdir /etc/systemd/system/x2gobroker-ca.service.d
    printf '[Service]\nExecStart=\nExecStart=/usr/sbin/x2gobroker-ca serve --certificate-life 8m\n' \
        >/etc/systemd/system/x2gobroker-ca.service.d/life.conf
    systemctl daemon-reload
    sed -i 's/^command=MATE/command=TERMINAL\nacl-users-allow=alice/' /etc/x2go/broker/x2gobroker-sessionprofiles.conf
    x2gobroker-setup";
const DOCTOR: &str = "x2gobrokerctl doctor 2>&1 || true";
const LIFE: Duration = Duration::from_secs(480);
/// Keeps the load low.
const PAUSE: Duration = Duration::from_secs(2);
