//! Single applications, published applications and KDrive in a real browser, on a host with our packages.

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login};
use tests::wait::{Progress, wait_until};

use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software"]
fn applications_and_kdrive_open_in_a_browser_where_the_profile_allows_it() {
    let lab = up(1, 0);
    let host = set_up(&lab, "desktops-13");
    let user = start_chromium(&lab);
    edit_and_move(&host, &user, &MOUSEPAD);
    use_published_applications(&host, &user);
    use_kdrive(&host, &user);
    assert_kinds_need_permission_and_programs(&host, &user);
}

pub(crate) struct Editor {
    profile: &'static str,
    /// Parts of the titles of an empty document, and of the dialog that opens a file.
    untitled: &'static str,
    chooser: &'static str,
}

/// A program of GTK.
pub(crate) const MOUSEPAD: Editor = Editor {
    profile: "Mousepad",
    untitled: "Untitled",
    chooser: "Open File",
};
/// A program of Qt.
pub(crate) const FEATHERPAD: Editor = Editor {
    profile: "FeatherPad",
    untitled: "Untitled",
    chooser: "Open file",
};

pub(crate) fn set_up<'a>(lab: &'a Lab, system: &str) -> Host<'a> {
    let host = Host::with_system(lab, system);
    host.shell(SET_UP);
    host.restart("x2gobroker-daemon");
    host
}

/// Returns alice, who has logged in.
pub(crate) fn start_chromium(lab: &Lab) -> User<'_> {
    let user = User::start(lab, "chromium", |argv| {
        lab.command(CLIENT_HOST, "root", &[&LARGE_SCREEN, argv].concat())
            .unwrap()
    });
    user.does(&format!("resize(1280, 800), log_in('{PAGE}', 'alice')"));
    user
}

/// Opens, edits and saves a file, with a reload, resizes, and a move to X2Go Client and back.
pub(crate) fn edit_and_move(host: &Host<'_>, user: &User<'_>, editor: &Editor) {
    let Editor {
        profile,
        untitled,
        chooser,
    } = editor;
    let wait_until_saved =
        |expected: &str| wait_for(host, "cat /home/alice/notes.txt", |text| text == expected);
    as_alice(host, "printf first >notes.txt");
    user.does(&format!("visit('{PAGE}'), resize(1280, 800)"));
    user.pictures("cards");
    user.does(&format!("resize(1280, 800), click('{profile}'), see('Starting your application'), see_window('{untitled}')"));
    let session = as_alice(host, "x2golistsessions | grep _stR | cut -d '|' -f 2");
    let in_session = |script: &str| {
        format!(
            "runuser -l alice -c 'export DISPLAY=:{}; {script}'",
            display_of(&session)
        )
    };

    assert_eq!(as_alice(host, "stat -c %U /tmp/.x2go-alice/spool"), "alice");

    // The dialog was made for a larger tab.
    user.does(&format!(
        "desktop(), press('ctrl+o'), see_window('{chooser}'), resize(760, 520), desktop()"
    ));
    let dialog = format!(
        r#"eval $(xdotool search --onlyvisible --name "{chooser}" getwindowgeometry --shell); echo $WIDTH $HEIGHT"#
    );
    wait_for(host, &in_session(&dialog), |size| {
        size.split_once(' ').is_some_and(|(width, height)| {
            width.parse().is_ok_and(|width: u16| width <= 760)
                && height.parse().is_ok_and(|height: u16| height <= 484)
        })
    });
    user.picture(&format!("{profile}-dialog"));
    // Completion in these dialogs swallows typed letters, and they ignore Return until the pasted path has arrived.
    user.does(
        "copy('/home/alice/notes.txt'), press('ctrl+l', 'ctrl+v'), confirm_until('notes.txt')",
    );
    user.does(
        "resize(1280, 800), desktop(), press('ctrl+a', 'ctrl+c'), wait_for_clipboard('first')",
    );
    user.does("press(*'first', 'space', 'adiaeresis', 'EuroSign', 'ctrl+s')");
    wait_until_saved("first ä€");
    user.does("reload(), see_window('notes.txt'), copy(' мир'), press('ctrl+v'), see_window('*'), press('ctrl+s')");
    wait_until_saved("first ä€ мир");
    user.does("press('ctrl+a', 'ctrl+c'), wait_for_clipboard('first ä€ мир'), press('ctrl+End')");
    user.picture(profile);

    // x2goagent takes the second size only at a resume.
    for [width, height] in [[1700, 1000], [2560, 1440], [900, 600]] {
        let size = user.does(&format!("resize({width}, {height} + 36), desktop()"));
        assert_eq!(size, format!("{width}x{height}"));
        wait_for(
            host,
            &in_session("xwininfo -root | grep geometry"),
            |found| found.contains(&size),
        );
        let geometry =
            in_session("xdotool search --onlyvisible --name notes.txt getwindowgeometry");
        wait_for(host, &geometry, |found| {
            found.contains(&format!("Geometry: {width}x"))
        });
        let [x, y] = [width - 60, height - 60];
        user.does(&format!("see_window('notes.txt'), click_desktop({x}, {y})"));
        wait_for(host, &in_session("xdotool getmouselocation"), |found| {
            found.starts_with(&format!("x:{x} y:{y} "))
        });
    }

    let by_id = format!("--sessionid={profile}");
    let mut client =
        Desktop::log_in_with(host.lab, Login::new("alice", ""), &["--no-menu", &by_id]).unwrap();
    client.wait_until_seen("notes.txt").unwrap();
    user.does(
        "see('You have opened this application in another browser window or in X2Go Client.')",
    );
    let typing = "xdotool search --maxdepth 1 --onlyvisible --name notes.txt windowfocus --sync; xdotool key ctrl+End 1 ctrl+s";
    client.run(&["sh", "-ec", typing]).unwrap();
    wait_until_saved("first ä€ мир1");
    user.does("click('Open it here'), desktop(), see_window('notes.txt'), press('2', 'ctrl+s')");
    wait_until_saved("first ä€ мир12");
    assert_eq!(
        as_alice(host, "x2golistsessions | grep _stR | cut -d '|' -f 2"),
        session
    );

    user.does(
        "press('ctrl+q'), see('Your session has ended.'), see('Start again'), resize(1280, 800)",
    );
}

/// Meanwhile, the user has a desktop and another application open.
pub(crate) fn use_published_applications(host: &Host<'_>, user: &User<'_>) {
    let others = ["xterm", "workbench"].map(|profile| {
        let tab = Tab::open(host.lab, BROKER, "alice", &format!("profile={profile}"));
        tab.wait_for("picture");
        tab
    });
    user.does(&format!(
        "visit('{PAGE}'), see('Running'), click('published'), see('Mousepad'), see('<img src=x>')"
    ));
    let icons = "[...document.querySelectorAll('#programs img + b')].some((it) => it.innerText == 'Mousepad' && it.previousSibling.naturalWidth)";
    user.does(&format!("see_focus('Search applications'), press(*'mousep'), wait(lambda: js(\"return {icons}\"), 'its icon')"));
    user.does("press('ctrl+a', 'BackSpace')");
    user.pictures("menu");
    user.does("resize(1280, 800), see_focus('Search applications'), type_in('missing'), see('it is not installed')");
    user.does("press('ctrl+a'), type_in('greeter'), see_window('greeter'), type_in('typed')");
    wait_for(host, "cat /home/alice/typed", |typed| typed == "typed");
    user.does("click('Applications'), type_in('mousep'), see_window('Mousepad')");
    user.picture("two-windows");
    user.does("click('greeter'), see_window('greeter'), type_in('again')");
    wait_for(host, "cat /home/alice/typed", |typed| {
        typed == "typed\nagain"
    });

    // As on a desktop: files get the umask of the login files, and typing counts for the idle limit.
    host.lab
        .exec(CLIENT_HOST, "root", &["sh", "-c", "echo sent >/tmp/upload"])
        .unwrap();
    user.does("devices.drop('upload'), see('Uploaded')");
    assert_eq!(as_alice(host, "find . -name upload -printf %m"), "640");
    let display = display_of(&as_alice(
        host,
        "x2golistsessions | grep PUBLISHED | cut -d '|' -f 2",
    ));
    let idle = format!(
        "runuser -l alice -c '{} --idle-time :{display}'",
        proto::screen::PROGRAM
    );
    wait_for(host, &idle, |idle| {
        idle.parse().is_ok_and(|idle: u32| idle > 3000)
    });
    wait_until(|| {
        user.does("click_desktop(600, 300)");
        let idle = host.shell(&idle);
        Progress::when(idle.trim().parse::<u32>().unwrap() < 2000, || idle)
    });

    user.does("js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended')");
    user.pictures("cards-with-sessions");
    user.does("resize(1280, 800), click('Resume'), desktop(), wait(lambda: '|' in windows(), 'two windows')");
    user.does("see_window('greeter'), type_in('resumed')");
    wait_for(host, "cat /home/alice/typed", |typed| {
        typed == "typed\nagain\nresumed"
    });
    assert!(others.iter().all(|tab| !tab.is_closed()));
    assert_eq!(as_alice(host, "x2golistsessions | grep -c '|R|'"), "3");
    end_sessions(host, user);
}

pub(crate) fn use_kdrive(host: &Host<'_>, user: &User<'_>) {
    host.prepare_for_kdrive();
    for (profile, rule_of_server, allows_copy) in [
        ("OpenGL", "both", true),
        ("Inwards", "both", false),
        ("OpenGL", "client", false),
    ] {
        host.shell(&format!(
            "echo 'X2GO_NXAGENT_DEFAULT_OPTIONS+=\" -clipboard {rule_of_server}\"' >>/etc/x2go/x2goagent.options"
        ));
        user.does(&format!("visit('{PAGE}'), click('{profile}'), desktop()"));
        wait_for(host, "cat /home/alice/typed", str::is_empty);
        let display = display_of(&as_alice(host, "x2golistsessions | cut -d '|' -f 2"));
        let in_session =
            |script: &str| as_alice(host, &format!("export DISPLAY=:{display}; {script}"));
        assert!(in_session("glxinfo -B").contains("OpenGL version"));
        user.does("click_desktop(50, 50), copy('pasted\\n'), press('adiaeresis', 'shift+Insert')");
        wait_for(host, "cat /home/alice/typed", |typed| typed == "äpasted");
        let size = user.does("resize(1000, 700), desktop()");
        wait_until(|| {
            let found = in_session("xwininfo -root | grep geometry");
            Progress::when(found.contains(&size), || found)
        });
        // The toolbar of KDrive's client would be here, on the black background.
        user.does("click_desktop(700, 300), click_desktop(500, 0)");
        user.picture("kdrive");
        let top = "document.querySelector('#screen canvas').getContext('2d').getImageData(400, 0, 80, 40).data";
        assert_eq!(
            user.does(&format!(
                "js(\"return {top}.some((value, at) => at % 4 < 3 && value)\")"
            )),
            "False"
        );

        user.allow_clipboard();
        in_session("echo copied | xclip -selection clipboard >/dev/null 2>&1");
        user.does("click_desktop(50, 50), press('a', 'Return')");
        wait_for(host, "cat /home/alice/typed", |typed| typed == "äpasted\na");
        if allows_copy {
            user.does("wait_for_clipboard('copied')");
        } else {
            assert_eq!(user.does("clipboard()"), "pasted");
        }
        user.does(
            "js('document.querySelector(`#leave`).click()'), devices.see_in_list('Suspended')",
        );
        user.does(
            "resize(1280, 800), click('Resume'), desktop(), click_desktop(50, 50), type_in('b')",
        );
        wait_for(host, "cat /home/alice/typed", |typed| {
            typed == "äpasted\na\nb"
        });
        end_sessions(host, user);
    }
}

pub(crate) fn assert_kinds_need_permission_and_programs(host: &Host<'_>, user: &User<'_>) {
    let assert_closed = |profile: &str, refusal: &str, cause: &str| {
        let for_client =
            "[...document.querySelectorAll('.unavailable b')].map((name) => name.innerText)";
        user.does(&format!("wait(lambda: visit('{PAGE}') or '{profile}' in js(\"return {for_client}\"), 'the note')"));
        Tab::open(host.lab, BROKER, "alice", &format!("profile={profile}")).wait_for(refusal);
        let checked = host.shell(&format!(
            "x2gobrokerctl check-login alice --profile {profile} --client-kind browser || :"
        ));
        assert!(checked.contains(cause), "{checked}");
    };
    host.shell("mv /usr/bin/openbox /usr/bin/x2gokdriveclient /root");
    assert_closed("Mousepad", "No server can show", "need openbox");
    assert_closed("OpenGL", "No server can show", "KDrive needs");
    host.shell("mv /root/openbox /root/x2gokdriveclient /usr/bin");

    // As after an update.
    host.shell("sed -i /^broker-browser-kinds/d /etc/x2go/broker/x2gobroker-sessionprofiles.conf");
    host.restart("x2gobroker-daemon");
    for (profile, kind) in [
        ("Mousepad", "application"),
        ("published", "published"),
        ("OpenGL", "kdrive"),
    ] {
        assert_closed(profile, "You may not open", &format!("lacks {kind}"));
    }
    assert_eq!(as_alice(host, "x2golistsessions"), "");
    let page = user.does("text()");
    assert!(
        page.contains("needs X2Go Client") && !page.contains("Hidden"),
        "{page}"
    );

    let checked = host.shell("x2gobroker check-config; x2gobrokerctl check-login alice --profile GNOME-on-x2goagent || :");
    assert!(
        checked.contains("set kdrive=true") && checked.contains("without KDrive, GNOME ends"),
        "{checked}"
    );
}

pub(crate) fn end_sessions(host: &Host<'_>, user: &User<'_>) {
    // Without a suspension, the end of a desktop would log its browser out.
    user.does("js('document.querySelector(`#leave`)?.click()'), wait(lambda: js('return location.pathname.endsWith(`/`)'), 'the list')");
    as_alice(
        host,
        "rm -f typed; x2golistsessions | cut -d '|' -f 2 | xargs -r -n 1 x2goterminate-session",
    );
    user.does(&format!(
        "visit('{PAGE}'), devices.see_in_list('You have no sessions')"
    ));
}

pub(crate) fn as_alice(host: &Host<'_>, script: &str) -> String {
    let output = host.system.exec(&["runuser", "-l", "alice", "-c", script]);
    output.unwrap().trim().to_owned()
}

/// Repeats a script of root until its output is right.
#[track_caller]
pub(crate) fn wait_for(host: &Host<'_>, script: &str, is_right: impl Fn(&str) -> bool) {
    wait_until(|| match host.system.exec(&["sh", "-c", script]) {
        Ok(output) => Progress::when(is_right(output.trim()), || format!("{script}: {output}")),
        Err(error) => Progress::NotYet(format!("{error:#}")),
    });
}

pub(crate) fn display_of(session: &str) -> String {
    session.split('-').nth(1).unwrap().to_owned()
}

pub(crate) const PAGE: &str = "https://broker1:8443/sessions/";
pub(crate) const LARGE_SCREEN: [&str; 2] = ["env", "SCREEN_SIZE=2700x1700"];

/// The packaged `[DEFAULT]` allows all kinds. Browsers need HTTPS for the clipboard. Mousepad's launcher exits at once,
/// so only the window keeps that session open.
const SET_UP: &str = r#"
    echo LANG=C.UTF-8 >/etc/default/locale
    echo 'umask 027' >>/home/alice/.profile
    runuser -l alice -c 'mkdir -p .config/featherpad; printf "[text]\nappendEmptyLine=false\n" >.config/featherpad/fp.conf'
    printf '%s\n' '#!/bin/sh' "exec xterm -T greeter -geometry 40x10+0+0 -xrm '*selectToClipboard: true' -e sh -c 'cat >~/typed'" |
        install /dev/stdin /usr/local/bin/greeter
    printf '%s\n' '#!/bin/sh' 'mousepad &' | install /dev/stdin /usr/local/bin/launch-mousepad
    cd /usr/share/applications
    printf '[Desktop Entry]\nType=Application\nName=Greeter\nComment=<img src=x>\nExec=greeter %%U\n' >greeter.desktop
    printf '[Desktop Entry]\nType=Application\nName=Missing\nExec=no-such-program\n' >missing.desktop
    cd /etc/x2go/broker
    printf 'X2GOBROKER_SSL_%s\n' CERTFILE=$PWD/ssl/broker.crt KEYFILE=$PWD/ssl/broker.key >>defaults.conf
    printf '[http]\nhttps-bind = 0.0.0.0:8443\n' >>../x2gobroker.conf
    sed -i '/^\[.*-lan\]/a broker-browser=no' x2gobroker-sessionprofiles.conf
    while read -r name keys; do
        printf '%s\n' "[$name]" name=$name $keys host=@all print=false fstunnel=false
    done >>x2gobroker-sessionprofiles.conf <<END
Mousepad command=/usr/local/bin/launch-mousepad
FeatherPad command=featherpad
OpenGL command=/usr/local/bin/greeter rootless=false kdrive=true
Inwards command=/usr/local/bin/greeter rootless=false kdrive=true clipboard=client
GNOME command=GNOME kdrive=true
GNOME-on-x2goagent command=GNOME
Hidden command=RDP broker-browser=no
END
"#;
