//! The browser that has sent a request, as far as a login form depends on it.

use super::provider_login::ProviderLogin;
use crate::auth::{CookieLogin, LoginState, Terms};
use crate::web::common::Language;

pub(super) struct Visitor {
    pub(super) language: Language,
    /// The login in its cookie, which may have ended.
    pub(super) login: Option<CookieLogin>,
    /// A screen lock restricts that login.
    pub(super) is_restricted: bool,
}

impl Visitor {
    /// Returns the user whose login is still valid, even if it can't be used at the moment.
    pub(super) fn logged_in_as(&self) -> Option<&str> {
        let login = self.login.as_ref()?;
        (login.state == LoginState::Valid).then(|| login.user.as_str())
    }

    pub(super) fn terms_of_new_login(&self) -> Terms {
        let login = self.login.as_ref();
        login.map_or(Terms::USUAL, CookieLogin::terms_of_successor)
    }

    /// `stored` is what the browser's cookie says. A tab that was closed early could not set that.
    pub(super) fn provider_login(&self, stored: ProviderLogin) -> ProviderLogin {
        let has_ended = |login: &CookieLogin| login.state == LoginState::Ended;
        if self.is_restricted || self.login.as_ref().is_some_and(has_ended) {
            ProviderLogin::New
        } else {
            stored
        }
    }
}
