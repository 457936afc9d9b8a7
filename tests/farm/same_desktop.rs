//! X2Go Client is the oracle: on hosts as sites have them, a browser must get the desktop that X2Go Client gets.
//!
//! Each host runs our packages with their defaults, as broker and server. `table.rs` has the rows.

mod host;
mod table;

use serde_json::Value;
use tests::lab::{Desktop, Login, System};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{up, up_with_system};
use host::Host;
use table::{CLUSTER, CLUSTER_HOME, HARDENED, HOMES, PRIVATE_TMP, REFUSED, SHARED_HOME};

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn hardened_host() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, HARDENED);
    host.compare(&SHARED_HOME);
    // Here, because installing a host for another test would take minutes.
    check_memory_of_a_container(&host);
    check_limit_of_a_profile(&host);
}

/// Saving the file is enough, and the daemon has no part in the signature.
fn check_limit_of_a_profile(host: &Host<'_>) {
    host.shell(ADD_LIMIT);
    host.wait_for("x2gobrokerctl status broker1", "idle limit: 2h for profile");
    let within_reach =
        "find /etc/x2go/pki/auth /run/x2gobroker-policy -writable -o -name '*key*' -readable";
    let as_daemon = format!("cd /; runuser -u x2gobroker -- {within_reach} 2>/dev/null || :");
    assert_eq!(host.shell(&as_daemon), "");
}

const ADD_LIMIT: &str = r"sed -i 's/^.DEFAULT.$/&\nbroker-idle-limit=2h/' /etc/x2go/broker/x2gobroker-sessionprofiles.conf";

/// The agent's sandbox keeps the files that lxcfs mounts in `/proc`. Debian 12's systemd would hide them.
fn check_memory_of_a_container(host: &Host<'_>) {
    host.shell(AS_FULL_CONTAINER);
    wait_until(|| {
        let status = host.shell("x2gobrokerctl status --json || :");
        let farm: Value = serde_json::from_str(&status).unwrap_or_default();
        let used = farm.pointer("/servers/0/memory_percent");
        Progress::when(used.and_then(Value::as_u64) == Some(95), || status)
    });
}

/// Covers `/proc/meminfo` as lxcfs does in a container with 2 GiB, of which 95 % are in use.
const AS_FULL_CONTAINER: &str = "
    awk '/^MemTotal:/ { $2 = 2097152 } /^Mem(Free|Available):/ { $2 = 104448 }
        /^(Cached|Buffers|SReclaimable|Shmem|Swap[A-Za-z]*):/ { $2 = 0 } 1' /proc/meminfo >/run/meminfo
    chmod 644 /run/meminfo
    mount --bind /run/meminfo /proc/meminfo
    systemctl restart x2gobroker-agentd";

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn login_node_of_a_cluster() {
    let lab = up_with_system(1, 0, System::Debian13);
    Host::set_up(&lab, CLUSTER).compare(&CLUSTER_HOME);
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn unusual_accounts() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, &[]);
    for home in HOMES {
        host.compare(home);
    }
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn host_with_a_tmp_for_each_user() {
    let lab = up(1, 0);
    Host::set_up(&lab, PRIVATE_TMP).compare(&table::NEW_HOME);
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn causes_are_named_where_there_is_no_desktop() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, &[]);
    let assert_named = |user: &str, cause: &str| {
        let told = host.open(user, "").wait_for(r#""is":"end""#);
        assert!(told.contains(cause), "{told}");
        host.wait_for(&format!("x2gobrokerctl check-login '{user}'"), cause);
    };
    for (user, row) in REFUSED {
        host.add_user(user, &[*row]);
        let mut client = Desktop::log_in(&lab, Login::new(user, "Desktop")).unwrap();
        client.wait_until_failed().unwrap();
        drop(client);
        host.shell("pkill -KILL -x x2goagent || :");
        wait_until(|| {
            let left = host.shell("x2golistsessions_root");
            Progress::when(left.trim().is_empty(), || left)
        });
        assert_named(user, row.shows);
    }

    host.assert_not_blamed();

    // A server that has joined with an earlier version.
    host.shell(
        "sed -i /^keys/d /etc/x2go/x2gobroker-agentd.toml; systemctl restart x2gobroker-agentd",
    );
    host.wait_for(
        "x2gobrokerctl --node broker1 status",
        "temporary keys: enabled",
    );
    host.wait_until_ready();
    for (user, row, cause) in [
        ("shared1", table::GROUP_HOME, "others can write to the home"),
        ("shared2", table::GROUP_HOME, "others can write to the home"),
        ("linked", table::LINKED_X2GO, "is a symbolic link"),
    ] {
        host.add_user(user, &[row]);
        assert_named(user, cause);
        assert_named(user, cause);
    }

    host.shell(
        "echo KillUserProcesses=yes >>/etc/systemd/logind.conf; systemctl restart systemd-logind",
    );
    host.wait_for("x2gobrokerctl doctor", "KillUserProcesses=yes");
    host.assert_not_blamed();

    // X2Go Client gets no desktop with either of these.
    host.add_user("zoe", &[]);
    host.shell("echo 'exec fish' >~zoe/.bash_profile; echo LANG=xx_XX.UTF-8 >/etc/default/locale");
    host.open("zoe", "").wait_for("picture");
}
