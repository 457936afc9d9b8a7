//! GNOME on KDrive, and the pairs of browsers and toolkits that CI leaves out.

use tests::lab::CLIENT_HOST;
use tests::soak;

use crate::applications::{
    FEATHERPAD, LARGE_SCREEN, MOUSEPAD, PAGE, as_alice, display_of, edit_and_move, set_up,
    start_chromium, wait_for,
};
use crate::browser_desktop::user::User;
use crate::packaged_hosts::{system, up};

#[test]
#[ignore = "needs root and X2Go software; all"]
fn gnome_runs_opengl_and_is_resumed_in_a_browser() {
    let lab = up(1, 0);
    let host = set_up(&lab, "gnome-13");
    host.prepare_for_kdrive();
    let rule = include_str!("../../../deploy/examples/x2go-colord.rules");
    host.shell(&format!(
        "cat >/etc/polkit-1/rules.d/x2go-colord.rules <<'END'\n{rule}END"
    ));
    let user = start_chromium(&lab);
    let wait_until_typed =
        |expected: &str| wait_for(&host, "cat /home/alice/typed", |typed| typed == expected);
    user.does("click('GNOME'), desktop()");
    wait_for(&host, "journalctl | grep 'GNOME Shell started'", |_| true);
    let session = as_alice(&host, "x2golistsessions | cut -d '|' -f 2");
    let in_session = |script: &str| {
        format!(
            "runuser -l alice -c 'export DISPLAY=:{}; {script}'",
            display_of(&session)
        )
    };
    host.shell(&in_session(
        "setsid --fork stdbuf -oL glxgears -geometry 300x300+800+300 >gears 2>&1",
    ));
    wait_for(&host, "cat /home/alice/gears", |printed| {
        printed.contains("FPS")
    });
    host.shell(&in_session(
        "LANG=C.UTF-8 setsid --fork greeter >/dev/null 2>&1",
    ));
    wait_until_typed("");

    // GNOME begins with its overview.
    user.does("press('Escape')");
    wait_for(
        &host,
        &in_session("xdotool search --name greeter windowactivate getactivewindow getwindowname"),
        |name| name == "greeter",
    );
    user.does("copy('мир\\n'), press('adiaeresis', 'EuroSign', 'shift+Insert')");
    wait_until_typed("ä€мир");
    user.allow_clipboard();
    host.shell(&in_session(
        "echo copied | xclip -selection clipboard >/dev/null 2>&1",
    ));
    user.does("wait_for_clipboard('copied')");
    user.picture("gnome");

    host.start_busy_loops();
    let mut typed = "ä€мир".to_owned();
    let mut assert_answers = |size: &str| {
        wait_for(
            &host,
            &in_session("timeout 10 xwininfo -root | grep geometry"),
            |found| found.contains(size),
        );
        user.does("type_in('again')");
        typed += "\nagain";
        wait_until_typed(&typed);
    };
    for (n, size) in (0..soak::size(6, 30)).zip(["900, 600", "1280, 800"].iter().cycle()) {
        println!("Resize {n}");
        // GNOME moves the gears onto the smaller screen.
        let gears = "xdotool search --name glxgears windowmove 950 430";
        host.shell(&in_session(gears));
        assert_answers(&user.does(&format!("resize({size}), desktop()")));
    }

    // The gears turn at each suspension, which follows an order or a logout.
    for (n, width) in (0..soak::size(6, 30)).zip([1100, 1200].iter().cycle()) {
        println!("Resume {n}");
        if n % 3 == 2 {
            user.does(&format!(
                "click('Log out'), see('Password'), log_in('{PAGE}', 'alice')"
            ));
        } else {
            user.does("js('document.querySelector(`#leave`).click()')");
        }
        let size = user.does(&format!(
            "devices.see_in_list('Suspended'), resize({width}, 700), click('Resume'), desktop()"
        ));
        assert_answers(&size);
    }
    assert_eq!(
        as_alice(
            &host,
            "pgrep -x glxgears >&2 && x2golistsessions | cut -d '|' -f 2"
        ),
        session
    );
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn editors_of_gtk_and_qt_work_in_chromium_and_firefox() {
    let lab = up(1, 0);
    let host = set_up(&lab, "desktops-13");
    edit_and_move(&host, &start_chromium(&lab), &FEATHERPAD);
    let client = lab.boot_system(CLIENT_HOST, &system("gnome-13")).unwrap();
    let user = User::start(&lab, "firefox", |argv| {
        client.command(&[&LARGE_SCREEN, argv].concat()).unwrap()
    });
    user.does(&format!("log_in('{PAGE}', 'alice')"));
    for editor in [MOUSEPAD, FEATHERPAD] {
        edit_and_move(&host, &user, &editor);
    }
}
