//! A directory user's desktop in a browser, set up as the README, docs/directories.md and docs/browser.md describe.

use tests::lab::HostName;
use tests::wait::{Progress, wait_until};

use super::{CONTROLLER, REMEDY, USE_KEYS, create_domain};
use crate::browser_desktop::user::User;
use crate::packaged_hosts::{boot, install, shell, start_x2goserver, system, up, wait_until_ready};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn directory_user_without_a_home_gets_a_desktop_in_a_browser() {
    let lab = up(2, 0);
    let [controller, host] =
        &[CONTROLLER, HostName::broker(1)].map(|name| boot(&lab, name, &system("directory-12")));
    create_domain(controller, &[host]);
    shell(controller, "samba-tool user add dora pw-Dora@corp.example");

    start_x2goserver(host);
    let packages = share_new(&lab);
    install(host, &packages, &["common", "ca", "daemon", "agent"]);
    shell(host, USE_A_TERMINAL_AS_DESKTOP);
    shell(host, "x2gobroker-setup");
    let allow = format!("echo '{REMEDY}' >>/etc/sssd/sssd.conf; systemctl restart sssd");
    shell(host, &allow);
    shell(host, ENABLE_BROWSERS);
    // This sshd takes no passwords, so doctor would name X2Go Client's logins.
    shell(host, USE_KEYS);
    wait_until_ready(host, "broker1");
    wait_until(|| Progress::retry(host.exec(&["sh", "-c", "x2gobrokerctl doctor >&2"])));

    let user = User::with_chromium(&lab);
    user.does("resize(1024, 768), log_in('https://broker1:8443/', 'Dora@corp.example')");
    user.does("click('Desktop'), desktop(), click_desktop(40, 40), press('h', 'i', 'Return')");
    wait_until(|| {
        let typed = shell(host, "cat /home/dora@corp.example/typed 2>&1 || :");
        Progress::when(typed == "hi\n", || typed)
    });
}

const ENABLE_BROWSERS: &str = r"
    x2gobroker-agentd --set-up-sshd
    printf '[http]\nbrowser-desktops = yes\n' >>/etc/x2go/x2gobroker.conf";

/// The terminal writes its input to a file.
const USE_A_TERMINAL_AS_DESKTOP: &str = r#"
    printf '#!/bin/sh\nexec xterm -e sh -c "cat >~/typed"\n' >/usr/local/bin/desk
    chmod 755 /usr/local/bin/desk
    sed -i 's|^command=MATE|command=/usr/local/bin/desk\nrootless=false|' \
        /etc/x2go/broker/x2gobroker-sessionprofiles.conf"#;
