//! What is left to a login that a screen lock restricts: the way back to its desktops, and a new login.

use axum::response::Response;
use http::Uri;
use proto::SessionId;

use super::offers::Offers;
use super::own_sessions::{User, own_sessions};
use super::state::UserPage;
use super::visitor::Visitor;
use crate::auth::tabs::TabLogin;
use crate::requests::{NoDesktop, PageGate, WantedDesktop};
use crate::web::common::{Language, LoginPage, OtherSession, render};

impl UserPage {
    /// If `uri` names a desktop, the new login leads there.
    pub(super) fn locked_form(&self, visitor: &Visitor, user: &User, uri: &Uri) -> Response {
        let settings = self.gate.settings();
        let name = visitor.logged_in_as().unwrap_or_default();
        render(&LoginPage {
            sessions: reachable_sessions(&self.gate, user, &visitor.language),
            ..self.login_page(&settings, visitor, NoDesktop::Locked.text(), name, uri)
        })
    }
}

/// Narrows the request of a restricted login to a session that it may open, so that it never starts one.
pub(super) fn narrow(
    gate: &PageGate,
    (user, login): (&User, TabLogin),
    (profile, wanted): (&str, &WantedDesktop),
    reconnects: bool,
) -> Option<WantedDesktop> {
    let session = match wanted {
        WantedDesktop::Only(session) => session.clone(),
        WantedDesktop::Any => {
            let mut sessions = reachable_sessions(gate, user, &Language::default()).into_iter();
            let found = sessions.find(|session| session.profile.as_deref() == Some(profile))?;
            SessionId::parse(&found.session).ok()?
        }
    };
    let may_show = gate.tabs().may_show(login, &session, reconnects);
    may_show.then_some(WantedDesktop::Only(session))
}

fn reachable_sessions(gate: &PageGate, user: &User, language: &Language) -> Vec<OtherSession> {
    let (settings, view) = (gate.settings(), gate.view());
    let offers = Offers::new(&settings, &view, user);
    let sessions = own_sessions(&view, user);
    let reachable = sessions
        .iter()
        .filter(|own| user.may_show(gate, &own.session.id));
    reachable
        .map(|own| offers.describe(own, language))
        .collect()
}

impl User {
    pub(super) fn may_show(&self, gate: &PageGate, session: &SessionId) -> bool {
        self.restricted
            .is_none_or(|login| gate.tabs().may_show(login, session, false))
    }
}
