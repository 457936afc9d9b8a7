//! The sound of a desktop, as it leaves the user's speaker.

use std::fs;

use tests::lab::{CLIENT_HOST, Desktop, Lab, Login};
use tests::process::{Process, field};
use tests::wait::{Progress, wait_until};

use super::user::User;
use super::{PROFILES, SERVER, open_office, up, wait_until_nothing_is_left, wait_until_typed};
use crate::site::{BROKER, LabSite};

#[test]
#[ignore = "needs root and X2Go software"]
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
    assert!(recorder(&site).contains("--rate=48000"), "Opus is used");
    user.does("click('Mute')");
    wait_until(|| Progress::when(recorder(&site).is_empty(), String::new));

    // The player survives a reload. This browser lacks a decoder.
    let player = play(&site, "660:600");
    user.does("devices.call('Page.addScriptToEvaluateOnNewDocument', source='delete window.AudioDecoder')");
    user.does("devices.reload(), click('Unmute')");
    speaker.heard(660);
    assert!(recorder(&site).contains("--rate=24000"));
    drop(player);

    let by_id = ["--no-menu", "--sessionid=office"];
    let mut client = Desktop::log_in_with(&site.lab, Login::new("alice", ""), &by_id).unwrap();
    client.wait_until_seen("X2GoAgent").unwrap();
    wait_until_nothing_is_left(&site);
    let player = play(&site, "880:600");
    speaker.heard(880);
    drop(player);
    user.does("click('Open it here'), desktop()");
    let _player = play(&site, "1100:600");
    speaker.heard(1100);

    site.script(SERVER, "rm /usr/bin/pulseaudio");
    site.wait_until_logged(BROKER, &["browsers get no sound on s1"]);
    user.does("click('‹ Sessions'), devices.see_in_list('Suspended for')");
    wait_until_nothing_is_left(&site);
    user.does("click('Resume'), desktop()");
    assert!(!user.does("text()").contains("Mute"));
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
            .start(CLIENT_HOST, "alice", "speaker", &SPEAKER)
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
        "PULSE_CLIENTCONFIG=$(cat ~/sound-settings) exec /usr/bin/python3 {} play {tones_to_play}",
        tones()
    )
}

/// Plays tones in alice's session, see `tones.py`.
pub(crate) fn play(site: &LabSite, tones: &str) -> Process {
    let name = format!("player-{tones}");
    site.lab
        .start(SERVER, "alice", &name, &["sh", "-c", &player(tones)])
        .unwrap()
}

fn recorder(site: &LabSite) -> String {
    site.script(SERVER, "pgrep -a parec || true")
}

fn tones() -> String {
    format!("{}/tones.py", Lab::SHARED)
}

/// Over TCP, for all users and systems of the host.
pub(crate) const USE_SPEAKER: &str = "echo default-server=127.0.0.1 >/etc/pulse/client.conf";
const SPEAKER: [&str; 5] = [
    "pulseaudio",
    "-n",
    "--exit-idle-time=-1",
    "--load=module-null-sink sink_name=speaker rate=48000 norewinds=1",
    "--load=module-native-protocol-tcp auth-anonymous=1 listen=127.0.0.1",
];
