//! The cookie that makes the next sign-on in a browser ask the OpenID provider for a new login.
//!
//! The session at the provider outlasts ours. Without this, one click would log the next person in as the previous one,
//! and a refused user could not choose another account.

use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};

use crate::web::common::cookie_value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProviderLogin {
    /// The provider may use the session that it has.
    Any,
    New,
}

impl ProviderLogin {
    pub(super) fn read(headers: &HeaderMap) -> Self {
        cookie_value(headers, COOKIE).map_or(Self::Any, |_| Self::New)
    }

    pub(super) fn store(self, response: &mut Response) {
        let seconds = match self {
            Self::Any => 0,
            Self::New => LIFETIME_SECONDS,
        };
        let cookie =
            format!("{COOKIE}=1; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Lax");
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
    }

    /// Returns what to append to the query of an authorization request.
    pub(super) fn parameter(self) -> &'static str {
        match self {
            Self::Any => "",
            Self::New => "&prompt=login",
        }
    }
}

/// A desktop's page sets the cookie with PUT at a lock or a logout, and removes it with DELETE at an unlock. Unlike the
/// cookie of the login, it is still there after a restart of the browser.
pub(super) async fn change(method: Method) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let next = if method == Method::DELETE {
        ProviderLogin::Any
    } else {
        ProviderLogin::New
    };
    next.store(&mut response);
    response
}

const COOKIE: &str = "__Host-x2go-new-login";
/// Providers can keep a session for months.
const LIFETIME_SECONDS: u32 = 365 * 24 * 60 * 60;
