//! The RPMs of a release, on a system that is arranged as Enterprise Linux 8.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Login};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{boot, shell, system, up, wait_until_ready};
use crate::repository::{self, URL, from_the_lab};

#[test]
#[ignore = "needs a release; release"]
fn rpms_serve_a_login_with_a_temporary_key_and_survive_an_update() {
    let lab = &up(1, 1);
    let _web_server = repository::serve_release(lab);
    let [broker, server] = &[HostName::broker(1), HostName::server(1)]
        .map(|name| boot(lab, name, &system("enterprise-linux")));
    assert_eq!(
        shell(server, CALL_CLOSE_RANGE),
        "Function not implemented\n"
    );

    install(broker, "x2gobroker-ca x2gobroker-daemon");
    install(server, "x2gobroker-agent");
    assert_eq!(
        shell(server, "stat -c '%a %U %G' /usr/lib/x2go/x2gobroker-agent"),
        "4750 root x2gobroker\n"
    );
    assert_eq!(
        shell(broker, "stat -c '%a %U %G' /etc/x2go/x2gobroker.conf"),
        "640 root x2gobroker\n"
    );
    assert_eq!(
        shell(broker, PORTS_FOR_FIREWALLD),
        "8443/tcp\n7464/tcp 7465/tcp 7467/tcp\n14500/tcp\n"
    );
    // A first installation turns file transfers on.
    assert_eq!(
        shell(
            broker,
            "! rpm --verify x2gobroker-ca x2gobroker-common x2gobroker-daemon"
        ),
        "S.5....T.  c /etc/x2go/broker/x2gobroker-sessionprofiles.conf\n"
    );
    shell(broker, USE_TEMPORARY_KEYS);
    let printed = shell(broker, "x2gobroker-setup");

    // Without sshd_config.d, the administrator gets the line for sshd_config.
    let joined = shell(server, &format!("{} 2>&1", printed.lines().last().unwrap()));
    let line = joined
        .lines()
        .find(|line| line.trim().starts_with("AuthorizedKeysFile"));
    let line = line.unwrap_or_else(|| panic!("{joined}"));
    shell(
        server,
        &format!(
            "sed -i '1i {line}\\nPasswordAuthentication no' /etc/ssh/sshd_config; systemctl restart sshd"
        ),
    );
    wait_until_ready(broker, "s1");

    let certificate = shell(broker, "cat /etc/x2go/broker/ssl/broker.crt");
    lab.write(CLIENT_HOST, "desk", "/home/desk/broker.crt", &certificate)
        .unwrap();
    let login = Login {
        broker_url: "https://broker1:8443/plain/",
        ..Login::new("alice", "Desktop")
    };
    let options = ["--no-menu", "--broker-cacertfile=/home/desk/broker.crt"];
    let mut desktop = Desktop::log_in_with(lab, login, &options).unwrap();
    desktop.wait_until_seen("XTerm").unwrap();
    let wrong =
        "curl -skd 'task=listsessions&user=alice&password=wrong' https://broker1:8443/plain/";
    assert!(shell(broker, wrong).contains("Access denied"));

    for host in [broker, server] {
        check_update(host);
    }
    let sessions = shell(broker, "x2gobrokerctl sessions");
    let session = sessions.split_whitespace().last().unwrap();
    assert_eq!(
        shell(broker, &format!("x2gobrokerctl suspend {session}")),
        format!("{session} is suspended\n")
    );

    for host in [server, broker] {
        shell(host, "dnf remove --assumeyes 'x2gobroker*'");
        assert_eq!(shell(host, LEFT_BEHIND), "");
    }
    // The keys of the farm are the administrator's.
    shell(broker, "test -e /var/lib/x2gobroker-ca/issuing.crt");
}

fn install(host: &Booted<'_>, packages: &str) {
    shell(
        host,
        &from_the_lab(&format!("wget -qO- {URL}/install.sh | sh -s {packages}")),
    );
}

/// A new installation of the same packages runs the scripts of an update.
fn check_update(host: &Booted<'_>) {
    let (before, files) = (shell(host, PROCESSES), shell(host, CONFIGURATION));
    shell(host, "dnf reinstall --assumeyes 'x2gobroker*'");
    let after = shell(host, PROCESSES);
    assert_eq!(
        after.lines().count(),
        before.lines().count(),
        "{before}{after}"
    );
    assert!(
        before
            .lines()
            .all(|old| after.lines().all(|new| new != old)),
        "{before}{after}"
    );
    assert_eq!(shell(host, CONFIGURATION), files);
    wait_until(|| Progress::retry(host.exec(&["sh", "-c", "x2gobrokerctl doctor >&2"])));
    assert_eq!(shell(host, "systemctl --failed --no-legend"), "");
}

const CALL_CLOSE_RANGE: &str =
    r#"systemd-run --quiet --pipe perl -le 'syscall(436, 900, 900, 0); print $!'"#;

const PORTS_FOR_FIREWALLD: &str = "
    for service in x2gobroker x2gobroker-farm x2gobroker-gateway; do
        firewall-offline-cmd --service=$service --get-ports
    done";

const USE_TEMPORARY_KEYS: &str = "
    sed -i 's/^command=MATE/command=TERMINAL\\nbroker-session-autologin=true/; /^usebrokerpass/d' \
        /etc/x2go/broker/x2gobroker-sessionprofiles.conf";

const PROCESSES: &str =
    "systemctl show --property=MainPID --value 'x2gobroker-*.service' | grep '^[1-9]'";
const CONFIGURATION: &str =
    "find /etc/x2go /etc/pam.d -type f -not -path '*/pki/*' | sort | xargs sha256sum";
const LEFT_BEHIND: &str = "pgrep -a x2gobroker || :; find /usr /etc/systemd -name '*x2gobroker*'";
