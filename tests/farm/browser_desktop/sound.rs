//! The sound of a desktop, as it leaves the user's speaker.

use std::fs;

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login};
use tests::process::{Process, field};
use tests::wait::{Progress, wait_until};

use super::tab::Tab;
use super::user::User;
use super::{
    PROFILES, SERVER, in_session, only_session, open_office, up, up_with,
    wait_until_nothing_is_left, wait_until_typed,
};
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn sound_follows_the_desktop_between_a_browser_and_x2go_client() {
    let site = up(1, &with_sound());
    let mut speaker = Speaker::start(&site.lab);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    wait_until_typed(&site, "");
    let mut hear = |pitch: u32| {
        let _player = play(&site, &format!("{pitch}:600"));
        speaker.heard(pitch);
    };
    user.does("click_desktop(50, 50)");
    hear(440);
    assert!(recorder(&site).contains("48000Hz"), "Opus is used");
    user.does("click('Mute')");
    wait_until(|| Progress::when(recorder(&site).is_empty(), String::new));

    // The player survives a reload. This browser lacks a decoder.
    let player = play(&site, "660:600");
    user.does("devices.call('Page.addScriptToEvaluateOnNewDocument', source='delete window.AudioDecoder')");
    user.does("reload(), click('Unmute')");
    speaker.heard(660);
    assert!(recorder(&site).contains("24000Hz"));
    drop(player);

    for pitch in [880, 1320] {
        let by_id = ["--no-menu", "--sessionid=office"];
        let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
        client.wait_until_seen("X2GoAgent").unwrap();
        wait_until_nothing_is_left(&site);
        let player = play(&site, &format!("{pitch}:600"));
        speaker.heard(pitch);
        drop(player);
        user.does("click('Open it here'), desktop()");
        let _player = play(&site, &format!("{}:600", pitch + 220));
        speaker.heard(pitch + 220);
        drop(client);
        site.script(CLIENT_HOST, "pkill -KILL -x x2goclient || true");
    }
}

#[test]
#[ignore = "needs root and X2Go software; ci, all swapped"]
fn all_programs_are_heard_and_outlast_a_suspension() {
    let site = up(1, &with_sound());
    let mut speaker = Speaker::start(&site.lab);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    wait_until_typed(&site, "");
    user.does("click_desktop(50, 50)");
    let with_sound = |script: &str| in_session(&site, &format!(". ~/sound-settings; {script}"));
    wait_for_server(&site);
    let programs = site.script(
        SERVER,
        "which paplay aplay; which pw-play || test -x /usr/bin/pulseaudio",
    );
    for (program, pitch) in programs.lines().zip([440, 660, 880]) {
        let script = format!(
            ". ~/sound-settings; python3 {} save {pitch} tone.wav; while {program} tone.wav; do :; done",
            tones()
        );
        let player = site
            .lab
            .start(SERVER, "alice", "player", &["sh", "-c", &script])
            .unwrap();
        speaker.heard(pitch);
        drop(player);
    }

    check_silence_and_beep(&site, &mut speaker, 1540);

    let player = play(&site, "1100:600");
    speaker.heard(1100);
    with_sound("pactl set-sink-volume browser 80%");
    user.does("click('‹ Sessions'), devices.see_in_list('Suspended for')");
    wait_until(|| {
        Progress::retry(
            site.lab
                .exec(SERVER, "root", &["sh", "-c", "! pgrep Xtigervnc"]),
        )
    });
    let n_heard = || speaker.listener.log_lines(&["heard 1100 Hz"]).len();
    let before = n_heard();
    user.does("click('Resume'), desktop(), click_desktop(50, 50)");
    wait_until(|| Progress::when(n_heard() > before, || player.diagnostics()));
    let volume = with_sound("pactl get-sink-volume browser");
    assert!(volume.contains(" 80%"), "{volume}");

    in_session(
        &site,
        &format!("x2goterminate-session {}", only_session(&site, "R")),
    );
    wait_until_nothing_is_left(&site);
}

#[test]
#[ignore = "needs root and X2Go software; all"]
fn application_is_heard_through_pipewire() {
    let site = up(
        1,
        &with_sound().replace("rootless=false", "broker-browser-kinds=application"),
    );
    let mut speaker = Speaker::start(&site.lab);
    let user = User::with_chromium(&site.lab);
    open_office(&user);
    wait_until_typed(&site, "");
    user.does("click_desktop(50, 50)");
    wait_for_server(&site);
    let script = format!(
        ". ~/sound-settings; python3 {} save 440 tone.wav; while pw-play tone.wav; do :; done",
        tones()
    );
    let _player = site
        .lab
        .start(SERVER, "alice", "player", &["sh", "-c", &script])
        .unwrap();
    speaker.heard(440);
}

#[test]
#[ignore = "needs root and X2Go software; all, all swapped"]
fn sound_server_that_hangs_is_reported_and_holds_up_no_desktop() {
    let site = up_with(1, &with_sound(), |lab| {
        lab.exec(SERVER, "root", &["sh", "-ec", HANGING_SERVER])
            .unwrap();
    });
    let tab = Tab::open(&site.lab, BROKER, "alice", "profile=office");
    tab.wait_for("picture");
    site.wait_until_logged(BROKER, &["browsers get no sound on s1"]);
}

/// The sound server sleeps although a browser listens, and wakes up for a tone of 0.2 seconds.
pub(crate) fn check_silence_and_beep(site: &LabSite, speaker: &mut Speaker, pitch: u32) {
    wait_until(|| {
        let n_wakeups: i64 = in_session(site, COUNT_WAKEUPS).trim().parse().unwrap();
        Progress::when(n_wakeups == 0, || format!("{n_wakeups} wake-ups"))
    });
    assert!(!recorder(site).is_empty());
    let beep = format!(
        ". ~/sound-settings; python3 {} save {pitch} ~/beep.wav; tail -c 19200 ~/beep.wav | pacat --rate=48000 --channels=1",
        tones()
    );
    in_session(site, &beep);
    speaker.heard(pitch);
}

pub(crate) fn with_sound() -> String {
    PROFILES.replace("sound=false", "sound=true")
}

/// The sound server of the client host, and somebody who listens to it.
pub(crate) struct Speaker {
    listener: Process,
    _server: Process,
}

impl Speaker {
    pub(crate) fn start(lab: &Lab) -> Self {
        fs::write(lab.shared().join("tones.py"), include_str!("tones.py")).unwrap();
        lab.exec(CLIENT_HOST, "root", &["sh", "-c", USE_SPEAKER])
            .unwrap();
        let server = lab
            .start(
                CLIENT_HOST,
                "root",
                "speaker",
                &["unshare", "--mount", "sh", "-ec", SPEAKER, Lab::TOOLS],
            )
            .unwrap();
        wait_until(|| Progress::retry(lab.exec(CLIENT_HOST, "alice", &["pactl", "info"])));
        let argv = ["/usr/bin/python3", &tones(), "listen"];
        Self {
            listener: lab.start(CLIENT_HOST, "alice", "listener", &argv).unwrap(),
            _server: server,
        }
    }

    /// Waits for a pitch. Returns when it began, in seconds since 1970.
    #[track_caller]
    pub(crate) fn heard(&mut self, pitch: u32) -> f64 {
        let line = self.listener.wait_for_log(&[&format!("heard {pitch} Hz")]);
        field(&line.unwrap(), "since").parse().unwrap()
    }
}

fn player(tones_to_play: &str) -> String {
    format!(
        ". ~/sound-settings; exec /usr/bin/python3 {} play {tones_to_play}",
        tones()
    )
}

/// Plays tones in alice's session, see `tones.py`.
pub(crate) fn play(site: &LabSite, tones: &str) -> Process {
    wait_for_server(site);
    let name = format!("player-{tones}");
    site.lab
        .start(SERVER, "alice", &name, &["sh", "-c", &player(tones)])
        .unwrap()
}

fn wait_for_server(site: &LabSite) {
    let ask = [
        "sh",
        "-c",
        ". ~/sound-settings; pactl get-sink-volume @DEFAULT_SINK@",
    ];
    wait_until(|| Progress::retry(site.lab.exec(SERVER, "alice", &ask)));
}

fn recorder(site: &LabSite) -> String {
    in_session(site, ". ~/sound-settings; pactl list short source-outputs")
}

fn tones() -> String {
    format!("{}/tones.py", Lab::SHARED)
}

/// Over TCP, for all users and systems of the host.
pub(crate) const USE_SPEAKER: &str = "echo default-server=127.0.0.1 >/etc/pulse/client.conf";
/// That of Debian 12, since our Debian 13 has PipeWire instead.
const SPEAKER: &str = "
    cd $0/debian-12
    mount --rbind /dev dev; mount -t proc proc proc; mount -t tmpfs home root; mount -t tmpfs tmp tmp
    exec chroot . pulseaudio -n --exit-idle-time=-1 '--load=module-null-sink sink_name=speaker rate=48000 norewinds=1' \\
        '--load=module-native-protocol-tcp auth-anonymous=1 listen=127.0.0.1'";
/// For alice, it also stops the process that would give up on it.
const HANGING_SERVER: &str = r#"
    printf '#!/bin/sh\n[ $(id -un) != alice ] || kill -STOP $PPID\nexec sleep infinity\n' >$(which pulseaudio pipewire)"#;

/// In two seconds. The state of the output does not tell: Debian 12's PipeWire sleeps while it is called idle.
const COUNT_WAKEUPS: &str = "
    set -e
    servers=$(pgrep -u alice 'pulseaudio|pipewire')
    count() { for pid in $servers; do cat /proc/$pid/task/*/status; done | awk '/^voluntary/ { n += $2 } END { print n }'; }
    before=$(count)
    sleep 2
    echo $(($(count) - before))";
