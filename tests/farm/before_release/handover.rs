//! Large programs that run once for each user, and are started again in another session.

use std::time::Duration;

use crate::applications::{as_alice, display_of, wait_for};
use crate::handover::{leads_to, open, open_with_window, session_of, set_up, wait_for_sessions};
use crate::packaged_hosts::up;

#[test]
#[ignore = "needs root and X2Go software; all"]
fn libreoffice_firefox_and_emacs_survive_a_second_start() {
    let lab = up(1, 0);
    let host = set_up(&lab, "programs-13");

    // These leave the second display alone, so its session ends.
    for (first, second, program, title) in [
        ("Writer", "Calc", "soffice.bin", "Writer"),
        ("Web", "Intranet", "firefox-esr", "Mozilla Firefox"),
    ] {
        let _tab = open_with_window(&host, first, title);
        let find = format!("pgrep -ox {program}");
        let instance = host.shell(&find);
        let told = open(&host, second).wait(&leads_to(first), LOADING_TIMEOUT);
        told.unwrap();
        wait_for_sessions(&host, &[&format!("{first} is running")]);
        assert_eq!(host.shell(&find), instance);
        as_alice(
            &host,
            &format!("x2goterminate-session {}", session_of(&host, first)),
        );
        wait_for_sessions(&host, &[]);
    }

    // The daemon keeps each display on which it has had a frame, also the one of the session that has started it.
    let _tabs = [("Emacs", "notes.txt"), ("Frame", "other.txt")]
        .map(|(profile, title)| open_with_window(&host, profile, title));
    let evaluate = |lisp: &str| {
        let client = "XDG_RUNTIME_DIR=/run/user/$(id -u) emacsclient";
        as_alice(&host, &format!("{client} -e '{lisp}'"))
    };
    let daemon = evaluate("(emacs-pid)");
    for (profile, other) in [("Emacs", "Frame is running"), ("Frame", "Frame is kept")] {
        let display = display_of(&session_of(&host, profile));
        evaluate(&format!(
            r#"(mapc (quote delete-frame) (frames-on-display-list ":{display}"))"#
        ));
        wait_for_sessions(&host, &["Emacs is kept", other]);
        assert_eq!(evaluate("(emacs-pid)"), daemon);
    }

    // Opening the profile again gives a new frame, not an empty session.
    let _tab = open_with_window(&host, "Frame", "other.txt");
    wait_for(&host, "pgrep emacsclient", |_| true);
    host.shell(&format!("kill {daemon}"));
    wait_for_sessions(&host, &[]);
}

/// These programs load completely before they look for their other process.
const LOADING_TIMEOUT: Duration = Duration::from_secs(180);
