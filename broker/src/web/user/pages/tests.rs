//! The page with example sessions. With X2GOBROKER_PAGES=FOLDER, it is written there.

use std::collections::BTreeMap;

use askama::Template as _;
use proto::screen::BrowserSshd;
use proto::{PublicKey, Session, SessionId, SessionState};
use tokio::time::Instant;

use super::{Language, Text};
use super::{Resume, SessionRow, SessionsPage};
use crate::config::Branding;
use crate::farm::view::testing::{node, server_with_starts, session, user, view_with};
use crate::operator_service::text::{DAY, HOUR};
use crate::profiles::SessionProfiles;
use crate::web::common::STYLE;
use crate::web::user::offers::Offers;
use crate::web::user::own_sessions::OwnSession;

const NOW: u64 = 1_795_885_200;

fn shown(id: &str, server: &str, state: SessionState, last_used: u64) -> SessionRow {
    let own = OwnSession {
        node: node(server),
        session: Session {
            id: SessionId::parse(id).unwrap(),
            user: user("alice"),
            state,
            last_used,
            limits: proto::policy::Limits::default(),
            profile: None,
            client: proto::Client::default(),
        },
        server_down: server == "s3",
    };
    SessionRow::new(&own, None, Resume::Unmentioned, NOW)
}

fn render(name: &str, page: &SessionsPage<'_>) -> String {
    let html = page.render().unwrap();
    if let Some(folder) = std::env::var_os("X2GOBROKER_PAGES") {
        let link = r#"<link rel="stylesheet" href="style.css">"#;
        let html = html.replace(link, &format!("<style>{STYLE}</style>"));
        std::fs::write(
            std::path::Path::new(&folder).join(format!("{name}.html")),
            html,
        )
        .unwrap();
    }
    html
}

/// Returns the page of a user who may use all these profiles, and has a suspended session of the first.
fn with_profiles(name: &str, text: &str) -> String {
    let (profiles, _) =
        SessionProfiles::parse("p", &format!("[DEFAULT]\nhost=s1\n{text}")).unwrap();
    let first = profiles.iter().next().unwrap();
    let own = OwnSession {
        node: node("s1"),
        session: Session {
            profile: Some(first.id.clone()),
            state: SessionState::Suspended,
            last_used: NOW - 14 * HOUR,
            ..session("alice", "alice-50-1_stDMATE_dp24")
        },
        server_down: false,
    };
    let mut server = server_with_starts("s1", Vec::new(), Vec::new());
    let host_key =
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl";
    server.snapshot.installs_keys = true;
    server.snapshot.browser_sshd = Ok(BrowserSshd {
        shows_rootless: true,
        ..BrowserSshd::with_host_key(PublicKey::parse(host_key).unwrap())
    });
    let view = view_with(vec![server], Instant::now());
    let offers = Offers::of_profiles(Some(profiles.iter().collect()), &view);
    let page = SessionsPage {
        site: &Branding {
            title: Some("Institute of Physics".to_owned()),
            ..Branding::default()
        },
        account: "alice".to_owned(),
        sessions: vec![SessionRow::new(
            &own,
            Some(first),
            offers.to_resume(&own),
            NOW,
        )],
        starts: offers.to_start(&[own]),
        notices: Vec::new(),
        outcomes: Vec::new(),
        problem: Text::default(),
        language: &Language::default(),
    };
    render(name, &page)
}

#[test]
fn returning_user_has_one_card_and_one_main_link() {
    let html = with_profiles(
        "one",
        "[desk]\nname=Desktop\ndescription=MATE with the office programs\ncommand=MATE",
    );
    for once in [
        "class=\"card\"",
        "href=\"desktop?",
        ">Resume<",
        "MATE with the office programs",
    ] {
        assert_eq!(html.matches(once).count(), 1, "{once}\n{html}");
    }
}

#[test]
fn profiles_that_the_page_cannot_open_are_listed_unless_they_are_hidden() {
    let mut text = "broker-browser-kinds=desktop,application,published,kdrive
[desk]\nname=Desktop\ndescription=MATE with the office programs\ncommand=MATE
[rdp]\nname=Windows\ndescription=The terminal server of the administration\ncommand=RDP
[gnome]\nname=GNOME\ncommand=GNOME\nkdrive=true
[hidden]\nname=Secret\ncommand=RDP\nbroker-browser=no
[no-keys]\nname=Secret\ncommand=XFCE\nbroker-session-autologin=no
[menu]\nname=Applications\ndescription=Everything that is installed\npublished=true
[terminal]\nname=Terminal
[plot]\nname=Plotter\ncommand=gnuplot\nicon=PHN2ZyB4bWxucz0iaHR0cDovL3d3dy53My5vcmcvMjAwMC9zdmciIHZpZXdCb3g9IjAgMCAyIDIiPjxjaXJjbGUgY3g9IjEiIGN5PSIxIiByPSIxIiBmaWxsPSJ0ZWFsIi8+PC9zdmc+
"
    .to_owned();
    for number in 0..34 {
        let folder = ["Courses", "Research/Optics", "Research/Theory"][number % 3];
        let description = "Analysis of the measured data. ".repeat(number % 4);
        text += &format!(
            "[p{number}]\nname={folder}/Program {number}\ndescription={description}\ncommand=program{number}\n"
        );
    }
    let html = with_profiles("forty", &text);
    for (part, expected) in [
        ("<li class=\"card", 40),
        ("href=\"desktop?", 38),
        (">needs X2Go Client<", 2),
        ("src=\"data:image/svg+xml;base64,PHN2", 1),
        ("Secret", 0),
    ] {
        assert_eq!(html.matches(part).count(), expected, "{part}\n{html}");
    }
}

#[test]
fn sessions_are_named_as_users_know_them() {
    let page = SessionsPage {
        site: &Branding::default(),
        account: "alice".to_owned(),
        sessions: vec![
            shown(
                "alice-50-1_stDMATE_dp24",
                "s1",
                SessionState::Running,
                NOW - 3 * HOUR,
            ),
            shown(
                "alice-51-1_stRTERMINAL_dp24",
                "s3",
                SessionState::Suspended,
                NOW - 3 * DAY,
            ),
            shown("xpra:50:2001", "s2", SessionState::Running, 0),
        ],
        starts: BTreeMap::new(),
        notices: Vec::new(),
        outcomes: Vec::new(),
        problem: Text::default(),
        language: &Language::default(),
    };
    let html = render("sessions", &page);
    for expected in [
        "Desktop MATE",
        "Terminal",
        "Running for 3 hours on s1",
        "Suspended for 3 days on s3",
        "xpra session",
    ] {
        assert!(html.contains(expected), "{expected}\n{html}");
    }
    // Only the desktop can be suspended, and nothing can be done on a server that is down.
    assert_eq!(html.matches(r#"value="suspend""#).count(), 1, "{html}");
    assert_eq!(html.matches(r#"value="end""#).count(), 2, "{html}");
}
