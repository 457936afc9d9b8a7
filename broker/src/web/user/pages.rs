//! The content of the page. Its template is in `broker/templates/user_page`.

use std::collections::BTreeMap;

use askama::Template;
use proto::notice::{Kind, Notice};
use proto::{NodeId, SessionState};

use super::card::{Card, Icon};
use super::offers::{Resume, Start};
use super::own_sessions::OwnSession;
use crate::config::Branding;
use crate::operator_service::text::ago;
use crate::profiles::SessionProfile;

#[derive(Debug, Template)]
#[template(path = "user_page/sessions.html")]
pub(super) struct SessionsPage<'a> {
    pub(super) site: &'a Branding,
    pub(super) account: String,
    pub(super) sessions: Vec<SessionRow>,
    /// By folder.
    pub(super) starts: BTreeMap<String, Vec<Start>>,
    /// Messages and warnings.
    pub(super) notices: Vec<String>,
    /// Why sessions were suspended or ended.
    pub(super) outcomes: Vec<String>,
    /// Why the last order failed.
    pub(super) problem: &'static str,
}

/// A session in words that users know.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SessionRow {
    card: Card,
    is_running: bool,
    state: String,
    server: String,
    id: String,
    resume: Resume,
    can_suspend: bool,
    server_down: bool,
}

impl SessionRow {
    /// `profile` is its profile, if that is known. `now` is the Unix time in seconds.
    pub(super) fn new(
        own: &OwnSession,
        profile: Option<&SessionProfile>,
        resume: Resume,
        now: u64,
    ) -> Self {
        let session = &own.session;
        let state = match session.state {
            SessionState::Running => "Running",
            SessionState::Suspended => "Suspended",
        };
        let state = match session.last_used {
            since if since == 0 || since >= now => state.to_owned(),
            since => format!("{state} for {}", ago(since, now)),
        };
        Self {
            card: profile.map_or_else(|| Card::of_session(session), Card::of_profile),
            is_running: session.state == SessionState::Running,
            state,
            server: own.node.to_string(),
            id: session.id.to_string(),
            resume,
            can_suspend: session.state == SessionState::Running && session.is_resumable(),
            server_down: own.server_down,
        }
    }
}

/// Returns a notice as a line of the page. `profile` is the name of the profile of its session, if that is known.
pub(super) fn line_of(node: &NodeId, notice: &Notice, profile: Option<&str>) -> String {
    let time = runtime::local_time(notice.time);
    let text = notice.text(node.short(), &time);
    match profile {
        _ if notice.kind == Kind::Message => format!("Message of {time}: {text}"),
        Some(name) if notice.is_outcome() || notice.is_of_limit() => format!("{name}: {text}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests;
