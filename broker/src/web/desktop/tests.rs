//! The two decisions about a desktop. `tests/faults/desktops.rs` plays whole openings.

use std::time::Duration;

use proto::notice::{Cause, Kind};
use proto::screen::{BrowserSshd, Clipboard, Files, Report};
use proto::{AtDeadline, Deadline, Drain, Readiness, SessionRecord};
use tokio::time::Instant;

use super::choice::{Choice, Validity, Wait};
use super::ending::{EndReason, Observation, SessionOutcome, Startup};
use super::ssh::{LoginKeys, ScreenError};
use crate::farm::names::ServerAddress;
use crate::farm::view::FarmView;
use crate::farm::view::testing::{TestServer, node, server_with_starts, session, user, view_with};
use crate::profiles::{BrowserLogin, BrowserOptions};
use crate::requests::Desktop;

fn start() -> Desktop {
    Desktop {
        account: user("ann"),
        node: node("s1"),
        server: ServerAddress {
            host: "s1".to_owned(),
            port: 22,
        },
        resume: None,
        options: BrowserOptions {
            kind: proto::SessionKind::Desktop,
            command: "MATE".to_owned(),
            keyboard: None,
            clipboard: Clipboard::default(),
            has_sound: false,
            files: Files::default(),
            login: BrowserLogin::Password,
        },
        key: crate::requests::GivenKey::Nothing,
        proof: None,
    }
}

fn resume() -> Desktop {
    let line = "1|ann-50-1_stDMATE_dp24|50|s1|S|2026-12-01T12:00:00|c00c1e|192.0.2.1|1|2|2026-12-01T12:00:00|ann|0|3";
    Desktop {
        resume: Some(SessionRecord::parse(line).unwrap()),
        ..start()
    }
}

fn view(change: impl FnOnce(&mut TestServer)) -> FarmView {
    let mut server = server_with_starts("s1", Vec::new(), Vec::new());
    change(&mut server);
    view_with(vec![server], Instant::now())
}

#[tokio::test]
async fn choice_holds_until_the_farm_contradicts_it() {
    use Validity::{Outdated, Stale, Valid};
    let same = view(|_| {});
    let drain = Drain {
        deadline: Some(Deadline {
            at: 100,
            action: AtDeadline::Suspend,
        }),
        ..Drain::default()
    };
    let drained = view(|server| server.snapshot.state.readiness = Readiness::Draining(drain));
    let with_session = |name| {
        view(|server| {
            let id = format!("{name}-51-1_stDMATE_dp24");
            server.snapshot.changes.upserted.push(session(name, &id));
        })
    };
    let host_key = LoginKeys::generate().unwrap().public.ed25519;
    let new_sshd =
        view(|server| server.snapshot.browser_sshd = Ok(BrowserSshd::with_host_key(host_key)));
    let waits = [Wait::Queue, Wait::Turn, Wait::FailedLogin, Wait::Login];
    for (case, desktop, now, seconds, expected) in [
        ("fresh", start(), &same, 2, [Valid; 4]),
        ("old", start(), &same, 3, [Valid, Stale, Valid, Valid]),
        ("drain", start(), &drained, 0, [Outdated; 4]),
        (
            "before the deadline",
            resume(),
            &drained,
            99,
            [Valid, Stale, Valid, Valid],
        ),
        ("after the deadline", resume(), &drained, 101, [Outdated; 4]),
        (
            "other tab",
            start(),
            &with_session("ann"),
            0,
            [Outdated, Valid, Valid, Valid],
        ),
        (
            "other desktop",
            resume(),
            &with_session("ann"),
            0,
            [Valid; 4],
        ),
        ("other user", start(), &with_session("ben"), 0, [Valid; 4]),
        (
            "new host key",
            start(),
            &new_sshd,
            0,
            [Valid, Valid, Outdated, Valid],
        ),
    ] {
        let made_at = Instant::now();
        let age = Duration::from_secs(seconds);
        let choice = Choice::new(desktop, &same, made_at);
        assert_eq!(
            waits.map(|wait| choice.validity(wait, now, made_at + age, age)),
            expected,
            "{case}"
        );
    }
}

#[test]
fn observation_gives_the_reason_and_the_button() {
    use SessionOutcome::{Ended, Suspended};
    let after = |seconds, failure, outcome| Observation::ScreenEnded {
        shown_for: Duration::from_secs(seconds),
        startup: Startup::Unknown,
        failure,
        outcome,
    };
    let application = |files| {
        let mut desktop = start();
        desktop.options.kind = proto::SessionKind::Rootless;
        desktop.options.files = Files::parse(files).unwrap();
        desktop
    };
    let reported = |reports: &[Report]| Observation::ScreenEnded {
        shown_for: Duration::from_secs(60),
        startup: Startup::from_reports(reports),
        failure: None,
        outcome: Some(Ended),
    };
    let lost = || Some(russh::Error::Disconnect.into());
    let notice = |kind, cause| {
        Some(SessionOutcome::Notice {
            kind,
            cause,
            text: "By order.".into(),
        })
    };
    for (desktop, observation, words, button, reconnects) in [
        (
            start(),
            Observation::LoggedOut,
            "no longer logged in",
            "login",
            false,
        ),
        (start(), Observation::BrowserGone, "was lost", "retry", true),
        (
            start(),
            Observation::Replaced,
            "another browser",
            "open",
            false,
        ),
        (
            start(),
            after(9, lost(), notice(Kind::Suspended, Cause::TakeOver)),
            "another browser",
            "open",
            false,
        ),
        (
            start(),
            after(9, lost(), notice(Kind::Suspended, Cause::Operator)),
            "By order.",
            "open",
            false,
        ),
        (
            start(),
            after(9, None, notice(Kind::Ended, Cause::Operator)),
            "By order.",
            "start",
            false,
        ),
        (
            start(),
            after(44, None, Some(Ended)),
            "right after its start",
            "retry",
            false,
        ),
        (
            start(),
            Observation::ScreenEnded {
                shown_for: Duration::from_secs(5),
                startup: Startup::HasShownWindow,
                failure: None,
                outcome: Some(Ended),
            },
            "session has ended",
            "start",
            false,
        ),
        (
            start(),
            after(45, lost(), Some(Ended)),
            "session has ended",
            "start",
            false,
        ),
        (
            resume(),
            after(1, None, Some(Ended)),
            "session has ended",
            "start",
            false,
        ),
        (
            start(),
            after(9, lost(), Some(Suspended)),
            "connection to s1 failed",
            "retry",
            true,
        ),
        (
            resume(),
            after(9, Some(ScreenError::Hangs), None),
            "does not respond",
            "retry",
            false,
        ),
        (
            start(),
            after(9, None, Some(Suspended)),
            "was suspended.",
            "open",
            false,
        ),
        (
            start(),
            after(9, Some(ScreenError::Crashed), Some(Ended)),
            "has crashed",
            "start",
            false,
        ),
        (
            resume(),
            after(9, lost(), notice(Kind::Ended, Cause::Crash)),
            "has crashed",
            "start",
            false,
        ),
        (
            resume(),
            after(
                9,
                Some(ScreenError::Crashed),
                notice(Kind::Ended, Cause::Operator),
            ),
            "By order.",
            "start",
            false,
        ),
        (
            application("download"),
            reported(&[Report::Started]),
            "still on s1. To download them",
            "start",
            false,
        ),
        (
            application("upload"),
            reported(&[Report::Started]),
            "still on s1. To open them",
            "start",
            false,
        ),
        (
            application("both"),
            reported(&[Report::Started, Report::NoWindow(Vec::new())]),
            "without showing a window",
            "retry",
            false,
        ),
        (start(), after(9, None, None), "or has ended", "open", false),
    ] {
        let case = format!("{observation:?}");
        let reason = EndReason::from_observation(&desktop, observation);
        let text = reason.to_string();
        let message = serde_json::to_value(reason.message(&text)).unwrap();
        assert!(
            text.contains(words) && message["next"] == button && message["may_pass"] == reconnects,
            "{case}: {message}"
        );
    }
    for (desktop, observation, is_logout) in [
        (start(), reported(&[Report::Started]), true),
        (resume(), after(1, None, Some(Ended)), true),
        (start(), after(9, None, Some(Ended)), false),
        (start(), after(60, lost(), Some(Ended)), false),
        (
            start(),
            after(60, Some(ScreenError::Crashed), Some(Ended)),
            false,
        ),
        (
            start(),
            after(60, None, notice(Kind::Ended, Cause::Operator)),
            false,
        ),
        (application("both"), reported(&[Report::Started]), false),
    ] {
        let reason = EndReason::from_observation(&desktop, observation);
        assert_eq!(matches!(reason, EndReason::Quit), is_logout, "{reason:?}");
    }
}
