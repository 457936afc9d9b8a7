//! Programs that run once for each user, and are started again in another session.

use serde_json::Value;
use tests::lab::{Desktop, Lab, Login};
use tests::wait::{Progress, wait_until};

use crate::applications::{as_alice, display_of, wait_for};
use crate::browser_desktop::tab::Tab;
use crate::packaged_hosts::up;
use crate::site::BROKER;
use crate::week::host::Host;

#[test]
#[ignore = "needs root and X2Go software"]
fn opening_an_application_never_kills_its_running_instance() {
    let lab = up(1, 0);
    let host = set_up(&lab, "desktops-13");
    let first = open_with_window(&host, "Notes", "notes.txt");
    let windows = windows_of(&host, "Notes");
    wait_for(&host, &windows, |titles| {
        first.press('a'.into());
        titles.contains("*notes.txt")
    });
    let editor = host.shell("pgrep -x pluma");
    let assert_unharmed = || {
        assert_eq!(host.shell("pgrep -x pluma || :"), editor);
        // Each start adds a document to the window.
        let script = format!("{windows}; xdotool key alt+1");
        wait_for(&host, &script, |titles| titles.contains("*notes.txt"));
    };

    // The second tab resumes the empty session, which then runs its program again.
    for _ in 0..2 {
        open(&host, "Editor").wait_for(&leads_to("Notes"));
        assert_unharmed();
        wait_for_sessions(&host, &["Editor is kept", "Notes is running"]);
    }
    let page = host.shell(USER_PAGE);
    for text in [
        "Its program is open in another of your sessions.",
        "This also closes the program in your other session.",
        "This closes all programs of the session.",
    ] {
        assert_eq!(page.matches(text).count(), 1, "{page}");
    }
    open(&host, "Boxed").wait_for(&leads_to("Notes"));

    let mut client = open_in_x2go_client(&lab, "Native");
    client.start_new_session().unwrap();
    let kept = ["Boxed is kept", "Editor is kept", "Native is kept"];
    wait_for_sessions(&host, &[&kept[..], &["Notes is running"]].concat());
    drop(client);
    let list = host.shell(PROFILE_LIST);
    let remark = "Native (open in your other session; do not end)";
    assert!(list.contains(remark), "{list}");
    assert_unharmed();

    // The loss of one of these displays ends the editor, and then no session has a reason to stay.
    let empty = session_of(&host, "Editor");
    as_alice(&host, &format!("x2goterminate-session {empty}"));
    wait_for_sessions(&host, &[]);
    assert_eq!(host.shell("pgrep -x pluma || :"), "");

    // Its launcher exits at once, and its window comes later than x2goagent would wait by itself.
    let mut client = open_in_x2go_client(&lab, "Detached");
    client.wait_until_seen("detached").unwrap();
    wait_for_sessions(&host, &["Detached is running"]);
    as_alice(&host, "pkill -x xterm");
    wait_for_sessions(&host, &[]);
}

pub(crate) fn set_up<'a>(lab: &'a Lab, system: &str) -> Host<'a> {
    let host = Host::with_system(lab, system);
    host.shell(SET_UP);
    wait_for(&host, PROFILE_LIST, |list| list.contains("[Frame]"));
    host
}

pub(crate) fn open(host: &Host<'_>, profile: &str) -> Tab {
    Tab::open(host.lab, BROKER, "alice", &format!("profile={profile}"))
}

#[track_caller]
pub(crate) fn open_with_window(host: &Host<'_>, profile: &str, title: &str) -> Tab {
    let tab = open(host, profile);
    tab.wait_for("picture");
    wait_for(host, &windows_of(host, profile), |titles| {
        titles.contains(title)
    });
    tab
}

fn open_in_x2go_client<'a>(lab: &'a Lab, profile: &str) -> Desktop<'a> {
    let options = ["--no-menu", &format!("--sessionid={profile}")];
    Desktop::log_in_with(lab, Login::new("alice", ""), &options).unwrap()
}

pub(crate) fn leads_to(profile: &str) -> String {
    format!("It may have opened in your other session, “{profile}”.")
}

/// Waits for the sessions that operators see, sorted by their profiles.
#[track_caller]
pub(crate) fn wait_for_sessions(host: &Host<'_>, expected: &[&str]) {
    let describe = |session: &Value| {
        let [profile, state, client] =
            ["profile", "state", "client"].map(|key| session[key].as_str().unwrap_or_default());
        match (state, client) {
            ("suspended", "other session") => format!("{profile} is kept"),
            _ => format!("{profile} is {state}"),
        }
    };
    wait_until(|| {
        let mut found = Vec::from_iter(sessions(host).iter().map(describe));
        found.sort();
        Progress::when(found == expected, || found.join(", "))
    });
}

pub(crate) fn session_of(host: &Host<'_>, profile: &str) -> String {
    wait_until(|| {
        let all = sessions(host);
        match all.iter().find(|session| session["profile"] == profile) {
            Some(session) => Progress::Ready(session["id"].as_str().unwrap().to_owned()),
            None => Progress::NotYet(format!("{all:?}")),
        }
    })
}

fn sessions(host: &Host<'_>) -> Vec<Value> {
    serde_json::from_str(&host.shell("x2gobrokerctl sessions --json")).unwrap()
}

/// Returns a script that lists the windows of a profile's session.
fn windows_of(host: &Host<'_>, profile: &str) -> String {
    let display = display_of(&session_of(host, profile));
    format!("export XAUTHORITY=/home/alice/.Xauthority DISPLAY=:{display}; xwininfo -root -tree")
}

const USER_PAGE: &str = "curl -s -H 'Sec-Fetch-Site: same-origin' -L -b '' -d 'user=alice&password=pw-alice' http://broker1:8080/sessions/login";
const PROFILE_LIST: &str =
    "curl -s -d 'user=alice&password=pw-alice&task=listsessions' http://broker1:8080/plain/";

/// The broker tells sessions apart by their programs, so each profile has a launcher of its own.
const SET_UP: &str = r#"
    runuser -l alice -c 'touch notes.txt'
    while IFS='|' read -r name command keys; do
        launcher=/opt/$(echo $name | tr A-Z a-z)
        printf '%s\n' '#!/bin/sh' "$command" | install /dev/stdin $launcher
        printf '%s\n' "[$name]" name=$name command=$launcher $keys host=@all print=false fstunnel=false
    done >>/etc/x2go/broker/x2gobroker-sessionprofiles.conf <<END
Notes|exec pluma notes.txt
Editor|exec pluma
Boxed|exec pluma|rootless=false
Native|exec pluma
Detached|(xterm -geometry 1x1 -b 0 -fn nil2 -e true; sleep 35; exec xterm -T detached -e cat) >/dev/null 2>&1 &
Writer|exec libreoffice --writer
Calc|exec libreoffice --calc
Web|exec firefox-esr about:license
Intranet|exec firefox-esr about:logo
Emacs|exec emacsclient --create-frame --alternate-editor= notes.txt
Frame|exec emacsclient --create-frame other.txt
END
"#;
