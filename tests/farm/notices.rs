//! What users of real sessions are told. With X2GOBROKER_PICTURES=FOLDER, the tests save pictures there.

use std::path::Path;

use tests::lab::{Booted, Desktop, HostName, Lab, Login, WebCa};
use tests::wait::{Progress, wait_until};

use crate::mesh::operate_farm;
use crate::operator_page::{install_scripts, save_pictures};
use crate::packaged_hosts::shell;
use crate::site::{BROKER, LabSite, Setup};

const SERVER: HostName = HostName::server(1);
const TEXT: &str = "Grüße: Обновление в 20:00 <b>&</b> C:\\new";

#[test]
#[ignore = "needs root and X2Go software"]
fn user_with_a_private_tmp_is_warned_of_a_drain_and_reads_afterwards_what_happened() {
    let ca = WebCa::new("Own web CA").unwrap();
    let mut site = LabSite::up(Setup {
        servers: 1,
        settings: &[
            ("global", "allow-password-change", "yes"),
            ("http", "https-bind", "0.0.0.0:8443"),
            ("http", "user-page", "yes"),
        ],
        agent: &|config, _| config.set("notice_program", "/usr/local/bin/mail-notice"),
        profiles: terminal_profiles!(
            "[farm]\nname=Farm\nhost=EACH_SERVER\nacl-users-allow=alice\n"
        ),
        web: Some(&ca),
        ..Setup::default()
    });
    site.script(SERVER, PREPARE_SERVER);
    let (mut desktop, session) = site.start_session(BROKER, "alice", "Farm");
    assert_eq!(
        site.script(SERVER, "ls -d /tmp/.x2go-alice/C-*/state 2>/dev/null || :"),
        ""
    );
    let shown = operate_farm(&site.lab, &["message", "--user", "Alice", TEXT]);
    assert_eq!(shown, "s1: shown in 1 session\n");
    desktop.wait_until_seen("X2GoMessage").unwrap();
    save_screen(&desktop, "window");
    operate_farm(&site.lab, &["suspend", &session.id]);
    wait_until(|| {
        let state = site.script(SERVER, "cat /tmp-inst/*/.x2go-alice/C-*/state");
        Progress::when(state.trim() == "SUSPENDED", || state)
    });
    drop(desktop);

    let drain = [
        "drain",
        "s1",
        "--then",
        "terminate",
        "--message",
        "New disks.",
    ];
    operate_farm(&site.lab, &[&drain[..], &["--deadline", "330m"]].concat());
    let desktop = Desktop::log_in_with_texts(&site.lab, Login::new("alice", "")).unwrap();
    desktop.wait_for_text("Farm (ends in 5 hours)").unwrap();
    save_screen(&desktop, "client");
    drop(desktop);
    wait_for_mail(
        &site,
        "alice will-end drain New disks. Your sessions on s1 will be ended on 20",
    );

    operate_farm(&site.lab, &[&drain[..], &["--deadline", "5s"]].concat());
    wait_for_mail(
        &site,
        "alice ended drain Your session on s1 was ended on 20",
    );
    let record = [
        r#""record":"session""#,
        r#""outcome":"ended""#,
        r#""cause":"drain""#,
        &session.id,
    ];
    site.wait_until_logged(BROKER, &record);
    let explained = operate_farm(&site.lab, &["explain", "alice"]);
    for event in [
        "alice had a session suspended on s1: ordered by the operator broker1",
        "alice lost a session on s1: the deadline of a drain has passed",
    ] {
        assert!(explained.contains(event), "{explained}");
    }

    // As after the maintenance. No program may know the reason from its memory.
    let agent = site.program(SERVER);
    agent.signal("TERM").unwrap();
    agent.wait_exit().unwrap();
    site.replica(BROKER).kill().unwrap();
    site.start_agent(SERVER);
    site.start_replica(BROKER);
    for line in ["member joined", "listening for HTTPS"] {
        site.replica(BROKER).wait_for_log(&[line]).unwrap();
    }
    replace_expired_password(&site);
}

/// Lets alice set a new password in Chromium, read her notices, and use the password with X2Go Client.
fn replace_expired_password(site: &LabSite) {
    site.script(BROKER, "chage --lastday 0 alice");
    let script = "/run/notices.py";
    install_scripts(&site.lab, script, include_str!("notices.py"));
    let mut browse = vec![
        "/usr/bin/python3",
        script,
        "https://broker1:8443/sessions",
        NEW_PASSWORD,
    ];
    browse.extend(std::env::var_os("X2GOBROKER_PICTURES").map(|_| Lab::SHARED));
    let mut browser = site.lab.start(BROKER, "root", "browser", &browse).unwrap();
    browser.wait_for_log(&["done"]).unwrap();
    save_pictures(&site.lab, &["expired", "outcomes"]);

    let mut desktop = Desktop::open(&site.lab, Login::new("alice", ""), &["--no-menu"]).unwrap();
    desktop.type_password(NEW_PASSWORD).unwrap();
    desktop.wait_for_text("Farm").unwrap();
}

fn wait_for_mail(site: &LabSite, start: &str) {
    wait_until(|| {
        let mail = site.script(SERVER, "cat /var/tmp/mail");
        Progress::when(mail.lines().any(|line| line.starts_with(start)), || mail)
    });
}

/// Sends a message to a user whose desktop is starting, and checks that a window of this class shows it there.
pub(crate) fn assert_notified(broker: &Booted<'_>, server: &Booted<'_>, user: &str, class: &str) {
    let wait_for_window = |class| wait_for_window(server, user, class, true);
    wait_for_window("-panel\"");
    let is_for_manual = std::env::var_os("X2GOBROKER_PICTURES").is_some();
    let text = if is_for_manual {
        "Update at 20:00"
    } else {
        TEXT
    };
    let shown = shell(
        broker,
        &format!("x2gobrokerctl message --all --user {user} '{text}'"),
    );
    let name = shell(server, "hostname");
    assert_eq!(shown, format!("{}: shown in 1 session\n", name.trim()));
    wait_for_window(class);
    let window = server.exec(&["pgrep", "-u", user, "-f", "X2GoMessage|xmessage"]);
    assert_eq!(window.is_ok(), class == OWN_WINDOW, "{window:?}");
}

/// Checks that the warning of a drain appears in a window of this class, and goes with the drain.
pub(crate) fn assert_warning_closes(
    broker: &Booted<'_>,
    server: &Booted<'_>,
    user: &str,
    class: &str,
) {
    wait_for_window(server, user, "-panel\"", true);
    let name = shell(server, "hostname");
    shell(
        broker,
        &format!("x2gobrokerctl drain --deadline 2h --then suspend {name}"),
    );
    wait_for_window(server, user, class, true);
    shell(broker, &format!("x2gobrokerctl undrain {name}"));
    wait_for_window(server, user, class, false);
}

fn wait_for_window(server: &Booted<'_>, user: &str, class: &str, is_expected: bool) {
    let on_display = format!(
        "session=$(x2golistsessions_root | grep -F '|{user}|'); display=$(echo \"$session\" | cut -d '|' -f 3)
        runuser -u {user} -- env DISPLAY=:$display xwininfo -root -tree"
    );
    wait_until(|| {
        let windows = match server.exec(&["sh", "-exc", &on_display]) {
            Ok(windows) => windows,
            Err(error) => return Progress::NotYet(format!("{error:#}")),
        };
        // Programs also have small windows that are never shown.
        let is_shown = |line: &str| {
            line.contains(class) && !line.contains(" 10x10+") && !line.contains(" 1x1+")
        };
        Progress::when(windows.lines().any(is_shown) == is_expected, || windows)
    });
}

/// The class of the window for desktops without usable notifications.
pub(crate) const OWN_WINDOW: &str = "X2GoMessage";

pub(crate) fn save_screen(desktop: &Desktop<'_>, name: &str) {
    if let Some(folder) = std::env::var_os("X2GOBROKER_PICTURES") {
        let file = Path::new(&folder).join(format!("{name}.png"));
        desktop.save_still_picture(&file).unwrap();
    }
}

const NEW_PASSWORD: &str = "Quiet-River-7-Lamps";

/// Gives each user a /tmp of their own, and installs a program that stands for mail.
const PREPARE_SERVER: &str = r#"
    mkdir -m 000 /tmp-inst
    echo '/tmp /tmp-inst/ user root' >>/etc/security/namespace.conf
    echo 'session required pam_namespace.so' >>/etc/pam.d/sshd
    install -m 666 /dev/null /var/tmp/mail
    install -m 666 /dev/null /var/tmp/tried
    # The mail server rejects the first try of each kind of notice.
    printf '%s\n' '#!/bin/sh' \
        'grep -qx $X2GO_NOTICE /var/tmp/tried || { echo $X2GO_NOTICE >>/var/tmp/tried; exit 75; }' \
        'echo "$X2GO_USER $X2GO_NOTICE $X2GO_CAUSE $(cat)" >>/var/tmp/mail' >/usr/local/bin/mail-notice
    chmod 755 /usr/local/bin/mail-notice"#;
