//! The commands of `x2gobrokerctl` that hand over to other programs, on hosts with our packages.

use tests::lab::Booted;

use crate::packaged_hosts::shell;

/// Continues with a host that `x2gobroker-setup` has set up, and a server that has joined it.
pub(crate) fn check_tasks(first: &Booted<'_>, server: &Booted<'_>) {
    each_program_takes_all_options_of_its_task(first, server);
    for (task, place) in [
        ("push", "on a broker: broker1"),
        ("token --any-node", "on the host of the CA, which is"),
    ] {
        let said = shell(server, &format!("! x2gobrokerctl {task} 2>&1"));
        assert!(said.contains(place), "{said}");
    }
    sudo_rule_for_ctl_grants_no_other_program(first);
}

/// For the tasks that list their options themselves. clap's exit status for a wrong option is 2.
fn each_program_takes_all_options_of_its_task(first: &Booted<'_>, server: &Booted<'_>) {
    shell(
        first,
        "x2gobrokerctl push --overwrite --allow-fewer-factors --ssh-user bob --dry-run",
    );
    shell(
        first,
        "cd /etc/x2go/broker/ssl; x2gobrokerctl https --certificate broker.crt --key broker.key --dry-run",
    );
    shell(
        first,
        "echo pw-bob | x2gobrokerctl check-password --user bob",
    );
    for task in [
        "set-up-sshd --key-file /etc/ssh/keys/%u",
        "tune-x2goserver",
        "leave --deadline 1m",
        "retire --deadline 1m",
    ] {
        shell(server, &format!("x2gobrokerctl {task} --dry-run"));
    }
}

fn sudo_rule_for_ctl_grants_no_other_program(first: &Booted<'_>) {
    let allow = |programs: &str| {
        let rule = format!("bob ALL=(root) NOPASSWD: /usr/sbin/x2gobrokerctl{programs}");
        shell(first, &format!("echo '{rule}' >/etc/sudoers.d/farm"));
    };
    let as_bob = |task: &str| {
        let script = format!("runuser -u bob -- sudo {task} </dev/null 2>&1 && echo done || :");
        shell(first, &script)
    };
    let is_refused =
        |task: &str| as_bob(&format!("x2gobrokerctl {task}")).contains("is not enough");
    allow("");
    assert!(as_bob("x2gobrokerctl status").ends_with("done\n"));
    for task in [
        "token --any-node",
        "members",
        "revoke s1",
        "release s1",
        "rotate",
        "promote",
        "push",
        "https --certificate /etc/shadow --key /etc/shadow",
        "sign-on --off",
        "check-config",
        "check-password -u bob",
        "set-up-sshd",
        "tune-x2goserver",
        "leave",
        "retire",
    ] {
        assert!(is_refused(task), "{task}");
    }
    let said = as_bob("SUDO_UID=0 x2gobrokerctl token --any-node");
    assert!(said.contains("not allowed to set"), "{said}");

    allow(", /usr/sbin/x2gobroker-ca members, /usr/sbin/x2gobroker-setup --push --dry-run");
    for task in ["members", "push --dry-run"] {
        let said = as_bob(&format!("x2gobrokerctl {task}"));
        assert!(said.ends_with("done\n"), "{said}");
    }
    assert!(is_refused("token --any-node") && is_refused("push"));
    // A rule for another account does not count.
    allow("\nbob ALL=(nobody) NOPASSWD: /usr/sbin/x2gobroker-ca");
    assert!(is_refused("token --any-node"));
    for (other, needs_password) in [
        ("bob ALL=(ALL) /usr/sbin/x2gobroker-ca", true),
        ("bob ALL=(ALL) NOPASSWD: ALL", false),
    ] {
        allow(&format!("\n{other}"));
        let said = as_bob("x2gobrokerctl token --any-node --valid 1s");
        let found = (said.contains("x2gobroker-join"), said.ends_with("done\n"));
        assert_eq!(found, (!needs_password, !needs_password), "{said}");
    }
    shell(first, "rm /etc/sudoers.d/farm");
}
