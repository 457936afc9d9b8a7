//! MATE in Firefox, behind nginx, on hosts with Debian 13 that run our packages under systemd.

use tests::lab::{Booted, CLIENT_HOST, Desktop, HostName, Login};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::user::User;
use crate::packaged_hosts::{boot, set_up, shell, system, up};
use crate::versions::share_new;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn mate_opens_in_firefox_behind_nginx_on_debian_13() {
    let lab = up(1, 1);
    let packages = share_new(&lab);
    let system = system("browsers-13");
    let broker = boot(&lab, HostName::broker(1), &system);
    let server = boot(&lab, HostName::server(1), &system);
    let client = lab.boot_system(CLIENT_HOST, &system).unwrap();
    set_up(&packages, &[&broker], &[&server]);
    shell(&server, "x2gobroker-agentd --set-up-sshd");
    shell(&server, OPEN_A_TERMINAL_AT_THE_START);
    shell(&broker, TURN_ON);

    let user = User::start(&lab, "firefox", |argv| client.command(argv).unwrap());
    user.does("resize(1280, 800), log_in('https://broker1/', 'alice')");
    user.picture("firefox-list");
    user.does("click('MATE'), see('Starting your desktop')");
    user.picture("firefox-start");
    user.does("desktop()");
    wait_until_typed(&server, "");
    // The terminal's program runs before its window appears.
    wait_until(|| {
        user.does("click_desktop(300, 300)");
        let active = on_display(&server, "xdotool getactivewindow getwindowname || :");
        Progress::when(active.contains("Terminal"), || active)
    });
    user.does("press('adiaeresis', 'odiaeresis', 'udiaeresis', 'EuroSign', 'at')");
    user.does("press('dead_acute', 'e', 'Return'), copy('Grüße\\n'), press('ctrl+shift+v')");
    wait_until_typed(&server, "äöü€@é\nGrüße\n");
    user.picture("browser-desktop");
    user.does("click_desktop(300, 300), press('ctrl+shift+a', 'ctrl+shift+c'), wait_for_clipboard('äöü€@é')");
    let size = user.does("resize(1000, 700), desktop()");
    wait_until(|| {
        let found = on_display(&server, "xdpyinfo | grep dimensions");
        Progress::when(found.contains(&size), || found)
    });
    user.picture("firefox-resized");

    user.does("close_tab()");
    wait_until(|| {
        let left = shell(&server, "pgrep -a 'Xtigervnc|nxproxy' || true");
        Progress::when(left.is_empty(), || left)
    });
    let mut x2goclient = Desktop::log_in(&lab, Login::new("alice", "MATE")).unwrap();
    x2goclient.wait_until_seen("X2GoAgent").unwrap();
    // As on a phone. No window of Firefox is as narrow, but its page can be zoomed.
    user.does("visit('https://broker1/'), resize(780, 1000), click_at(700, 900), zoom_to(390)");
    user.picture("phone-list");
    user.does("click('Continue here'), see('Resuming your desktop')");
    user.picture("phone-start");
    user.does("desktop(), click_desktop(170, 170), press('ssharp', 'Return')");
    wait_until_typed(&server, "äöü€@é\nGrüße\nß\n");
    user.picture("phone-desktop");
}

/// Runs a script as alice, with the display of her session.
fn on_display(server: &Booted<'_>, script: &str) -> String {
    let display = "export DISPLAY=$(pgrep -ax x2goagent | grep -o :[0-9]*$)";
    shell(
        server,
        &format!("runuser -l alice -c '{display}; {script}'"),
    )
}

#[track_caller]
fn wait_until_typed(server: &Booted<'_>, expected: &str) {
    wait_until(|| {
        let typed = shell(server, "cat /home/alice/typed || echo no terminal yet");
        Progress::when(typed == expected, || typed)
    });
}

/// Follows docs/browser.md and the example for nginx.
const TURN_ON: &str = r#"
    printf '[mate]\nname=MATE\ncommand=MATE\nhost=@all\nusebrokerpass=true\nsound=false\n' >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf
    printf '[http]\nbrowser-desktops = yes\nunix-socket = /run/x2gobroker-http/socket\n' >>/etc/x2go/x2gobroker.conf
    systemctl stop x2gobroker-daemon
    printf '[Socket]\nListenStream=%s:8080\n' $(hostname -I | cut -d ' ' -f 1) |
        install -D -m 644 /dev/stdin /etc/systemd/system/x2gobroker-daemon.socket.d/x2goclient.conf
    systemctl enable --now x2gobroker-daemon.socket
    systemctl start x2gobroker-daemon
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=broker1 -out /etc/ssl/certs/broker.example.org.pem \
        -keyout /etc/ssl/private/broker.example.org.key
    cp /usr/share/doc/x2gobroker-daemon/examples/nginx.conf /etc/nginx/sites-enabled/broker
    systemctl restart nginx"#;

const OPEN_A_TERMINAL_AT_THE_START: &str = r#"
    echo LANG=C.UTF-8 >/etc/default/locale
    printf '[Desktop Entry]\nType=Application\nName=Terminal\nExec=mate-terminal --geometry 72x16+200+150 -x sh -c "cat >typed"\n' \
        >/etc/xdg/autostart/terminal.desktop"#;
