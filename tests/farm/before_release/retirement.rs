//! Hosts that the released version has set up are updated, and then retired.

use tests::lab::HostName;
use tests::wait::{Progress, wait_until};

use super::growing_farm::wait_until_healthy;
use crate::packaged_hosts::{
    ON_BROKER, ON_SERVER, allow_ssh, boot, install, join_command, on_all, shell, system, up,
    update, wait_until_ready,
};
use crate::versions::{share_new, share_released};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn hosts_of_the_released_version_are_updated_and_leave_nothing_behind() {
    let lab = up(1, 3);
    let released = share_released(&lab);
    let new = share_new(&lab);
    let system = system("ready-12");
    let [first, leaving, staying] =
        [1, 2, 3].map(|number| boot(&lab, HostName::server(number), &system));
    let second = boot(&lab, HostName::broker(1), &system);
    let before = shell(&first, SITE_FILES);
    on_all(&[&first, &second], |host| {
        install(host, &released, ON_BROKER);
    });
    on_all(&[&first, &leaving, &staying], |host| {
        install(host, &released, ON_SERVER);
    });
    shell(
        &first,
        "sed -i s/^command=MATE/command=TERMINAL/ /etc/x2go/broker/*profiles.conf; x2gobroker-setup",
    );
    allow_ssh(&second, &first);
    shell(&second, "x2gobroker-setup --from s1 --spare-ca");
    for server in [&leaving, &staying] {
        shell(server, &join_command(&first, "--any-node"));
    }
    update(&second, &new);
    on_all(&[&first, &leaving], |host| update(host, &new));
    wait_until_ready(&second, "s2");
    shell(&leaving, "x2gobroker-agentd --leave");
    assert_eq!(shell(&leaving, SITE_FILES), before);

    shell(&first, "systemctl disable --now x2gobroker-ca");
    shell(&second, "x2gobroker-ca promote");
    let said = shell(&first, "! x2gobroker-ca revoke s3 2>&1");
    assert!(said.contains("superseded"), "{said}");
    // The host finds the new CA within a minute.
    wait_until(|| Progress::retry(first.exec(&["x2gobroker-retire", "--dry-run"])));
    println!("{}", shell(&first, "x2gobroker-retire 2>&1"));
    assert_eq!(shell(&first, SITE_FILES), before);
    assert_eq!(shell(&first, LEFT_BEHIND), "");
    let known = || shell(&second, "x2gobroker-ca members 2>&1; x2gobrokerctl status");
    wait_until(|| Progress::when(!known().contains("s1") && !known().contains("s2"), known));
    wait_until_healthy(&second);
}

const SITE_FILES: &str =
    "cat /etc/x2go/x2goagent.options /etc/x2go/x2goserver.conf; ls /etc/ssh/sshd_config.d";
const LEFT_BEHIND: &str =
    "pgrep -a x2gobroker || :; grep -rl --exclude-dir=standalone -e -BEGIN /etc/x2go /var/lib/x2go* || :
    find /etc/systemd /etc/sysusers.d -name '*x2gobroker*' || :; systemctl --failed --no-legend";
