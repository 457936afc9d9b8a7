//! The content of the page. Its template is in `broker/templates/user_page`.

use std::collections::BTreeMap;
use std::time::Duration;

use askama::Template;
use proto::notice::{Kind, Notice};
use proto::{NodeId, SessionState, Text, plural, text};

use super::card::{Card, Icon, name_of};
use super::offers::{Resume, Start};
use super::own_sessions::OwnSession;
use crate::config::Branding;
use crate::farm::maintenance::Closure;
use crate::farm::view::FarmView;
use crate::operator_service::text::{DAY, HOUR, MINUTE};
use crate::profiles::SessionProfile;
use crate::web::common::Language;

#[derive(Debug, Template)]
#[template(path = "user_page/sessions.html")]
pub(super) struct SessionsPage<'a> {
    pub(super) site: &'a Branding,
    pub(super) language: &'a Language,
    pub(super) account: String,
    pub(super) sessions: Vec<SessionRow>,
    /// By folder.
    pub(super) starts: BTreeMap<String, Vec<Start>>,
    /// Messages and warnings.
    pub(super) notices: Vec<Text>,
    /// Why sessions were suspended or ended.
    pub(super) outcomes: Vec<Text>,
    /// Why the last order failed.
    pub(super) problem: Text,
}

/// A session in words that users know.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SessionRow {
    card: Card,
    is_running: bool,
    state: Text,
    /// What will happen to it.
    pub(super) outlook: Text,
    server: String,
    id: String,
    resume: Resume,
    can_suspend: bool,
    has_dependents: bool,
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
        let server = own.node.as_str();
        let age = (1..now)
            .contains(&session.last_used)
            .then(|| duration(now - session.last_used));
        let state = match (session.state, age) {
            (SessionState::Running, None) => text!("Running on {server}.", server),
            (SessionState::Running, Some(duration)) => {
                text!("Running for {duration} on {server}.", duration, server)
            }
            (SessionState::Suspended, None) => text!("Suspended on {server}.", server),
            (SessionState::Suspended, Some(duration)) => {
                text!("Suspended for {duration} on {server}.", duration, server)
            }
        };
        let state = state.then(
            own.server_down
                .then(|| text!("That server does not answer now.")),
        );
        let state = state.then(match resume {
            Resume::OnlyWithXpra => Some(text!("Use an xpra client to open it.")),
            Resume::OnlyWithX2GoClient => Some(text!("Use X2Go Client to open it.")),
            Resume::Here(_) | Resume::Unmentioned => None,
        });
        let idle = session.limits.idle().map(|limit| {
            let duration = duration(limit.as_secs());
            text!("It is suspended after {duration} without input.", duration)
        });
        let suspended = session.limits.suspended().map(|limit| {
            let duration = duration(limit.as_secs());
            text!(
                "After {duration} of suspension, you are warned, and then it is ended.",
                duration
            )
        });
        Self {
            outlook: idle.unwrap_or_default().then(suspended),
            card: profile.map_or_else(|| Card::of_session(session), Card::of_profile),
            is_running: session.state == SessionState::Running,
            state,
            server: own.node.to_string(),
            id: session.id.to_string(),
            resume,
            can_suspend: session.state == SessionState::Running && session.is_resumable(),
            has_dependents: session.has_dependents(),
            server_down: own.server_down,
        }
    }
}

/// Only for the state and the limits of a session, so that a catalogue can inflect it.
fn duration(seconds: u64) -> Text {
    match seconds {
        _ if seconds < 2 * MINUTE => plural!("{count} second", "{count} seconds", seconds),
        _ if seconds < 2 * HOUR => plural!("{count} minute", "{count} minutes", seconds / MINUTE),
        _ if seconds < 2 * DAY => plural!("{count} hour", "{count} hours", seconds / HOUR),
        _ => plural!("{count} day", "{count} days", seconds / DAY),
    }
}

/// Returns a line about the maintenance of each profile, or a single one if that is the same for all.
pub(super) fn closure_lines<'a>(
    view: &FarmView,
    profiles: impl Iterator<Item = &'a SessionProfile>,
    now: Duration,
) -> Vec<Text> {
    let all = Vec::from_iter(profiles.map(|it| (name_of(it), Closure::of_profile(view, it, now))));
    if let Some(((_, first), rest)) = all.split_first()
        && rest.iter().all(|(_, other)| other == first)
    {
        return first.iter().map(Closure::text).collect();
    }
    let lines = all.into_iter().filter_map(|(name, closure)| {
        let text = closure?.text();
        Some(text!("{name}: {text}", name, text))
    });
    lines.collect()
}

/// Returns a notice as a line of the page. `profile` is the name of the profile of its session, if that is known.
pub(super) fn line_of(node: &NodeId, notice: &Notice, profile: Option<&str>) -> Text {
    let time = languages::local_time(notice.time);
    let text = notice.text(node.short(), time.clone());
    match profile {
        _ if notice.kind == Kind::Message => text!("Message of {time}: {text}", time, text),
        Some(name) if notice.is_outcome() || notice.is_of_limit() => {
            text!("{name}: {text}", name, text)
        }
        _ => text,
    }
}

#[cfg(test)]
mod tests;
