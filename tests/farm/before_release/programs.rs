//! What sites put into profiles and menus: launchers, suites, Java, terminal programs, and desktops with other names.

use tests::lab::{Desktop, Lab, Login};

use crate::applications::{
    PAGE, as_alice, display_of, end_sessions, set_up, start_chromium, wait_for,
};
use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn application_lasts_while_it_has_a_window_in_either_client() {
    let lab = up(1, 0);
    let host = set_up_programs(&lab, "desktops-13");
    host.prepare_for_kdrive();
    let user = start_chromium(&lab);
    for profile in ["Launcher", "Launcher-kdrive"] {
        user.does(&format!(
            "visit('{PAGE}'), click('{profile}'), see_window('greeter')"
        ));
        // This window has no process in common with the launcher, so the session would end after the shortest wait.
        let display = display_of(&as_alice(&host, "x2golistsessions | cut -d '|' -f 2"));
        as_alice(
            &host,
            &format!(
                "DISPLAY=:{display} setsid --fork xterm -T second -e sh -c 'cat >second' >/dev/null 2>&1"
            ),
        );
        let order = "wait(lambda: windows().replace('[', '').replace(']', '') == 'greeter|second', 'the order of the windows')";
        user.does(order);
        for _ in 0..2 {
            user.does(
                "js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended')",
            );
            user.does(&format!("click('Resume'), desktop(), {order}"));
        }
        as_alice(&host, "pkill -f 'T greete[r]'");
        let is_gone = format!(
            "runuser -l alice -c 'DISPLAY=:{display} xwininfo -root -children' | grep -c greeter || :"
        );
        wait_for(&host, &is_gone, |n| n == "0");
        // KDrive notices that a covered window has closed only when something is drawn.
        as_alice(&host, "echo >/proc/$(pgrep -f '^sh -c cat >second')/fd/0");
        user.does("wait(lambda: windows() == '[second]', 'one window')");
        if profile == "Launcher" {
            minimise_in_x2go_client(&host, &user);
        } else {
            start_program_without_a_window(&host, profile);
        }
        user.does("see_window('second'), click_desktop(50, 50), type_in('kept')");
        wait_for(&host, "cat /home/alice/second", |typed| typed == "kept");
        user.does("press('ctrl+d'), see('Your session has ended. The files that you have saved are still on broker1. To download')");
        end_sessions(&host, &user);
    }
    for (profile, reason) in [
        (
            "Failing",
            "Your application has ended without showing a window.",
        ),
        ("Missing", "The program matlab is not installed on broker1."),
        (
            "Missing-kdrive",
            "The program matlab is not installed on broker1.",
        ),
    ] {
        open_tab(&host, profile).wait_for(reason);
        end_sessions(&host, &user);
    }
    open_tab(&host, "Terminal").wait_for("picture");

    // A process that is left behind does not hold up the end of the session.
    let _tab = open_tab(&host, "Untidy");
    wait_for(&host, "pgrep -f 'x2goruncommand.*untid[y]'", |_| true);
    wait_for(&host, "! pgrep -f 'x2goruncommand.*untid[y]'", |_| true);

    host.shell("echo DenyUsers alice >/etc/ssh/sshd_config.d/site.conf; systemctl reload ssh");
    let check = "x2gobrokerctl check-login alice --profile Terminal || :";
    wait_for(&host, check, |report| {
        report.contains("broker1, which has the user's session")
    });
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn covered_windows_of_kdrive_are_back_after_each_resume() {
    let lab = up(1, 0);
    let host = set_up_programs(&lab, "desktops-13");
    host.prepare_for_kdrive();
    let user = start_chromium(&lab);
    user.does("click('Launcher-kdrive'), see_window('greeter')");
    let display = display_of(&as_alice(&host, "x2golistsessions | cut -d '|' -f 2"));
    for title in ["second", "third"] {
        let start =
            format!("DISPLAY=:{display} setsid --fork xterm -T {title} -e cat >/dev/null 2>&1");
        as_alice(&host, &start);
        user.does(&format!(
            "wait(lambda: '{title}' in windows(), 'the window')"
        ));
    }
    for _ in 0..6 {
        user.does(
            "js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended')",
        );
        user.does(
            "click('Resume'), desktop(), wait(lambda: windows().count('|') == 2, 'all windows')",
        );
    }
}

/// KDrive has one frame buffer, so a dialog that is lowered in the session shows the picture of another window.
#[test]
#[ignore = "needs root and X2Go software; all"]
fn dialog_on_kdrive_stays_above_its_window() {
    let lab = up(1, 0);
    let host = set_up_programs(&lab, "desktops-13");
    host.prepare_for_kdrive();
    let user = start_chromium(&lab);
    user.does("click('Editor-kdrive'), see_window('Untitled')");
    let display = display_of(&as_alice(&host, "x2golistsessions | cut -d '|' -f 2"));
    // The order must last for longer than the second after which a covered window is uncovered.
    let wait_until_on_top = |title: &str| {
        let top = format!(
            r#"runuser -l alice -c 'for _ in $(seq 30); do
                DISPLAY=:{display} xwininfo -root -children | grep -oP "(second|Replace|Untitled 1 - Mousepad)(?=.: )" | head -n 1
                sleep 0.1
            done | uniq'"#
        );
        wait_for(&host, &top, |titles| titles == title);
    };
    let start = format!("DISPLAY=:{display} setsid --fork xterm -T second -e cat >/dev/null 2>&1");
    as_alice(&host, &start);
    user.does("see_window('second')");
    let resume = "js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended'), click('Resume'), desktop()";
    let pick_editor = "js('[...document.querySelectorAll(`#windows button`)].find((it) => it.textContent.includes(`Untitled`)).click()')";

    user.does(&format!(
        "{pick_editor}, see_window('Untitled'), press('ctrl+r'), see_window('Replace')"
    ));
    wait_until_on_top("Replace");
    // This raises the editor, until the client of KDrive raises the dialog again.
    user.does("click_desktop(50, 600)");
    wait_until_on_top("Replace");
    user.does("click('second'), see_window('second')");
    wait_until_on_top("second");
    user.does(pick_editor);
    wait_until_on_top("Replace");
    user.does(resume);
    wait_until_on_top("Replace");
    user.does("see_window('Replace')");
}

fn minimise_in_x2go_client(host: &Host<'_>, user: &User<'_>) {
    let options = ["--no-menu", "--sessionid=Launcher"];
    let mut client = Desktop::log_in_with(host.lab, Login::new("alice", ""), &options).unwrap();
    client.wait_until_seen("second").unwrap();
    user.does("see('You have opened this application in another')");
    // As a window manager does it.
    let minimise = "window=$(xdotool search --maxdepth 1 --onlyvisible --name second); xdotool windowunmap --sync $window; echo $window";
    let window = client.run(&["sh", "-ec", minimise]).unwrap();
    start_program_without_a_window(host, "Launcher");
    client
        .run(&["xdotool", "windowmap", "--sync", window.trim()])
        .unwrap();
    user.does("click('Open it here'), desktop()");
}

/// This session waits for its first window for longer than the `other` one would wait after its last.
fn start_program_without_a_window(host: &Host<'_>, other: &str) {
    open_tab(host, "Silent").wait_for(&format!(
        "It may have opened in your other session, “{other}”."
    ));
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn java_libreoffice_and_the_entries_of_a_menu_work_in_a_browser() {
    let lab = up(1, 0);
    let host = set_up_programs(&lab, "programs-13");
    let user = start_chromium(&lab);
    let type_in_jedit = "wait(lambda: 'Untitled' in windows(), 'jEdit', 180), see_window('Untitled'), \
        wait(lambda: click_desktop(900, 600) or press('a') or 'modified' in windows(), 'the key')";
    as_alice(&host, WITHOUT_HELP);
    user.does(&format!("click('jEdit'), {type_in_jedit}"));
    user.picture("jedit");
    end_sessions(&host, &user);
    as_alice(&host, WITHOUT_HELP);

    user.does("browser.driver.execute_cdp_cmd('Emulation.setUserAgentOverride', {'userAgent': '', 'acceptLanguage': 'de-AT'})");
    user.does(&format!(
        "visit('{PAGE}'), click('published'), see('Notizen'), see('Schreibt mit'), see('XTerm')"
    ));
    let icon = "[...document.querySelectorAll('#programs img + b')].some((it) => it.innerText == 'Notizen')";
    assert_eq!(user.does(&format!("js(\"return {icon}\")")), "True");
    user.does("see_focus('Anwendungen suchen'), type_in('absent'), see('nicht installiert')");
    user.does("press('ctrl+a'), type_in('memo'), see_window('Notizen'), type_in('typed')");
    wait_for(&host, "cat /tmp/notes", |typed| typed == "[][last]typed");
    let first = "js(\"return document.querySelector('#programs li:not([hidden]) b').innerText\")";
    user.does(&format!(
        "click('Anwendungen'), press(*'xterm'), wait(lambda: {first} == 'XTerm', 'the exact match')"
    ));
    user.picture("search");
    user.does(&format!(
        "press('ctrl+a'), type_in('jedit'), {type_in_jedit}"
    ));

    user.does("browser.driver.execute_cdp_cmd('Emulation.setUserAgentOverride', {'userAgent': '', 'acceptLanguage': 'en'})");
    // The published session stays, so that the page must choose.
    user.does(&format!(
        "visit('{PAGE}'), click('Writer'), wait(lambda: 'Writer' in windows(), 'Writer', 180)"
    ));
    user.does("js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended')");
    // LibreOffice loads before it looks for its other process, so this takes as long as a start.
    user.does("click('Calc'), wait(lambda: 'no window' in text(), 'the end of Calc', 180)");
    user.does("see('It may have opened in your other session, “Writer”.')");
    user.picture("handover");
    user.does("click('Open Writer'), wait(lambda: 'Calc' in windows(), 'Calc')");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn kde_and_trinity_start_in_a_browser_and_doctor_notes_where_x2go_client_fails() {
    let lab = up(1, 0);
    let host = set_up_programs(&lab, "desktops-13");
    host.shell("for it in /usr/bin/startplasma-x11 /opt/trinity/bin/starttrinity; do install -D /usr/local/bin/greeter $it; done");
    let wait_for_notes = |expected: &[&str]| {
        wait_for(
            &host,
            "x2gobrokerctl doctor | grep '^note: broker1: .*X2Go Client will fail' || :",
            |note| {
                ["KDE", "TRINITY"]
                    .iter()
                    .all(|name| note.contains(name) == expected.contains(name))
            },
        );
    };
    wait_for_notes(&["TRINITY"]);
    // Without Debian's only patch, the script is X2Go's own.
    host.shell("sed -i '/^# provide this command rewrite for old X2Go Client/,+2d' /usr/bin/x2goruncommand");
    wait_for_notes(&["KDE", "TRINITY"]);
    let start = |profile| {
        let _tab = open_tab(&host, profile);
        wait_for(&host, "rm /home/alice/typed", |_| true);
        as_alice(&host, "pkill -x xterm");
        wait_for(&host, "x2golistsessions_root", str::is_empty);
    };
    start("KDE");
    start("TRINITY");

    host.shell("ln -s /usr/bin/startplasma-x11 /usr/local/bin/startkde");
    wait_for_notes(&["TRINITY"]);
    start("KDE");
}

fn open_tab(host: &Host<'_>, profile: &str) -> Tab {
    Tab::open(host.lab, BROKER, "alice", &format!("profile={profile}"))
}

fn set_up_programs<'a>(lab: &'a Lab, system: &str) -> Host<'a> {
    let host = set_up(lab, system);
    host.shell(SET_UP);
    host.restart("x2gobroker-daemon");
    host
}

/// At its first start, jEdit opens its manual, which this system lacks.
const WITHOUT_HELP: &str = "rm -rf .jedit; mkdir .jedit; { echo firstTime=false; echo tip.show=false; } >.jedit/properties";

/// The launcher has no `#!` line, and its program loads for longer than a session without processes waits.
const SET_UP: &str = r#"
    echo '(sleep 12; exec setsid greeter) >/dev/null 2>&1 &' | install /dev/stdin /opt/launcher
    echo 'sleep infinity & exec xterm -e sleep 5' | install /dev/stdin /opt/untidy
    printf '%s\n' '#!/bin/sh' 'test -t 0 && { printf "[%s]" "$@"; cat; } >notes' | install /dev/stdin /usr/local/bin/take-notes
    mkdir /usr/share/applications/vendor
    cd /usr/share/applications/vendor
    echo '<svg xmlns="http://www.w3.org/2000/svg"/>' >/opt/notes.svg
    printf '%s\n' '[Desktop Entry]' Name=Notes 'Name[de]=Notizen' 'Comment[de]=Schreibt mit' 'Keywords=memo;' Icon=/opt/notes.svg \
        'Exec=take-notes "" "%f" last' Terminal=true Path=/tmp >notes.desktop
    printf '%s\n' '[Desktop Entry]' Name=Absent Exec=no-such-program Terminal=true >absent.desktop
    while IFS='|' read -r name command keys; do
        printf '%s\n' "[$name]" name=$name "command=$command" $keys host=@all print=false fstunnel=false
    done >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf <<END
Launcher|/opt/launcher
Launcher-kdrive|/opt/launcher|kdrive=true
Editor-kdrive|mousepad|kdrive=true
Silent|true
Untidy|/opt/untidy
Failing|timeout 3 sleep infinity
Missing|matlab -desktop
Missing-kdrive|matlab -desktop|kdrive=true
Terminal|TERMINAL
jEdit|jedit
Writer|libreoffice --writer
Calc|libreoffice --calc
KDE|KDE
TRINITY|TRINITY
END
"#;
