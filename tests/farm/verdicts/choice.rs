//! Faults that send users to another server or broker, on hosts with their own systemd.

use tests::lab::{Booted, HostName, farm_user, password};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{
    ON_BROKER, ON_FURTHER_BROKER, ON_SERVER, allow_ssh, boot_installed, join_command, on_all,
    shell, start_x2goserver, up, wait_until_ready,
};
use crate::site::BROKER;

#[test]
#[ignore = "needs root and X2Go software"]
fn lost_homes_and_scheduled_shutdowns_are_noticed_and_close_no_farm() {
    let lab = up(1, 2);
    let boot = |name, packages| boot_installed(&lab, name, "desktops-13", packages);
    let broker = boot(BROKER, ON_BROKER);
    let [s1, s2] = [1, 2].map(|number| boot(HostName::server(number), ON_SERVER));
    on_all(&[&broker, &s1, &s2], |host| drop(shell(host, ADD_USERS)));
    shell(&broker, "x2gobroker-setup");
    let join = join_command(&broker, "--any-node --uses 2");
    on_all(&[&s1, &s2], |server| drop(shell(server, &join)));
    let wait_until_healthy = || {
        for server in ["s1", "s2"] {
            wait_until_ready(&broker, server);
        }
        wait_for(&broker, "! x2gobrokerctl status | grep 'shuts down'");
    };
    wait_until_healthy();

    let lacks_method = "x2gobrokerctl doctor | grep 's1: .*sshd takes no passwords'";
    shell(
        &s1,
        "echo PasswordAuthentication no >/etc/ssh/sshd_config.d/cloud.conf; systemctl reload ssh",
    );
    wait_for(&broker, lacks_method);
    shell(
        &broker,
        "echo broker-session-autologin=true >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf",
    );
    wait_for(&broker, "! x2gobrokerctl doctor | grep -E 's[12]'");

    shell(&s1, DECLARE_HOMES);
    wait_for(
        &broker,
        "x2gobrokerctl status | grep '^s1 .*not ready \"/home is not mounted, although home.mount'",
    );
    for user in (1..=4).map(farm_user) {
        assert_eq!(place(&broker, &user), "s2");
    }
    // A false alarm on all servers closes no farm.
    shell(&s2, "echo 'files:/home /home nfs nofail 0 0' >>/etc/fstab");
    wait_for(
        &broker,
        "x2gobrokerctl status | grep '^s2 .*although /etc/fstab'",
    );
    place(&broker, "alice");
    shell(&s1, "systemctl start home.mount");
    shell(&s2, "sed -i /^files:/d /etc/fstab");
    wait_until_healthy();

    // Which server has room depends on the load of this machine, so only the tests of the placement check that choice.
    let session = "runuser -l bob -c 'X2GO_CLIENT=client x2gostartagent 800x600 lan nopack unix-kde-depth_24 us auto 0 D TERMINAL both' >/dev/null";
    shell(&s2, session);
    shell(&s2, "shutdown -r +90 'New disks für alle.'");
    wait_for(
        &broker,
        "x2gobrokerctl status | grep '^s2 *ready, shuts down in '",
    );
    let warning = "grep -a 'New disks für alle.' /var/lib/x2gobroker-agent/notices >/dev/null";
    wait_for(&s2, warning);
    shell(&s1, "shutdown -r +90");
    wait_for(
        &broker,
        "x2gobrokerctl status | grep '^s1 *ready, shuts down in '",
    );
    place(&broker, "carol");
    on_all(&[&s1, &s2], |server| drop(shell(server, "shutdown -c")));
    wait_until_healthy();
    wait_for(&s2, &format!("! {warning}"));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn broker_that_refuses_users_over_ssh_is_named() {
    let lab = up(2, 0);
    let boot = |name, packages| boot_installed(&lab, name, "desktops-13", packages);
    let first = boot(BROKER, &["common", "ca", "daemon", "agent"]);
    let second = boot(HostName::broker(2), ON_FURTHER_BROKER);
    start_x2goserver(&first);
    shell(&first, "x2gobroker-setup");
    allow_ssh(&second, &first);
    let advice = shell(
        &second,
        "ssh -no StrictHostKeyChecking=accept-new broker1 true; x2gobroker-setup --from broker1",
    );
    assert!(
        advice.contains("add their users to the group x2gobroker-users"),
        "{advice}"
    );
    wait_until_ready(&first, "broker1");
    let check = |options: &str| format!("x2gobrokerctl check-login alice {options} 2>&1");
    wait_for(
        &first,
        &format!("{} | grep '^broker2 .*same results'", check("")),
    );
    shell(
        &first,
        &format!(
            "! {{ {}; x2gobrokerctl doctor; }} | grep -i 'over SSH'",
            check("")
        ),
    );

    let differs = "x2gobrokerctl doctor | grep 'broker2: .*lets nobody in over SSH'";
    shell(&first, "gpasswd -a alice x2gobroker-users");
    wait_for(&first, differs);
    let report = shell(&first, &check(""));
    assert!(
        report.contains("Over SSH, the login would stop on broker2."),
        "{report}"
    );
    let refuses = |why: &str| {
        format!(
            "{} | grep 'would stop on broker2: over SSH, {why}'",
            check("--client-kind ssh")
        )
    };
    wait_for(&first, &refuses("the user must be in the group"));
    shell(
        &second,
        "echo AllowGroups root | install -m 600 /dev/stdin /etc/ssh/sshd_config.d/site.conf; gpasswd -a alice x2gobroker-users",
    );
    wait_for(&first, &refuses("AllowGroups"));
    shell(&second, "rm /etc/ssh/sshd_config.d/site.conf");
    shell(&second, "systemctl stop ssh");
    wait_for(&first, &refuses("nothing listens"));
    shell(&second, "systemctl start ssh");
    wait_for(&first, &check("--client-kind ssh"));
    wait_for(&first, &format!("! {differs}"));

    shell(&second, MOVE_SSH_SOCKET);
    wait_for(&first, &check("--client-kind ssh"));
}

/// Returns the server that X2Go Client gets.
#[track_caller]
fn place(broker: &Booted<'_>, user: &str) -> String {
    let password = password(user);
    let form = format!("task=selectsession&sid=farm&user={user}&password={password}");
    let script = format!(
        "echo {user}:{password} | chpasswd; curl -sSk -d '{form}' https://127.0.0.1:8443/plain/"
    );
    let answer = shell(broker, &script);
    let server = answer
        .lines()
        .find_map(|line| line.strip_prefix("SERVER:")?.get(..2));
    let server = server.filter(|name| ["s1", "s2"].contains(name));
    server.unwrap_or_else(|| panic!("{answer}")).to_owned()
}

#[track_caller]
fn wait_for(host: &Booted<'_>, script: &str) {
    wait_until(|| Progress::retry(host.exec(&["sh", "-ec", script])));
}

const MOVE_SSH_SOCKET: &str = "
    systemctl stop ssh; mkdir -p /etc/systemd/system/ssh.socket.d
    printf '%s\n' [Socket] ListenStream= ListenStream=2222 >/etc/systemd/system/ssh.socket.d/port.conf
    systemctl daemon-reload; systemctl restart ssh.socket";

const ADD_USERS: &str = "for user in $(seq -f user%03g 4); do useradd -m -s /bin/bash $user; done";

/// The unit is enabled, but has not been started.
const DECLARE_HOMES: &str = "
    printf '%s\n' [Mount] What=/home Where=/home Options=bind [Install] WantedBy=remote-fs.target >/etc/systemd/system/home.mount
    systemctl enable home.mount";
