//! The form for logins in a browser.

use askama::Template;
use http::{HeaderMap, header};
use proto::Secret;

use crate::auth::Credentials;
use crate::frontend::form::field;

#[derive(Debug, Template)]
#[template(path = "login.html")]
pub(in crate::frontend) struct LoginPage {
    pub(in crate::frontend) title: &'static str,
    /// What the page is for.
    pub(in crate::frontend) purpose: String,
    /// Why a login failed.
    pub(in crate::frontend) problem: &'static str,
    /// Whether the form asks for the preset AUTHID.
    pub(in crate::frontend) needs_cookie: bool,
}

/// Returns the credentials in the form.
pub(in crate::frontend) fn credentials_of(form: &[u8]) -> Credentials {
    Credentials {
        user: field(form, "user").trim().to_owned(),
        password: Secret::new(field(form, "password")),
        authid: Secret::new(field(form, "authid").trim().to_owned()),
        ..Credentials::default()
    }
}

/// Returns whether the browser uses HTTPS. A proxy may be in between, but forms come with the address that the
/// browser sees.
pub(in crate::frontend) fn is_encrypted(headers: &HeaderMap) -> bool {
    headers
        .get(header::ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
