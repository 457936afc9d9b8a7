//! What users type on all kinds of keyboard, and what they see on all kinds of screen.

use tests::wait::{Progress, wait_until};

use super::files::{profiles_with_files, wait_until_equal};
use super::user::User;
use super::{
    PROFILES, assert_follows, in_session, only_session, open_office, replace_desk, up,
    wait_until_typed,
};
use crate::site::{BROKER, LabSite};

/// A terminal that records each byte.
struct Terminal<'a> {
    site: &'a LabSite,
    /// In hexadecimal.
    expected: String,
}

impl<'a> Terminal<'a> {
    fn open(site: &'a LabSite, user: &User<'_>) -> Self {
        replace_desk(site, RAW_TERMINAL);
        user.does("devices.watch_sockets()");
        open_office(user);
        wait_until_typed(site, "");
        Self {
            site,
            expected: String::new(),
        }
    }

    #[track_caller]
    fn gets(&mut self, text: &str) {
        self.gets_hex(&String::from_iter(
            text.bytes().map(|byte| format!("{byte:02x}")),
        ));
    }

    #[track_caller]
    fn gets_hex(&mut self, hex: &str) {
        self.expected.push_str(hex);
        let typed = wait_until(|| {
            let typed = in_session(self.site, "od -An -v -tx1 ~/typed | tr -d ' \\n'");
            if typed.len() < self.expected.len() && self.expected.starts_with(&typed) {
                return Progress::NotYet(format!("{typed} instead of {}", self.expected));
            }
            Progress::Ready(typed)
        });
        assert_eq!(typed, self.expected);
    }
}

/// Unlike letters, arrows get other key codes if x2goagent converts them.
#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn arrows_arrive_after_a_resume() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    let mut terminal = Terminal::open(&site, &user);
    in_session(
        &site,
        &format!("x2gosuspend-session {}", only_session(&site, "R")),
    );
    user.does("see('Your desktop was suspended.'), click('Open it here'), desktop()");
    user.does("click_desktop(50, 50), press('Up', 'a')");
    terminal.gets("\x1b[Aa");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn what_is_typed_arrives_from_each_platform_and_after_interruptions() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    let mut terminal = Terminal::open(&site, &user);
    user.does("click_desktop(50, 50)");
    terminal.gets_hex(&user.does("devices.type_at_random(1, 40)"));

    // x2goagent would take these for itself. The terminal reports Alt as Escape.
    for (key, expected) in [('t', "\x1b\x14a"), ('r', "\x1b\x12a"), ('f', "\x1b\x06a")] {
        user.does(&format!("press('ctrl+alt+{key}', 'a')"));
        terminal.gets(expected);
    }

    let n_connections = || site.logged(BROKER, &["a browser shows a desktop"]).len();
    let before = n_connections();
    user.does("devices.choose('layout', 'ru'), press('ctrl+c', 'b')");
    terminal.gets("\x03b");
    assert!(in_session(&site, "setxkbmap -query").contains("layout:     ru"));
    assert_eq!(n_connections(), before);
    user.does("devices.choose('layout', 'us')");

    user.allow_clipboard();
    in_session(
        &site,
        "echo older | xclip -selection clipboard >/dev/null 2>&1",
    );
    user.does("wait_for_clipboard('older')");
    in_session(
        &site,
        "head -c 300000 /dev/zero | tr '\\0' x | xclip -selection clipboard >/dev/null 2>&1",
    );
    user.does("see('only text of up to 256 KB')");

    for platform in ["Windows", "macOS", "Linux", "Android"] {
        terminal.gets_hex(&user.does(&format!("devices.type_on('{platform}')")));
    }

    // The first text after a resume has a capital, and Ctrl was down when the desktop was left.
    user.does("run('xdotool', 'keydown', 'ctrl'), js('document.querySelector(`#leave`).click()')");
    user.does("devices.see_in_list('Suspended for'), run('xdotool', 'keyup', 'ctrl'), click('Resume'), desktop()");
    user.does("click_desktop(50, 50), devices.call('Input.insertText', text='Hello'), press('a', 'ctrl+c')");
    terminal.gets("Helloa\x03");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn phones_and_fine_screens_get_a_usable_desktop() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    let mut terminal = Terminal::open(&site, &user);
    // The desktop is resumed in a smaller window, and must still follow that.
    user.does("click('‹ Sessions'), devices.see_in_list('Suspended for'), resize(800, 500), click('Resume')");
    assert_follows(&site, &user.does("desktop()"));
    user.does("click_desktop(50, 50), devices.hold(1000, 636, is_phone=False)");
    let canvas = "getComputedStyle(document.querySelector(`#screen canvas`))";
    user.does(&format!(
        "wait(lambda: js('return {canvas}.imageRendering') == 'pixelated', 'sharp pixels')"
    ));
    user.does("devices.choose('pixels', 'device')");
    assert_follows(&site, "2000x1200");
    user.does("devices.choose('pixels', 'page'), devices.hold(760, 340)");
    assert_follows(&site, "760x296");
    user.does("devices.hold(390, 759)");
    assert_follows(&site, "720x1320");

    user.does("devices.tap('Type'), see('Esc'), devices.compose('hello')");
    let field = "document.activeElement";
    let state = user.does(&format!(
        "js('return {field}.inputMode + getComputedStyle({field}).opacity')"
    ));
    assert_eq!(state, "text1");
    user.picture("phone-typing");
    user.does("devices.call('Input.insertText', text='Hello@'), devices.delete_on_android(), devices.tap('Esc')");
    terminal.gets("Hello@\x7f\x1b");
    user.does("devices.tap('Ctrl'), wait(lambda: js('return document.querySelector(`#extra [aria-pressed=true]`)'), 'Ctrl')");
    user.does("devices.compose('c'), devices.tap('↑')");
    terminal.gets("\x03\x1b[A");
    user.does("devices.pinch()");
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn page_works_without_a_mouse_and_a_quick_logout_is_no_failure() {
    let site = up(1, &profiles_with_files());
    let user = User::with_chromium(&site.lab);
    Terminal::open(&site, &user);
    in_session(
        &site,
        "rm ~/typed; mkdir ~/0; touch ~/0/a; echo text >~/0/b; pkill xterm",
    );
    user.does("see('All sessions')");
    assert_eq!(
        user.does("failure()"),
        "Your session has ended, and you are logged out."
    );
    user.does("see_focus('Log in'), tab_to('All sessions'), press('shift+Tab', 'Return'), see('Password')");
    user.does("wait(lambda: js('return document.readyState') == 'complete', 'the form'), type_in('alice\\tpw-alice'), desktop()");
    wait_until_typed(&site, "");

    let to_toolbar = "press('ctrl+alt+shift'), see_focus('Toolbar')";
    let in_desktop = "see_focus('Keyboard of the desktop')";
    let toolbar_top =
        || user.does("js('return document.querySelector(`header`).getBoundingClientRect().top')");
    user.does(&format!("{to_toolbar}, tab_to('Full screen'), press('Return'), see('Leave full screen'), {in_desktop}"));
    assert_eq!(toolbar_top(), "-36");
    user.picture("full-screen");
    user.does(to_toolbar);
    assert_eq!(toolbar_top(), "0");
    user.does("tab_to('Files'), press('Return'), see('0/'), tab_to('0/'), press('Return'), see_focus('a')");
    user.does("devices.accept_downloads(), press('Down', 'Return')");
    wait_until_equal(&site, "/tmp/downloads/b", "0/b");
    user.picture("full-screen-files");
    user.does(&format!("press('Escape'), {in_desktop}, press('x', 'Tab')"));
    wait_until_typed(&site, "x\t");

    user.does(&format!("{to_toolbar}, tab_to('Log out')"));
    user.picture("full-screen-toolbar");
    user.does("press('Return'), see('Password')");
    only_session(&site, "S");
}

const RAW_TERMINAL: &str = "LANG=C.UTF-8 exec xterm -xrm '*metaSendsEscape: true' -xrm '*backarrowKey: false' \
    -geometry 400x200+0+0 -e sh -c 'stty raw -echo; tee /lab/typed >~/typed'";
