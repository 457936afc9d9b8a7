//! KDrive with moving pictures on a busy host, while the browser's window shrinks and grows, and across resumes.

use std::thread;

use tests::soak;
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::tab::{Tab, Tabs};
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn kdrive_with_moving_pictures_answers_after_each_resize_and_resume() {
    let lab = up(1, 0);
    let host = Host::set_up(&lab, 13);
    host.prepare_for_kdrive();
    host.shell(SET_UP);
    host.restart("x2gobroker-daemon");
    host.start_busy_loops();
    thread::scope(|threads| {
        threads.spawn(|| resize_and_resume(&host, "alice", "desktop"));
        threads.spawn(|| resize_and_resume(&host, "bob", "application"));
    });
}

fn resize_and_resume(host: &Host<'_>, user: &str, profile: &str) {
    let tabs = Tabs::new(host.lab);
    let open = |[width, height]: [u16; 2]| {
        let query = format!("profile={profile}&width={width}&height={height}&colours");
        let tab = tabs.open(BROKER, user, &query);
        tab.wait_for("picture ");
        tab
    };
    let mut tab = open(LARGE);
    let list = format!("runuser -u {user} x2golistsessions | cut -d '|' -f 2,3");
    let listed = host.shell(&list);
    let (session, display) = listed.trim().split_once('|').unwrap();
    let as_user = |script: &str| {
        let script = format!("export DISPLAY=:{display}; {script}");
        host.system.exec(&["runuser", "-l", user, "-c", &script])
    };
    wait_until(|| Progress::retry(as_user("xdotool search --onlyvisible --name ^pictures$")));

    // A key must reach the program, and its picture the tab.
    let assert_answers = |tab: &Tab, [width, height]: [u16; 2], round: usize| {
        let wait_for = |is_done: &dyn Fn() -> bool, what: &str| {
            wait_until(|| match is_done() {
                true => Progress::Ready(()),
                false if tab.is_closed() => Progress::Failed(tab.diagnostics()),
                false => Progress::NotYet(format!("{profile}: {what}")),
            });
        };
        let query = format!("timeout 10 xwininfo -root | grep 'geometry {width}x{height}+'");
        wait_for(&|| as_user(&query).is_ok(), "the new size");
        let digit = ["6", "9", "c"][round % 3];
        tab.click([100, 100], 1);
        tab.press(digit.as_bytes()[0].into());
        let colour = format!("colour {}", digit.repeat(6));
        wait_for(
            &|| tab.lines_with("colour ").last() == Some(&colour),
            &colour,
        );
    };

    let n_resizes = soak::size(20, 200);
    let n_resumes = soak::size(6, 60);
    let mut rounds = [SMALL, LARGE].into_iter().cycle().enumerate();
    for (round, size) in rounds.by_ref().take(n_resizes) {
        println!("{profile}: resize {}", round + 1);
        tab.resize(size);
        assert_answers(&tab, size, round);
    }
    for (round, size) in rounds.take(n_resumes) {
        println!("{profile}: resume {}", round + 1 - n_resizes);
        if round % 3 == 0 {
            tabs.log_out(BROKER, user);
        } else {
            as_user(&format!("x2gosuspend-session {session}")).unwrap();
        }
        tab.wait_for("closed: ");
        wait_until(|| Progress::retry(as_user(&format!("grep SUSPENDED .x2go/C-{session}/state"))));
        tab = open(size);
        assert_answers(&tab, size, round);
    }
    assert_eq!(host.shell(&list), listed);
}

const SMALL: [u16; 2] = [900, 600];
const LARGE: [u16; 2] = [1280, 800];

/// The terminal draws without a pause, beyond the small screen. Each hexadecimal digit gives its wide border another grey.
const SET_UP: &str = r#"
    install /dev/stdin /usr/local/bin/pictures <<'END'
#!/bin/sh
exec xterm -T pictures -bg white -fg black -b 60 -geometry 200x56+0+0 -e bash -c '
    stty -icanon -echo
    draw() { for row in {32..52}; do printf "\033[$row;140H%s" $RANDOM$RANDOM$RANDOM$RANDOM$RANDOM$RANDOM$RANDOM$RANDOM; done; }
    printf "\033[?7l"
    while :; do echo -n "$(draw)"; sleep 0.02; done &
    while read -rn 1 key; do printf "\033]11;#%s\007" $key$key$key$key$key$key; done'
END
    for profile in 'desktop rootless=false' 'application rootless=true'; do
        set -- $profile
        printf '%s\n' "[$1]" name=$1 $2 command=/usr/local/bin/pictures kdrive=true host=@all
    done >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf
"#;
