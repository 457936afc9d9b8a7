//! Logins in a browser, with the password that the broker accepts.

use std::net::IpAddr;

use askama::Template;
use proto::Secret;
use proto::logins::LoginRules;
use tracing::warn;

use crate::auth::{Authenticator, Credentials, Granted, Terms, WhyDenied};
use crate::config::{AuthConfig, Mechanism};
use crate::frontend::form::field;
use crate::live_config::Settings;

#[derive(Debug, Template)]
#[template(path = "login.html")]
pub(in crate::frontend) struct LoginPage {
    pub(in crate::frontend) title: &'static str,
    /// What the page is for.
    pub(in crate::frontend) purpose: String,
    /// Why a login failed.
    pub(in crate::frontend) problem: &'static str,
}

/// Returns the settings of the default backend for logins in a browser, which always need a password. None if
/// the backend is disabled or checks no passwords; `users` tells in the log who can't log in.
pub(in crate::frontend) fn login_settings<'a>(
    settings: &'a Settings,
    users: &str,
) -> Option<(AuthConfig, &'a LoginRules)> {
    let Some(backend) = settings.backend("") else {
        warn!("{users} can't log in: the default backend is disabled");
        return None;
    };
    if backend.auth.mechanism == Mechanism::None {
        warn!("{users} can't log in: with auth-mech = none, the broker checks no passwords");
        return None;
    }
    let config = AuthConfig {
        require_password: true,
        require_authid: false,
        ..AuthConfig::clone(&backend.auth)
    };
    Some((config, &backend.accounts.logins))
}

/// Checks the user and the password in a form.
pub(in crate::frontend) async fn check_password(
    authenticator: &Authenticator,
    config: &AuthConfig,
    logins: &LoginRules,
    form: &[u8],
    client: IpAddr,
) -> Result<Granted, WhyDenied> {
    let credentials = Credentials {
        user: field(form, "user").trim().to_owned(),
        password: Secret::new(field(form, "password")),
        ..Credentials::default()
    };
    // With these terms, an AUTHID is issued. Agents require the proof that comes with it.
    authenticator
        .authenticate(config, logins, &credentials, client, Terms::USUAL)
        .await
}
