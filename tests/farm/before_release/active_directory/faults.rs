//! Faults of the server that users would get, while they log in.

use std::thread;
use std::time::Duration;

use tests::lab::CLIENT_HOST;
use tests::wait::{Progress, now, wait_for};

use super::Farm;
use crate::packaged_hosts::shell;

struct Fault {
    name: &'static str,
    breaks: &'static str,
    repairs: &'static str,
    /// What `doctor` must say about s1.
    words: &'static str,
}

/// One user logs in at once, and two more when `doctor` has named the cause. Returns the failures of the test.
pub(super) fn with_a_step(farm: &Farm<'_>) -> Vec<String> {
    // So users get s1 unless the farm knows better.
    shell(
        &farm.s2,
        "sed -i '1i capacity_mhz = 500' /etc/x2go/x2gobroker-agentd.toml; systemctl restart x2gobroker-agentd",
    );
    farm.wait_for_doctor("No problems found.");
    let mut users = (1..).map(|number| format!("user{number:02}@corp.example"));
    let mut next_login = || log_in(farm, &users.next().unwrap());
    assert_eq!(next_login(), "s1 works");
    let mut failures = Vec::new();
    for fault in WITH_A_STEP {
        run(farm, fault.breaks);
        let begun = now();
        let (first, (named, after)) = thread::scope(|scope| {
            let named = scope.spawn(|| (line_about_s1(farm, fault.words), begun.elapsed()));
            (next_login(), named.join().unwrap())
        });
        let later = [next_login(), next_login()];
        let row = format!(
            "{}: {first}, then {later:?}; after {after:.0?}: {named:?}",
            fault.name
        );
        println!("{row}");
        if named.is_none()
            || after > Duration::from_secs(30)
            || later.iter().any(|it| it.ends_with("fails"))
        {
            failures.push(row);
        }
        repair(farm, &fault);
    }
    failures
}

/// Each user who fails tries once more, until `doctor` reports the server.
pub(super) fn without_a_step(farm: &Farm<'_>) -> Vec<String> {
    let mut users = (41..).map(|number| format!("user{number:02}@corp.example"));
    let mut failures = Vec::new();
    for fault in WITHOUT_A_STEP {
        run(farm, fault.breaks);
        let begun = now();
        let mut logins = Vec::new();
        let mut n_failed_users = 0;
        for user in users.by_ref().take(MAX_USERS) {
            logins.push(log_in(farm, &user));
            if logins.last().is_some_and(|it| it.ends_with("fails")) {
                n_failed_users += 1;
                // The time in which the user reads the error. A quicker request counts as a repetition by the client.
                thread::sleep(Duration::from_secs(5));
                logins.push(log_in(farm, &user));
            }
            if farm.doctor().contains(fault.words) {
                break;
            }
        }
        let named = farm.doctor();
        let row = format!(
            "{}: {logins:?}; after {:.0?}: {named}",
            fault.name,
            begun.elapsed()
        );
        println!("{row}");
        // Just after a change in /etc/pam.d, which may be a repair, the second attempt goes to s1, too.
        let n_failed = logins.iter().filter(|it| it.ends_with("fails")).count();
        if !named.contains(fault.words) || n_failed_users > 3 || n_failed > 4 {
            failures.push(row);
        }
        repair(farm, &fault);
    }
    failures
}

fn line_about_s1(farm: &Farm<'_>, words: &str) -> Option<String> {
    let found = wait_for(Duration::from_secs(60), || {
        let found = farm.doctor();
        match found
            .lines()
            .find(|line| line.starts_with("s1: ") && line.contains(words))
        {
            Some(line) => Progress::Ready(line.to_owned()),
            None => Progress::NotYet(found),
        }
    });
    found.inspect_err(|error| println!("{error}")).ok()
}

fn repair(farm: &Farm<'_>, fault: &Fault) {
    run(farm, fault.repairs);
    shell(&farm.broker, "x2gobrokerctl undrain s1");
    farm.wait_for_doctor("No problems found.");
}

/// Runs a script on s1. A line that begins with `others` is for the broker and the client.
fn run(farm: &Farm<'_>, script: &str) {
    if let Some(script) = script.strip_prefix("others ") {
        shell(&farm.broker, script);
        farm.lab
            .exec(CLIENT_HOST, "root", &["sh", "-ec", script])
            .unwrap();
    } else {
        shell(&farm.s1, script);
    }
}

fn log_in(farm: &Farm<'_>, user: &str) -> String {
    let script = ["sh", "-c", include_str!("../log-in.sh"), "log-in.sh", user];
    farm.lab
        .exec(CLIENT_HOST, "desk", &script)
        .unwrap()
        .trim()
        .to_owned()
}

const fn fault(
    name: &'static str,
    breaks: &'static str,
    repairs: &'static str,
    words: &'static str,
) -> Fault {
    Fault {
        name,
        breaks,
        repairs,
        words,
    }
}

const WITH_A_STEP: [Fault; 11] = [
    fault(
        "/home hangs",
        "mknod -m 600 /dev/fuse c 10 229
        systemd-run --quiet --unit hangs -p Type=notify -p NotifyAccess=all sh -ec 'exec 3<>/dev/fuse
        mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0,allow_other hangs /home
        systemd-notify --ready; exec sleep infinity'",
        "systemctl stop hangs; umount --lazy /home",
        "/home does not answer",
    ),
    fault(
        "DNS record gone",
        "others cp /etc/hosts /run/hosts; grep -vw s1 /run/hosts >/etc/hosts",
        "others cat /run/hosts >/etc/hosts",
        "which brokers can't resolve",
    ),
    fault(
        "AllowGroups",
        "echo 'AllowGroups sudo' >/etc/ssh/sshd_config.d/case.conf; systemctl reload ssh",
        "rm /etc/ssh/sshd_config.d/case.conf; systemctl reload ssh",
        "AllowGroups of sshd excludes the user",
    ),
    fault(
        "DisableForwarding",
        "echo 'DisableForwarding yes' >/etc/ssh/sshd_config.d/case.conf; systemctl reload ssh",
        "rm /etc/ssh/sshd_config.d/case.conf; systemctl reload ssh",
        "DisableForwarding yes",
    ),
    fault("SSSD stopped", "systemctl stop sssd", "systemctl start sssd", "sssd does not run"),
    fault("cleaner stopped", "systemctl stop x2goserver", "systemctl start x2goserver", "x2gocleansessions does not run"),
    fault("/etc/nologin", "touch /etc/nologin", "rm /etc/nologin", "/etc/nologin exists"),
    fault(
        "nologin shell",
        "echo 'override_shell = /usr/sbin/nologin' >>/etc/sssd/sssd.conf; systemctl restart sssd",
        "sed -i /override_shell/d /etc/sssd/sssd.conf; systemctl restart sssd",
        "usable shell",
    ),
    fault(
        "disk full",
        "mkdir /run/copy; mount -t tmpfs -o size=1m full /run/copy; cp -a /var/lib/x2go/. /run/copy
        mount --bind /run/copy /var/lib/x2go; cat /dev/zero >/run/copy/big || :",
        "umount --lazy /var/lib/x2go /run/copy",
        "/var/lib/x2go is full",
    ),
    fault("sshd stopped", "systemctl stop ssh", "systemctl start ssh", "no sshd listens on port 22"),
    fault(
        "/tmp full",
        "mount -t tmpfs -o size=1m,mode=1777 full /tmp; cat /dev/zero >/tmp/big || :",
        "umount --lazy /tmp",
        "/tmp is full",
    ),
];

const NO_SESSION: &str = "s1: several users in a row got no session here";
const WITHOUT_A_STEP: [Fault; 5] = [
    fault(
        "a firewall drops SSH",
        "nft add table inet faults; nft add chain inet faults input '{ type filter hook input priority 0; }'
        nft add rule inet faults input tcp dport 22 drop",
        "nft delete table inet faults",
        NO_SESSION,
    ),
    fault(
        "sshd is frozen",
        "systemctl kill --kill-whom main --signal STOP ssh",
        "systemctl kill --kill-whom main --signal CONT ssh",
        NO_SESSION,
    ),
    fault(
        "PAM of sshd refuses everybody",
        "sed -i '1i account requisite pam_deny.so' /etc/pam.d/sshd",
        "sed -i 1d /etc/pam.d/sshd",
        NO_SESSION,
    ),
    fault("the shell ends at once", "sed -i '1i exit 1' /etc/bash.bashrc", "sed -i 1d /etc/bash.bashrc", NO_SESSION),
    fault("x2goagent is broken", "chmod a-x /usr/bin/nxagent", "chmod a+x /usr/bin/nxagent", NO_SESSION),
];

/// Some get s2 at once.
const MAX_USERS: usize = 8;
