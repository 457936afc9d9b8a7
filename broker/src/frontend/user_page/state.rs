//! What the page for users needs of the replica.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use proto::SessionProfileId;
use runtime::Clock;

use super::own_sessions::{OwnSession, User, own_notices, own_sessions};
use super::pages::{SessionsPage, Shown, line_of};
use crate::farm::view::feed::FeedHandle;
use crate::frontend::browser::{LoginPage, render};
use crate::requests::PageGate;

/// What the page needs of the replica.
#[derive(Debug)]
pub struct UserPage {
    pub gate: PageGate,
    pub feed: FeedHandle,
    pub clock: Clock,
}

pub(super) type PageState = State<Arc<UserPage>>;

impl UserPage {
    pub(super) fn login_form(&self, problem: &'static str) -> Response {
        render(&LoginPage {
            title: TITLE,
            purpose: "See, suspend and end your sessions on all servers.".to_owned(),
            problem,
            needs_cookie: self.gate.needs_cookie(),
        })
    }

    /// Shows the sessions of an account. `problem` tells why the last order failed.
    pub(super) fn list(&self, user: &User, problem: &'static str) -> Response {
        let now = self.clock.since_epoch().as_secs();
        let view = self.feed.view();
        let settings = self.gate.settings();
        let name_of = |id: Option<&SessionProfileId>| {
            let profile = settings.backend("")?.profiles.get(id?.as_str())?;
            Some(profile.name.as_str()).filter(|name| !name.is_empty())
        };
        let mut notices = Vec::new();
        let mut outcomes = Vec::new();
        for (node, notice) in own_notices(&view, user) {
            let lines = if notice.is_outcome() {
                &mut outcomes
            } else {
                &mut notices
            };
            let line = line_of(node, notice, name_of(notice.profile.as_ref()));
            // Each session of the user has a copy of a message.
            if lines.len() < MAX_LINES && !lines.contains(&line) {
                lines.push(line);
            }
        }
        let shown = |own: &OwnSession| Shown::new(own, name_of(own.session.profile.as_ref()), now);
        render(&SessionsPage {
            title: TITLE,
            account: user.account.to_string(),
            sessions: own_sessions(&view, user).iter().map(shown).collect(),
            notices,
            outcomes,
            problem,
        })
    }
}

pub(super) const TITLE: &str = "My X2Go sessions";
/// More notices of a kind than anybody reads.
const MAX_LINES: usize = 20;
