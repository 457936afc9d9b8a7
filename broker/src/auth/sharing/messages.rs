//! Messages between replicas about used AUTHIDs and logins.

use proto::BrokerUser;
use proto::v1::{self, SpentAuthId, SpentAuthIds};

use crate::auth::failures::{Keys, LoginNews};
use crate::auth::used_authids::Used;
use logins::ended_logins::{EndTimes, Scope};

impl From<LoginNews> for v1::LoginNews {
    fn from(news: LoginNews) -> Self {
        match news {
            LoginNews::LetIn(key) => Self {
                failed: None,
                let_in: key.to_vec(),
            },
            LoginNews::Failed(keys) => Self {
                failed: Some(v1::FailedLogin {
                    user_at: keys.user_at.to_vec(),
                    address: keys.address.to_vec(),
                    user: keys.user.to_vec(),
                }),
                let_in: Vec::new(),
            },
        }
    }
}

/// Returns None if the message is malformed.
pub(super) fn login_in(message: v1::LoginNews) -> Option<LoginNews> {
    Some(match message.failed {
        None => LoginNews::LetIn(message.let_in.try_into().ok()?),
        Some(failed) => LoginNews::Failed(Keys {
            user_at: failed.user_at.try_into().ok()?,
            address: failed.address.try_into().ok()?,
            user: failed.user.try_into().ok()?,
        }),
    })
}

pub(super) fn message_of(part: &[Used]) -> SpentAuthIds {
    let spent = |used: &Used| SpentAuthId {
        issued: used.issued,
        nonce: used.nonce.to_vec(),
        forget: used.forget,
    };
    SpentAuthIds {
        spent: part.iter().map(spent).collect(),
        ..SpentAuthIds::default()
    }
}

pub(super) fn message_of_tabs(tabs: &[v1::BrowserTab]) -> SpentAuthIds {
    SpentAuthIds {
        tabs: tabs.to_vec(),
        ..SpentAuthIds::default()
    }
}

pub(super) fn message_of_ended(times: &EndTimes) -> SpentAuthIds {
    let ended = times.iter().map(|(scope, until)| {
        let (user, login) = match scope {
            Scope::User(user) => (user.clone(), 0),
            Scope::Login(login) => (String::new(), *login),
        };
        v1::EndedLogins {
            user,
            login,
            until: *until,
        }
    });
    SpentAuthIds {
        ended: ended.collect(),
        ..SpentAuthIds::default()
    }
}

/// Returns None if the entry is malformed.
pub(super) fn scope_in(ended: &v1::EndedLogins) -> Option<Scope> {
    match ended.user.as_str() {
        "" => Some(Scope::Login(ended.login)),
        user => BrokerUser::parse(user).ok().map(|_| Scope::of_user(user)),
    }
}

/// Skips malformed entries.
pub(super) fn authids_in(message: SpentAuthIds) -> impl Iterator<Item = Used> {
    message.spent.into_iter().filter_map(|spent| {
        Some(Used {
            issued: spent.issued,
            nonce: spent.nonce.try_into().ok()?,
            forget: spent.forget,
        })
    })
}
