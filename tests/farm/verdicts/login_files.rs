//! `check-login` runs the login files of a user whose attempt gave no session.

use tests::lab::{HostName, farm_user, password};
use tests::wait::{Progress, wait_until};

use crate::packaged_hosts::{boot_installed, shell, start_x2goserver, up, wait_until_ready};

#[test]
#[ignore = "needs root and X2Go software"]
fn login_file_that_stops_x2go_client_is_named_after_an_attempt() {
    let lab = up(1, 0);
    let packages = &["common", "ca", "daemon", "agent", "browser"];
    let host = boot_installed(&lab, HostName::broker(1), "desktops-13", packages);
    start_x2goserver(&host);
    shell(
        &host,
        "sed -i s/^command=MATE/command=xterm/ /etc/x2go/broker/x2gobroker-sessionprofiles.conf; x2gobroker-setup",
    );
    wait_until_ready(&host, "broker1");
    for (number, (lines, expected)) in (1..).zip(ROWS) {
        let user = farm_user(number);
        let password = password(&user);
        shell(
            &host,
            &format!(
                "useradd -m -s /bin/bash {user}; echo {user}:{password} | chpasswd
                printf '%s\\n' 'touch ran; export TOKEN=s3cret' {lines} >~{user}/.bash_profile"
            ),
        );
        let check = |options: &str| {
            shell(
                &host,
                &format!("x2gobrokerctl check-login {user} {options} 2>&1"),
            )
        };
        let form = format!("task=selectsession&sid=farm&user={user}&password={password}");
        check("");
        shell(
            &host,
            &format!("curl -sSk -d '{form}' https://127.0.0.1:8443/plain/"),
        );
        check("--json");
        shell(&host, &format!("test ! -e ~{user}/ran"));

        let report = check("--all");
        assert!(report.contains(expected), "{lines}: {report}");
        assert!(
            !report.contains("s3cret") && !report.contains(" can use "),
            "{report}"
        );
        wait_until(|| {
            let left = shell(
                &host,
                &format!("pgrep -au {user} || :; find /tmp -user {user}"),
            );
            Progress::when(left.is_empty(), || left)
        });
    }
}

/// The further lines of `~/.bash_profile`, and a part of the report.
const ROWS: [(&str, &str); 5] = [
    (
        "'echo $TOKEN; setsid sleep 900 >/dev/null 2>&1 &'",
        "first command works",
    ),
    (
        "'if [ -x /bin/dash ]; then' 'exec dash' fi",
        "stops at \"exec\" in line 3 of \"/home/user002/.bash_profile\"",
    ),
    ("'read -r answer'", "stops at \"read\" in line 2"),
    ("'[ -t 0 ] || exit'", "ends at \"exit\" in line 2"),
    (
        "'export LC_ALL=nb_NO.UTF-8'",
        "a locale that this server lacks",
    ),
];
