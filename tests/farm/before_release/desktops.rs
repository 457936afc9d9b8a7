//! Messages in real XFCE and MATE sessions, on a host where all logins of a user share a D-Bus. Each then moves to a browser.

use tests::lab::{Desktop, HostName, Login};

use crate::browser_desktop::tab::Tab;
use crate::notices::{OWN_WINDOW, assert_notified, assert_warning_closes, save_screen};
use crate::packaged_hosts::{boot, join_command, set_up, shell, system, up};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn messages_appear_in_xfce_and_mate() {
    let lab = up(1, 1);
    let packages = share_new(&lab);
    let system = system("desktops-12");
    let broker = boot(&lab, HostName::broker(1), &system);
    let server = boot(&lab, HostName::server(1), &system);
    set_up(&packages, &[&broker], &[&server]);
    shell(
        &broker,
        &join_command(&broker, "--role operator --node broker1"),
    );
    shell(&broker, ADD_PROFILES);

    shell(&server, WITH_COMPOSITOR);

    let xfce = "xfce4-notifyd";
    let mate = "mate-notification-daemon";
    for (user, profile, daemon, class, picture) in [
        ("alice", "XFCE", xfce, OWN_WINDOW, "XFCE"),
        ("carol", "XFCE", xfce, xfce, "XFCE-without-compositor"),
        ("bob", "MATE", mate, mate, "MATE"),
    ] {
        // Otherwise D-Bus could start the daemon of the other desktop.
        shell(
            &server,
            &format!(
                "cd /usr/share/dbus-1/services; mv /root/*.service . || :; mv $(grep -l freedesktop.Notifications * | xargs grep -L {daemon}) /root"
            ),
        );
        let mut desktop = Desktop::log_in(&lab, Login::new(user, profile)).unwrap();
        desktop.wait_until_seen(&format!("X2GO-{user}")).unwrap();
        shell(&server, &format!("test -S /run/user/$(id -u {user})/bus"));
        assert_warning_closes(&broker, &server, user, class);
        assert_notified(&broker, &server, user, class);
        save_screen(&desktop, picture);
        let query = format!("profile={profile}");
        Tab::open(&lab, HostName::broker(1), user, &query).wait_for("picture");
    }
}

/// Returns when the broker offers them.
const ADD_PROFILES: &str = r#"
    for desktop in XFCE MATE; do
        printf '[%s]\nname=%s\ncommand=%s\nhost=@all\nusebrokerpass=true\nwidth=1000\nheight=700\n' $desktop $desktop $desktop
    done >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    printf '[http]\nbrowser-desktops = yes\n' >>/etc/x2go/x2gobroker.conf
    systemctl restart x2gobroker-daemon"#;

/// alice keeps this choice, and carol gets our default.
const WITH_COMPOSITOR: &str = r#"
    runuser -u alice -- dbus-run-session xfconf-query -c xfwm4 -p /general/use_compositing -n -t bool -s true"#;
