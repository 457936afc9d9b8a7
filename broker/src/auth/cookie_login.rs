//! What the cookie of a page says about its login, without a check of the account, the address or the ACLs.

use logins::ended_logins::Login;
use proto::{BrokerUser, Secret};

use super::authid::chain::{self, Chain};
use super::guard::FailureCounts as _;
use super::tabs::TabLogin;
use super::{Authenticator, Parts, Terms, decision};
use crate::config::AuthConfig;

/// A login that this farm has signed. It grants nothing.
#[derive(Clone, Debug)]
pub struct CookieLogin {
    pub user: BrokerUser,
    pub state: LoginState,
    chain: Chain,
    first: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginState {
    /// Its requests may be refused at the moment, and granted again later.
    Valid,
    /// Its desktops stay open.
    Expired,
    Ended,
}

impl CookieLogin {
    pub fn for_tabs(&self) -> TabLogin {
        TabLogin {
            browser: self.chain.id(),
            first: self.first,
        }
    }

    /// Returns the terms of the next login in this browser.
    pub fn terms_of_successor(&self) -> Terms {
        Terms {
            continues: (self.state != LoginState::Ended).then_some(self.chain),
            ..Terms::USUAL
        }
    }
}

impl Authenticator {
    pub(crate) fn cookie_login(&self, config: &AuthConfig, authid: &Secret) -> Option<CookieLogin> {
        let Parts {
            authids, shared, ..
        } = &*self.parts;
        let facts = authids.facts_of(authid, &self.audience, &config.mechanism)?;
        let user = facts.user.clone()?;
        let age = decision::check_authid(
            &config.authid,
            &facts,
            Some(&user),
            facts.client,
            shared.now(),
        );
        let has_ended = shared.ended.list.has_ended(&Login::of(&facts))
            || shared.used_authids().contains(&facts);
        let state = match age {
            _ if has_ended => LoginState::Ended,
            Ok(()) => LoginState::Valid,
            Err(_) => LoginState::Expired,
        };
        Some(CookieLogin {
            user,
            state,
            chain: chain::split(&facts.nonce).0,
            first: facts.first,
        })
    }
}
