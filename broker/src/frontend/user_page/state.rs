//! What the page for users needs of the replica.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use runtime::Clock;

use super::own_sessions::User;
use super::own_sessions::own_sessions;
use super::pages::{SessionsPage, Shown};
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
        let own = own_sessions(&self.feed.view(), user);
        render(&SessionsPage {
            title: TITLE,
            account: user.account.to_string(),
            sessions: own.iter().map(|own| Shown::new(own, now)).collect(),
            problem,
        })
    }
}

const TITLE: &str = "My X2Go sessions";
