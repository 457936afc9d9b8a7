//! The name, description and icon under which the page shows a profile or a session.

use proto::{Session, SessionKind, Text, text};

use crate::profiles::SessionProfile;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Card {
    pub(super) name: Text,
    /// The folders in which X2Go Client shows it, as a heading.
    pub(super) folder: String,
    pub(super) description: String,
    pub(super) icon: Icon,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Icon {
    /// A `data:` URL.
    Image(String),
    /// The ID of a drawing in `symbols.html`.
    Symbol(&'static str),
}

impl Card {
    pub(super) fn of_profile(profile: &SessionProfile) -> Self {
        let command = if profile.is_published() {
            SessionKind::PUBLISHED
        } else {
            &profile.command
        };
        let image = proto::icon_url(profile.icon()).ok();
        let (folder, _name) = profile.name.rsplit_once('/').unwrap_or_default();
        Self {
            name: name_of(profile).into(),
            folder: folder.trim_matches('/').replace('/', " / "),
            description: profile.description().to_owned(),
            icon: image.map_or_else(|| Icon::of(profile.kind(), command), Icon::Image),
        }
    }

    /// For a session whose profile is unknown.
    pub(super) fn of_session(session: &Session) -> Self {
        let program = session.program();
        let name = match session.kind() {
            Some(SessionKind::Shadow) => text!("View of a desktop"),
            Some(kind) if kind.is_rootless() => title_of(program),
            Some(_) => text!("Desktop {program}", program),
            None if session.id.is_xpra() => text!("xpra session"),
            None => text!("Session"),
        };
        Self {
            name,
            folder: String::new(),
            description: String::new(),
            icon: Icon::of(session.kind().unwrap_or(SessionKind::Rootless), program),
        }
    }
}

impl Icon {
    fn of(kind: SessionKind, command: &str) -> Self {
        Self::Symbol(match command {
            SessionKind::PUBLISHED => "published",
            "TERMINAL" => "terminal",
            _ if kind.is_rootless() && !matches!(command, "SHADOW" | "RDP") => "application",
            _ => "desktop",
        })
    }
}

/// Returns the name without the folders in which X2Go Client shows it.
pub(super) fn name_of(profile: &SessionProfile) -> &str {
    let name = profile.name.rsplit('/').next().filter(|it| !it.is_empty());
    name.unwrap_or(profile.id.as_str())
}

/// Returns the title of a program that X2Go names by its purpose.
fn title_of(program: &str) -> Text {
    match program {
        "TERMINAL" => text!("Terminal"),
        "WWWBROWSER" => text!("Web browser"),
        "MAILCLIENT" => text!("Mail"),
        "OFFICE" => text!("Office"),
        SessionKind::PUBLISHED => text!("Applications"),
        other => other.into(),
    }
}
