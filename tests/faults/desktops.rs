//! The life of a browser desktop: the product's code with its selection, queue, WebSocket and SSH client, between models
//! of the page and of `x2gobroker-screen`.

mod gate;
mod page;
mod scene;
mod screen;
mod sshd;

use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use broker::profiles::BrowserLogin::{self, Key, KeyAndPrompts, Password};
use fastrand::Rng;
use proto::SessionState;
use tests::faults::setting;

use crate::for_each_seed;
use scene::{Ending, Event, Script, Wait, play};

const LOGINS: [BrowserLogin; 3] = [Key, KeyAndPrompts, Password];
/// For a start, a resume and a takeover.
const SESSIONS: [Option<SessionState>; 3] = [
    None,
    Some(SessionState::Suspended),
    Some(SessionState::Running),
];

fn calm(login: BrowserLogin, session: Option<SessionState>) -> Script {
    Script {
        login,
        session,
        events: Vec::new(),
        ending: Ending::Suspension,
    }
}

fn with_event(script: &Script, wait: Wait, event: Event) -> Script {
    Script {
        events: vec![(wait, Duration::from_millis(130), event)],
        ..*script
    }
}

fn all_calm() -> impl Iterator<Item = Script> {
    LOGINS
        .into_iter()
        .flat_map(|login| SESSIONS.map(|session| calm(login, session)))
}

#[test]
fn desktop_is_shown_and_its_end_has_the_right_button() {
    for script in all_calm() {
        for (ending, expected) in [
            (Ending::Suspension, "open"),
            (Ending::Termination, "start"),
            (Ending::LostConnection, "retry"),
        ] {
            let recording = play(&Script {
                ending,
                ..script.clone()
            });
            recording.assert_sound();
            let text = &recording.text;
            assert!(
                text.contains("picture") && text.contains(&format!(r#""next":"{expected}""#)),
                "{text}"
            );
        }
    }
}

#[test]
fn drain_at_any_wait_before_the_start_leads_to_another_server() {
    for script in LOGINS.map(|login| calm(login, None)) {
        let without_drain = play(&script);
        let is_on_s1 = |text: &str| text.contains(r#""shown","server":"s1""#);
        for &wait in without_drain.waits.range(..Wait::Start) {
            let recording = play(&with_event(&script, wait, Event::Drain));
            recording.assert_sound();
            let text = &recording.text;
            assert!(
                text.contains("picture") && is_on_s1(text) != is_on_s1(&without_drain.text),
                "{text}"
            );
        }
    }
}

/// Plays all scripts with `X2GOBROKER_RECORD`, to compare two versions of the code, and otherwise a sample.
#[test]
fn each_event_at_each_wait_gives_the_same_messages_again() {
    let folder = env::var_os("X2GOBROKER_RECORD");
    let mut scripts = Vec::new();
    for script in all_calm() {
        scripts.extend(Ending::ALL.map(|ending| Script {
            ending,
            ..script.clone()
        }));
        for wait in play(&script).waits {
            scripts.extend(Event::ALL.map(|event| with_event(&script, wait, event)));
        }
    }
    let differs = |script: &&Script| {
        let text = play(script).text;
        let Some(folder) = &folder else {
            return play(script).text != text;
        };
        fs::create_dir_all(folder).unwrap();
        let path = Path::new(folder).join(script.to_string());
        let earlier = fs::read_to_string(&path).ok();
        let is_other = earlier.is_some_and(|earlier| earlier != text);
        fs::write(path.with_extension(if is_other { "new" } else { "" }), text).unwrap();
        is_other
    };
    let played = scripts
        .iter()
        .step_by(if folder.is_some() { 1 } else { 31 });
    let different = Vec::from_iter(played.filter(differs).map(Script::to_string));
    assert!(different.is_empty(), "{different:#?}");
}

#[test]
fn promises_hold_for_random_sequences_of_events() {
    for_each_seed(setting("X2GOBROKER_SEEDS", 100), |seed| {
        let rng = &mut Rng::with_seed(seed);
        let mut script = calm(rng.choice(LOGINS).unwrap(), rng.choice(SESSIONS).unwrap());
        script.ending = rng.choice(Ending::ALL).unwrap();
        for _ in 0..rng.u8(1..=4) {
            let delay = Duration::from_millis(rng.u64(..2000));
            script.events.push((
                rng.choice(Wait::ALL).unwrap(),
                delay,
                rng.choice(Event::ALL).unwrap(),
            ));
        }
        println!("seed {seed}: {script}");
        play(&script).assert_sound();
    });
}
