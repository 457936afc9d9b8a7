//! Users of single sign-on who have no password leave MATE and XFCE alone, with the manual's recipe against screen locks.

use tests::lab::{CLIENT_HOST, HostName, Lab};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::packaged_hosts::up;
use crate::sign_on::block_in_manual;
use crate::sign_on::provider::{self, LEMONLDAP, PAGE, add_names, setup_command, sign_on};
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn user_without_a_password_works_on_after_the_time_of_the_lock() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, 13);
    let only_broker = format!(
        "echo {} broker2 >>/etc/hosts",
        Lab::address(HostName::broker(1))
    );
    lab.exec(CLIENT_HOST, "root", &["sh", "-ec", &only_broker])
        .unwrap();
    let _provider = provider::start(&lab);
    std::fs::write(lab.shared().join("recipe"), block_in_manual("xfconf-query")).unwrap();
    let said = host.shell(&format!(
        "{PREPARE}; {}; {} --group desktop-users",
        add_names(),
        setup_command(LEMONLDAP)
    ));
    assert!(said.contains("screen lock"), "{said}");
    host.restart("x2gobroker-daemon");

    let inside = |name: &str, action: &str| {
        host.shell(&format!(
            "bash /lab/inside.sh {name} {action} 2>/dev/null || :"
        ))
    };
    let wait_for = |name, action, expected: &str| {
        wait_until(|| {
            let found = inside(name, action);
            Progress::when(found.contains(expected), || {
                format!("{name} {action}: {found}")
            })
        });
    };
    let desktops = [("alice", "MATE"), ("carol", "XFCE")].map(|(name, profile)| {
        let user = User::with_chromium(&lab);
        user.does(&format!(
            "resize(900, 700), visit('{PAGE}desktop?profile={profile}')"
        ));
        sign_on(&user, name);
        user.does("desktop()");
        wait_for(name, "session", name);
        inside(name, "open-editor");
        wait_for(name, "arrange", "500x400");
        (name, user)
    });
    for (name, user) in &desktops {
        wait_for(name, "saver", "is active");
        // Screen savers ignore input while they start.
        wait_until(|| {
            user.does("click_desktop(250, 300)");
            match inside(name, "screen").trim() {
                "prompt" => Progress::Failed(format!("{name} is asked for a password")),
                shown => Progress::when(shown == "windows", || shown.to_owned()),
            }
        });
        user.does("click_desktop(250, 300), press('q', 'z')");
        wait_for(name, "editor", "qz");
    }
}

/// Both desktops would lock after one minute.
const PREPARE: &str = "
    groupadd desktop-users
    install -m 644 /lab/recipe /etc/profile.d/no-screen-lock.sh
    for user in alice carol; do usermod --password '*' --append --groups desktop-users $user; done
    runuser -l alice -c 'dbus-run-session gsettings set org.mate.session idle-delay 1'
    runuser -l carol -c 'dbus-run-session xfconf-query -c xfce4-screensaver -p /saver/idle-activation/delay -n -t int -s 1'";
