//! What the page for users needs of the replica.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use proto::Username;
use runtime::Clock;

use super::own_sessions::own_sessions;
use super::pages::{SessionsPage, Shown};
use crate::auth::Authenticator;
use crate::farm::view::feed::FeedHandle;
use crate::frontend::browser::{LoginPage, render};
use crate::live_config::SettingsWatch;
use crate::requests::access::Directory;

/// What the page needs of the replica.
#[derive(Debug)]
pub struct UserPage {
    pub settings: SettingsWatch,
    pub authenticator: Authenticator,
    pub directory: Directory,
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
        })
    }

    /// Shows the sessions of an account. `problem` tells why the last order failed.
    pub(super) fn list(&self, account: &Username, problem: &'static str) -> Response {
        let now = self.clock.since_epoch().as_secs();
        let own = own_sessions(&self.feed.view(), account);
        render(&SessionsPage {
            title: TITLE,
            account: account.to_string(),
            sessions: own.iter().map(|own| Shown::new(own, now)).collect(),
            problem,
        })
    }
}

const TITLE: &str = "My X2Go sessions";
