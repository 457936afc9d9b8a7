//! The accounts of the broker and the agent on a host with both roles.

use tests::lab::Booted;

use crate::packaged_hosts::{shell, wait_until_ready};

/// Continues with a host that `x2gobroker-setup` has set up, and on which alice has a session.
pub(crate) fn check_both_directions(first: &Booted<'_>) {
    assert_separate(first);
    shell(
        first,
        "x2gobroker-setup --share-account; systemctl start x2gobroker-xpra.socket",
    );
    let all = "helper task xpra key state database ";
    assert_eq!(shell(first, REACHED_BY_DAEMON), all);
    wait_until_ready(first, "broker1");
    assert!(shell(first, "x2gobrokerctl doctor || :").contains(SEPARATE));

    for (file, text, reason) in [
        (
            "/etc/x2go/broker/x2gobroker-sessionprofiles.conf",
            "broker-agent-query-mode=LOCAL",
            "mode LOCAL",
        ),
        (
            "/var/lib/x2gobroker/.ssh/authorized_keys",
            "ssh-ed25519 AAAA",
            "over SSH",
        ),
        (
            "/etc/x2go/x2gobroker-agentd.toml",
            "state_directory = \"/srv\"",
            "state_directory",
        ),
        (
            "/run/systemd/system/x2gobroker-agentd.service.d/site.conf",
            r"[Service]\nExecStartPre=test -w /run/x2gobroker-task.sock -a -O /var/lib/x2gobroker",
            "was undone",
        ),
    ] {
        shell(
            first,
            &format!("mkdir -p $(dirname {file}); printf '{text}\\n' >>{file}"),
        );
        let said = shell(first, &format!("! {SEPARATE} 2>&1"));
        assert!(said.contains(reason), "{said}");
        assert_eq!(shell(first, REACHED_BY_DAEMON), all);
        shell(first, &format!("sed -i '$d' {file}"));
    }

    shell(first, &format!("umask 077; {SEPARATE}"));
    assert_separate(first);
    shell(
        first,
        "x2gobrokerctl suspend $(x2golistsessions_root | cut -d'|' -f2)",
    );
}

#[track_caller]
pub(crate) fn assert_separate(first: &Booted<'_>) {
    assert_eq!(shell(first, REACHED_BY_DAEMON), "");
    wait_until_ready(first, "broker1");
}

const SEPARATE: &str = "x2gobroker-setup --separate-accounts";

/// With the IDs of the running daemon, but without its sandbox, which it could leave through its home directory.
const REACHED_BY_DAEMON: &str = r#"
    pid=$(systemctl show --value --property MainPID x2gobroker-daemon)
    ids=$(ps -o uid=,gid=,supgid= -p $pid | awk '{print "--reuid", $1, "--regid", $2, "--groups", $3}')
    test -n "$ids"
    try() { name=$1; shift; if setpriv $ids "$@" >/dev/null 2>&1; then printf '%s ' $name; fi; }
    try helper sh -c '/usr/lib/x2go/x2gobroker-agent alice listsessions'
    try task test -w /run/x2gobroker-task.sock
    try xpra test -w /run/x2gobroker-xpra.sock
    try key cat /etc/x2go/pki/agent/leaf.key
    try state ls /var/lib/x2gobroker-agent
    try database cat /var/lib/x2go/x2go_sessions"#;
