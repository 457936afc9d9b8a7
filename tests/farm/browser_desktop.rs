//! Desktops in Chromium. With X2GOBROKER_PICTURES=FOLDER, the tests save pictures there.

pub(crate) mod class;
mod ended_logins;
mod ends;
pub(crate) mod files;
mod folders;
mod keys;
mod languages;
mod refusals;
mod reloads;
mod server_rules;
pub(crate) mod sound;
pub(crate) mod tab;
pub(crate) mod take_overs;
mod troubles;
pub(crate) mod user;

use tests::config::Setting;
use tests::lab::{CLIENT_HOST, Desktop, HostName, Lab, Login, System, WebCa, password};
use tests::wait::{Progress, wait_until};

use crate::autologin::take_keys_only;
use crate::site::{LabSite, Setup};
use user::User;

pub(crate) const SERVER: HostName = HostName::server(1);
/// A name with the addresses of all brokers.
pub(crate) const FRONT_DOOR: &str = "https://brokers:8443/";

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn desktop_moves_between_a_browser_and_x2go_client() {
    let site = up(2, PROFILES);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1280, 720), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.picture("list-new");
    user.does("click('Office'), see('Starting your desktop')");
    user.picture("start");
    assert_follows(&site, &user.does("desktop()"));
    let session = only_session(&site, "R");
    assert_only_novnc_is_loaded_and_cached(&user);

    // The session has an American layout. The last two characters are composed with dead keys.
    user.does(
        "click_desktop(50, 50), press('adiaeresis', 'odiaeresis', 'udiaeresis', 'EuroSign', 'at')",
    );
    user.does(
        "press('space', 'Adiaeresis', 'z', 'dead_acute', 'e', 'dead_circumflex', 'a', 'Return')",
    );
    wait_until_typed(&site, "äöü€@ Äzéâ\n");
    let in_window = user.does("resize(1000, 600), desktop()");
    assert_follows(&site, &in_window);
    user.does("select_first_line(), wait_for_clipboard('äöü€@')");
    user.does("copy('Grüße, мир\\n'), press('shift+Insert')");
    wait_until_typed(&site, "äöü€@ Äzéâ\nGrüße, мир\n");
    user.does("click('Full screen'), see('Leave full screen')");
    // The page grows later, and in steps.
    wait_until(|| {
        let size = user.does("desktop()");
        let found = session_size(&site);
        let follows = size != in_window && size == found;
        Progress::when(follows, || format!("{size}: {found}"))
    });
    assert_screen_is_private(&site);

    // The owner records the suspension itself, instead of waiting for x2goserver's cleaner.
    site.script(SERVER, "pkill -STOP x2gocleansessio");
    user.does("close_tab()");
    assert_eq!(only_session(&site, "S"), session);
    site.script(SERVER, "pkill -CONT x2gocleansessio");
    wait_until_nothing_is_left(&site);
    let modes = in_session(
        &site,
        "grep -o 'fullscreen ...' ~/.x2go/C-*/session.log | grep '\\[' | sort -u",
    );
    assert_eq!(modes, "fullscreen [0]\n");

    let mut client = Desktop::log_in_with_texts(&site.lab, Login::new("alice", "Office")).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    wait_until(|| {
        let line = client.select_first_line("X2GoAgent");
        Progress::when(
            line.as_ref().is_ok_and(|it| it.contains("äöü€@")),
            || format!("{line:?}"),
        )
    });

    user.does(&format!(
        "visit('{FRONT_DOOR}'), resize(1280, 720), see('Running')"
    ));
    user.picture("list");
    assert_follows(&site, &user.does("click('Continue here'), desktop()"));
    user.does("click_desktop(50, 50), press('ssharp', 'Return')");
    wait_until_typed(&site, "äöü€@ Äzéâ\nGrüße, мир\nß\n");
    assert_eq!(only_session(&site, "R"), session);
    client.wait_for_text("(continued elsewhere)").unwrap();
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn full_screen_desktop_of_x2go_client_follows_the_window_and_can_be_taken_back() {
    let site = up(1, PROFILES);
    let user = User::with_chromium(&site.lab);
    let mut client = Desktop::log_in(&site.lab, Login::new("alice", "Full screen")).unwrap();
    let session = client.wait_until_running("alice").unwrap().id;
    wait_until_typed(&site, "");

    user.does(&format!(
        "resize(1100, 700), log_in('{FRONT_DOOR}', 'alice')"
    ));
    assert_follows(&site, &user.does("click('Continue here'), desktop()"));
    drop(client);
    assert_follows(&site, &user.does("resize(1280, 720), desktop()"));

    // This profile has a German layout, and lets text only into the session.
    wait_until(|| {
        let layout = in_session(&site, "setxkbmap -query");
        Progress::when(layout.contains("layout:     de"), || layout)
    });
    user.does("click_desktop(50, 50), copy('inwards\\n'), press('shift+Insert')");
    wait_until_typed(&site, "inwards\n");
    in_session(
        &site,
        "echo secret | xclip -selection clipboard >/dev/null 2>&1",
    );
    user.does("press('a', 'Return')");
    wait_until_typed(&site, "inwards\na\n");
    assert_eq!(user.does("clipboard()"), "inwards");

    // By its ID, since the name may still have the remark about the take-over.
    let by_id = ["--no-menu", "--sessionid=full"];
    let mut client = Desktop::open(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.type_password(&password("alice")).unwrap();
    user.does("see('You have opened this desktop in another browser window or in X2Go Client.')");
    user.picture("taken-over");
    assert_eq!(client.wait_until_running("alice").unwrap().id, session);
    wait_until_nothing_is_left(&site);
}

#[test]
#[ignore = "needs root and X2Go software"]
fn desktop_comes_back_after_faults_and_after_a_new_login() {
    let site = up(2, PROFILES);
    let user = User::with_chromium(&site.lab);
    user.does(&format!(
        "resize(1000, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.does("click('Office'), desktop(), click_desktop(50, 50), press('a', 'Return')");
    wait_until_typed(&site, "a\n");
    let session = only_session(&site, "R");

    kill_replica_of_desktop(&site, &user);
    user.does("js('window.old = true; location.reload()'), wait(lambda: js('return !window.old'), 'the reload'), desktop()");
    user.does("click_desktop(50, 50), press('b', 'Return')");
    wait_until_typed(&site, "a\nb\n");

    // The network drops without a word. The server notices that, too.
    site.lab.cut_off(CLIENT_HOST).unwrap();
    user.does("see('The connection was lost. Reconnecting')");
    wait_until_nothing_is_left(&site);
    site.lab.restore(CLIENT_HOST).unwrap();
    user.does("desktop(), click_desktop(50, 50), press('c', 'Return')");
    wait_until_typed(&site, "a\nb\nc\n");
    assert_eq!(only_session(&site, "R"), session);
    assert_eq!(site.n_passwords_checked("alice"), 1);

    // As from another tab.
    user.does("js('fetch(`logout`, { method: `POST` })'), see('You are no longer logged in.')");
    wait_until_nothing_is_left(&site);
    user.does("click('Log in'), see('Password'), wait(lambda: js('return document.readyState') == 'complete', 'the form')");
    user.does(
        "type_in('alice\\tpw-alice'), desktop(), click_desktop(50, 50), press('d', 'Return')",
    );
    wait_until_typed(&site, "a\nb\nc\nd\n");
}

/// Starts a farm with one server that shows desktops in browsers.
fn up(brokers: u8, profiles: &str) -> LabSite {
    up_with(brokers, profiles, |_| {})
}

/// Like [`up`]. `prepare` changes the hosts before the programs start.
pub(crate) fn up_with(brokers: u8, profiles: &str, prepare: impl Fn(&Lab)) -> LabSite {
    up_with_settings(brokers, profiles, &[], prepare)
}

/// Like [`up_with`], for a server with PulseAudio, whose cleaner can't be tuned.
pub(crate) fn up_on_debian_12(brokers: u8, profiles: &str, prepare: impl Fn(&Lab)) -> LabSite {
    start(
        Setup {
            brokers,
            profiles,
            system: System::Debian12,
            ..Setup::default()
        },
        prepare,
    )
}

pub(crate) fn up_with_settings(
    brokers: u8,
    profiles: &str,
    settings: &[Setting<'_>],
    prepare: impl Fn(&Lab),
) -> LabSite {
    start(
        Setup {
            brokers,
            profiles,
            settings,
            ..Setup::default()
        },
        prepare,
    )
}

fn start(setup: Setup<'_>, prepare: impl Fn(&Lab)) -> LabSite {
    let ca = WebCa::new("Own web CA").unwrap();
    let novnc = format!("{}/novnc", Lab::TOOLS);
    let for_browsers = [
        ("http", "https-bind", "0.0.0.0:8443"),
        ("http", "browser-desktops", "yes"),
        ("http", "novnc-directory", &novnc),
        ("global", "default-session-autologin", "true"),
        // Each broker would spend ten seconds of CPU time on its stock of RSA keys. `autologin` tests those.
        ("global", "autologin-key-type", "ecdsa"),
    ];
    let setup = Setup {
        servers: 1,
        settings: &[&for_browsers, setup.settings].concat(),
        web: Some(&ca),
        ..setup
    };
    let lab = setup.hosts();
    prepare(&lab);
    take_keys_only(&lab, SERVER);
    let site = LabSite::start(lab, setup);
    install_desk(&site.lab, SERVER);
    for broker in site.lab.brokers() {
        let line = format!("{} brokers", Lab::address(broker));
        site.script(CLIENT_HOST, &format!("echo {line} >>/etc/hosts"));
    }
    site
}

/// Installs the program of [`PROFILES`].
pub(crate) fn install_desk(lab: &Lab, server: HostName) {
    let path = "/usr/local/bin/desk";
    lab.write(server, "root", path, DESK).unwrap();
    lab.exec(server, "root", &["chmod", "755", path]).unwrap();
}

/// Kills the replica that shows the only desktop so far. Returns when the user sees it again.
pub(crate) fn kill_replica_of_desktop(site: &LabSite, user: &User<'_>) {
    let shows = ["a browser shows a desktop"];
    let is_used = |broker: &HostName| !site.logged(*broker, &shows).is_empty();
    let (used, other): (Vec<_>, Vec<_>) = site.lab.brokers().into_iter().partition(is_used);
    site.script(used[0], "pkill -KILL -x x2gobroker-daem");
    site.wait_until_logged(other[0], &shows);
    user.does("desktop()");
}

/// Waits until alice has one session, in this state. Returns its ID.
pub(crate) fn only_session(site: &LabSite, state: &str) -> String {
    wait_until(
        || match site.lab.sessions(SERVER, "alice").unwrap().as_slice() {
            [only] if only.state == state => Progress::Ready(only.id.clone()),
            other => Progress::NotYet(format!("{other:?}")),
        },
    )
}

pub(crate) fn in_session(site: &LabSite, script: &str) -> String {
    let script = format!("export DISPLAY=$(cat ~/display); {script}");
    let output = site.lab.exec(SERVER, "alice", &["sh", "-c", &script]);
    output.unwrap_or_else(|error| format!("{error:#}"))
}

/// Waits until the session has the size of the page.
#[track_caller]
fn assert_follows(site: &LabSite, size: &str) {
    wait_until(|| {
        let found = session_size(site);
        Progress::when(found == size, || format!("{size}: {found}"))
    });
}

/// Returns the size of the session's screen, as `WIDTHxHEIGHT`.
fn session_size(site: &LabSite) -> String {
    in_session(site, "xdpyinfo | awk '/dimensions/ { printf $2 }'")
}

#[track_caller]
pub(crate) fn wait_until_typed(site: &LabSite, expected: &str) {
    wait_until(|| {
        let typed = in_session(site, "cat ~/typed");
        Progress::when(typed == expected, || typed)
    });
}

fn assert_only_novnc_is_loaded_and_cached(user: &User<'_>) {
    let loaded = user.does(
        "js('return performance.getEntriesByType(`resource`).map((entry) => entry.name).join()')",
    );
    let scripts = Vec::from_iter(loaded.split(',').filter(|url| url.contains(".js")));
    assert!(
        !scripts.is_empty() && scripts.iter().all(|url| url.contains("/novnc/")),
        "{loaded}"
    );
    for (path, expected) in [
        (
            "${document.body.dataset.scripts}/novnc/core/rfb.js",
            "immutable",
        ),
        (
            "${document.body.dataset.scripts}/novnc/core/none.js",
            "no-cache",
        ),
        ("scripts/other/novnc/core/rfb.js", "no-cache"),
    ] {
        let fetch =
            format!("fetch(`{path}`).then((answer) => answer.headers.get(`cache-control`))");
        let policy = user.does(&format!("js('return {fetch}')"));
        assert!(policy.ends_with(expected), "{path}: {policy}");
    }
}

/// The VNC server has no TCP port, and bob can open neither its socket nor its display.
fn assert_screen_is_private(site: &LabSite) {
    let listening = site.script(SERVER, "ss -Hltnp");
    assert!(!listening.contains("Xtigervnc"), "{listening}");
    let arguments = site.script(SERVER, "pgrep -a Xtigervnc");
    let words: Vec<&str> = arguments.split(' ').collect();
    let socket = words.iter().find(|word| word.ends_with("/vnc")).unwrap();
    let connect = "import socket, sys; socket.socket(socket.AF_UNIX).connect(sys.argv[1])";
    for (argv, refusal) in [
        (
            &["/usr/bin/python3", "-c", connect, socket][..],
            "Permission denied",
        ),
        (
            &["xdpyinfo", "-display", words[2]],
            "Authorization required",
        ),
    ] {
        let error = format!("{:#}", site.lab.exec(SERVER, "bob", argv).unwrap_err());
        assert!(error.contains(refusal), "{error}");
    }
}

fn wait_until_nothing_is_left(site: &LabSite) {
    let find = "pgrep -a '^(Xtigervnc|nxproxy|x2gobroker-scre|pulseaudio|pipewire|wireplumber)'; ls -d /tmp/x2gobroker-screen.*/[os]* /tmp/.X?????-lock 2>&-";
    wait_until(|| {
        let left = site.script(SERVER, &format!("set +e; {find}; true"));
        Progress::when(left.is_empty(), || left)
    });
}

/// A terminal that writes its input to a file, and uses the clipboard for selections.
pub(crate) const DESK: &str = r#"#!/bin/sh
[ ! -e ~/broken ] || exit
echo $DISPLAY >~/display
export -p | grep -E 'PULSE_CLIENTCONFIG|PIPEWIRE_REMOTE' >~/sound-settings
[ ! -e ~/desk ] || exec sh ~/desk
LANG=C.UTF-8 exec xterm -xrm '*selectToClipboard: true' -e sh -c 'cat >~/typed'
"#;

pub(crate) const PROFILES: &str = "\
[DEFAULT]
command=/usr/local/bin/desk
user=BROKER_USER
rootless=false
sound=false
print=false
fstunnel=false
host=EACH_SERVER
[office]
name=Office
[full]
name=Full screen
fullscreen=true
layout=de
clipboard=client
";

/// Lets alice's desktop run this script instead of its terminal.
pub(crate) fn replace_desk(site: &LabSite, script: &str) {
    site.lab
        .write(SERVER, "alice", "/home/alice/desk", script)
        .unwrap();
}

/// Logs alice in, and opens her desktop.
pub(crate) fn open_office(user: &User<'_>) {
    user.does(&format!(
        "resize(1000, 600), log_in('{FRONT_DOOR}', 'alice')"
    ));
    user.does("click('Office'), desktop()");
}
