//! A desktop on a line of 2 Mbit/s and 80 ms, beside plain noVNC with websockify. Needs an idle machine.

use std::fs;

use tests::lab::{CLIENT_HOST, debian};
use tests::process::Process;
use tests::wait::{Progress, wait_until};

use super::starts::replace_programs;
use crate::browser_desktop::tab::Tab;
use crate::browser_desktop::user::User;
use crate::browser_desktop::{PROFILES, SERVER, in_session, replace_desk, up_on_debian_12};
use crate::site::{BROKER, LabSite};

struct Figures {
    /// The median time from a key to its echo while a terminal scrolls, in milliseconds.
    echo: f64,
    /// Pictures of a film per second.
    pictures: f64,
}

#[test]
#[ignore = "measures time; bench"]
fn slow_line_echoes_sooner_and_shows_more_pictures_than_plain_novnc() {
    let terminal = debian::fetch(&["sakura", "libvte-2.91-0", "libvte-2.91-common"]).unwrap();
    let site = &up_on_debian_12(1, PROFILES, |lab| {
        lab.unpack(SERVER, &terminal).unwrap();
        replace_programs(lab);
    });
    let lab = &site.lab;
    fs::write(
        lab.shared().join("slow_line.py"),
        include_str!("slow_line.py"),
    )
    .unwrap();
    fs::write(
        lab.shared().join("slow_line.js"),
        include_str!("slow_line.js"),
    )
    .unwrap();
    let argv = ["/usr/bin/python3", "/lab/slow_line.py", "line"];
    let mut line = lab.start(CLIENT_HOST, "root", "line", &argv).unwrap();
    line.wait_for_log(&["ready"]).unwrap();
    replace_desk(site, DESK);
    let user = User::with_chromium(lab);
    user.does(
        "resize(1280, 756), log_in('https://127.0.0.1:8443/', 'alice'), click('Office'), desktop()",
    );
    let own = measure(site, &user);

    // This tab keeps the screen, and looks only at a corner of it.
    let tab = Tab::open(lab, BROKER, "alice", "profile=office&width=1280&height=720");
    tab.wait_for("picture");
    let _websockify = start_websockify(site);
    user.does("visit('http://127.0.0.1:6080/'), resize(1280, 720), wait(lambda: js('return window.isShown'), 'noVNC')");
    let plain = measure(site, &user);
    println!(
        "FIGURE echo: {:.0} ms, plain noVNC {:.0} ms",
        own.echo, plain.echo
    );
    println!(
        "FIGURE pictures per second: {}, plain noVNC {}",
        own.pictures, plain.pictures
    );
    assert!(own.echo <= 0.6 * plain.echo && own.pictures >= 2.0 * plain.pictures);
}

fn measure(site: &LabSite, user: &User<'_>) -> Figures {
    let figure = |name: &str| {
        user.does(&format!("js('window.figure = null; measure{name}()')"));
        user.does("wait(lambda: js('return window.figure'), 'the figure')")
            .parse()
            .unwrap()
    };
    wait_until(|| {
        let windows = in_session(site, "xwininfo -root -children");
        Progress::when(windows.contains("100x100+1100+500"), || windows)
    });
    user.does("js(open('/lab/slow_line.js').read()), click_at(1150, 570)");
    in_session(site, "touch ~/scroll");
    let echo = figure("Echo");
    user.picture("scrolling");
    in_session(site, "rm ~/scroll");
    wait_until_sharp(site, user);
    in_session(site, "touch ~/film");
    let pictures = figure("Film");
    user.picture("film");
    in_session(site, "rm ~/film; pkill -f 'slow_line.p[y]'");
    Figures { echo, pictures }
}

/// Waits until the page shows the terminal as the session does.
fn wait_until_sharp(site: &LabSite, user: &User<'_>) {
    let numbers = |list: &str| Vec::from_iter(list.split(',').map(|it| it.parse::<u8>().unwrap()));
    wait_until(|| {
        let shown = numbers(&user.does("js('return terminal().join()')"));
        let real = numbers(in_session(site, READ_TERMINAL).trim());
        let worst = shown
            .iter()
            .zip(real)
            .map(|(shown, real)| shown.abs_diff(real))
            .max();
        Progress::when(worst.unwrap() <= 4, || {
            format!("a pixel is wrong by {worst:?}")
        })
    });
}

fn start_websockify(site: &LabSite) -> Process {
    site.lab
        .write(SERVER, "alice", "/home/alice/web/index.html", PLAIN_PAGE)
        .unwrap();
    let argv = ["sh", "-c", WEBSOCKIFY];
    let mut websockify = site
        .lab
        .start(SERVER, "alice", "websockify", &argv)
        .unwrap();
    websockify.wait_for_log(&["proxying from"]).unwrap();
    websockify
}

/// A terminal of 1,000 by 700 pixels with smooth fonts, which prints 20 lines a second while ~/scroll exists.
const DESK: &str = r#"
cat >~/print.py <<'END'
import itertools, os, time
for line in itertools.cycle(open("/usr/share/common-licenses/GPL-3")):
    while not os.path.exists(os.path.expanduser("~/scroll")):
        time.sleep(0.1)
    print(line, end="", flush=True)
    time.sleep(0.05)
END
sakura --columns 110 --rows 38 --font 'Monospace 11' -x '/usr/bin/python3 print.py' &
while sleep 3; do /usr/bin/python3 /lab/slow_line.py windows; done"#;

const READ_TERMINAL: &str = r#"/usr/bin/python3 -c "
from PIL import ImageGrab
print(*ImageGrab.grab((0, 0, 600, 100)).convert('RGB').getdata(1), sep=',')""#;

const WEBSOCKIFY: &str = "cd ~/web; ln -s /opt/tools/novnc/* .
exec websockify --web . --unix-target /tmp/x2gobroker-screen.*/screen-*/vnc 6080";

/// noVNC with its defaults.
const PLAIN_PAGE: &str = r#"<!doctype html><body style="margin: 0"><script type="module">
import RFB from "./core/rfb.js";
new RFB(document.body, `ws://${location.host}/`).addEventListener("connect", () => (window.isShown = true));
</script>"#;
