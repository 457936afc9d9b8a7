//! What the page for users needs of the replica.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::Uri;
use languages::SiteLanguages;
use proto::{SessionProfileId, Text, text};
use runtime::Clock;

use super::offers::Offers;
use super::own_sessions::{OwnSession, User, own_notices, own_sessions};
use super::pages::{SessionRow, SessionsPage, closure_lines, line_of};
use super::visitor::Visitor;
use crate::auth::WhyDenied;
use crate::farm::maintenance::Closure;
use crate::farm::view::feed::FeedHandle;
use crate::frontend::form::field;
use crate::live_config::Settings;
use crate::requests::{NoDesktop, PageGate};
use crate::web::common::{Language, LoginPage, render};
use crate::web::desktop::DesktopServices;

/// What the page needs of the replica.
#[derive(Debug)]
pub struct UserPage {
    pub gate: PageGate,
    pub languages: SiteLanguages,
    pub feed: FeedHandle,
    pub clock: Clock,
    pub desktops: DesktopServices<PageGate>,
}

pub(super) type PageState = State<Arc<UserPage>>;

impl UserPage {
    /// `user` is the name that was typed before. If `uri` names a desktop, the login leads there.
    pub(super) fn login_form(
        &self,
        visitor: &Visitor,
        problem: Text,
        user: &str,
        uri: &Uri,
    ) -> Response {
        render(&self.login_page(&self.gate.settings(), visitor, problem, user, uri))
    }

    /// Answers a request whose cookie is missing or was refused.
    pub(super) fn without_login(&self, visitor: &Visitor, why: WhyDenied, uri: &Uri) -> Response {
        let problem = match (visitor.logged_in_as(), why) {
            (None, _) => Text::default(),
            (Some(_), WhyDenied::Unavailable) => NoDesktop::Unchecked.text(),
            (Some(_), _) => text!("Your login can't be used at the moment, or from this network."),
        };
        self.login_form(visitor, problem, "", uri)
    }

    pub(super) fn login_page<'a>(
        &self,
        settings: &'a Settings,
        visitor: &'a Visitor,
        problem: Text,
        user: &str,
        uri: &Uri,
    ) -> LoginPage<'a> {
        let purpose = match settings.frontends.novnc {
            Some(_) => {
                text!("Open your desktop in this browser, or suspend and end your sessions.")
            }
            None => text!("See, suspend and end your sessions on all servers."),
        };
        LoginPage {
            site: &settings.frontends.branding,
            methods: settings.frontends.login_methods,
            language: &visitor.language,
            logged_in_as: visitor.logged_in_as(),
            sessions: Vec::new(),
            purpose,
            problem,
            user: user.to_owned(),
            query: desktop_query(uri).unwrap_or_default(),
            needs_cookie: self.gate.needs_cookie(),
        }
    }

    /// Shows the sessions of an account. `problem` tells why the last order failed.
    pub(super) fn list(&self, language: &Language, user: &User, problem: Text) -> Response {
        let now = self.clock.since_epoch().as_secs();
        let view = self.feed.view();
        let settings = self.gate.settings();
        let named_profile = |id: Option<&SessionProfileId>| {
            let profile = settings.backend("")?.profiles.get(id?.as_str());
            profile.filter(|profile| !profile.name.is_empty())
        };
        let mut notices = Vec::new();
        let mut outcomes = Vec::new();
        for (node, notice) in own_notices(&view, user) {
            let lines = if notice.is_outcome() {
                &mut outcomes
            } else {
                &mut notices
            };
            let name = named_profile(notice.profile.as_ref()).map(|profile| profile.name.as_str());
            let line = line_of(node, notice, name);
            // Each session of the user has a copy of a message.
            if lines.len() < MAX_LINES && !lines.contains(&line) {
                lines.push(line);
            }
        }
        let backend = settings.backend("");
        let profiles = user.servers.profiles.iter();
        let profiles = profiles.filter_map(|id| backend?.profiles.get(id.as_str()));
        let closures = closure_lines(&view, profiles, self.clock.since_epoch());
        let closures = Vec::from_iter(closures.into_iter().take(MAX_LINES));
        let sessions = own_sessions(&view, user);
        let offers = Offers::new(&settings, &view, user);
        let shown = |own: &OwnSession| {
            let profile = named_profile(own.session.profile.as_ref());
            let mut row = SessionRow::new(own, profile, offers.to_resume(own), now);
            let server = view.node(&own.node);
            let plan = server.and_then(|server| Closure::planned(server, self.clock.since_epoch()));
            row.outlook = row
                .outlook
                .then(plan.map(|it| it.text()).filter(|it| !closures.contains(it)));
            row
        };
        notices.extend(closures.iter().cloned());
        render(&SessionsPage {
            site: &settings.frontends.branding,
            language,
            account: user.account.to_string(),
            sessions: sessions.iter().map(shown).collect(),
            starts: offers.to_start(&sessions),
            notices,
            outcomes,
            problem,
        })
    }
}

/// Returns the query, with its question mark, if it names a desktop.
pub(super) fn desktop_query(uri: &Uri) -> Option<String> {
    let query = uri.query()?;
    (!field(query.as_bytes(), "profile").is_empty()).then(|| format!("?{query}"))
}

/// More notices of a kind than anybody reads.
const MAX_LINES: usize = 20;
