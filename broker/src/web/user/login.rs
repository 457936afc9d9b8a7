//! Login and logout of users. The cookie contains the AUTHID of the login.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRequestParts, Request, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, StatusCode, Uri, header};
use proto::{Secret, Text, text};
use tracing::info;

use super::own_sessions::User;
use super::provider_login::ProviderLogin;
use super::state::{PageState, UserPage, desktop_query};
use super::visitor::Visitor;
use crate::auth::tabs::TabLogin;
use crate::auth::{CookieLogin, Credentials, Terms, WhyDenied};
use crate::net::ClientAddress;
use crate::net::connection_limits::ConnectionPermit;
use crate::requests::{PageGate, PageLogin};
use crate::web::common::{
    cookie_value, credentials_of, expired, is_encrypted, login_socket, unchecked, without_socket,
};

pub(super) async fn log_in(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    permit: Option<Extension<ConnectionPermit>>,
    (uri, headers): (Uri, HeaderMap),
    form: Bytes,
) -> Response {
    let _processing = permit.map(|Extension(permit)| permit.process());
    let credentials = credentials_of(&form);
    // As typed, since hook scripts get it again with each request.
    let name = credentials.user.clone();
    let terms = visitor.terms_of_new_login();
    let passed = page.gate.pass(credentials, client, terms).await;
    let PageLogin { user, granted, .. } = match passed {
        Ok(login) => login,
        Err(why) => {
            let form = match why {
                WhyDenied::Expired if page.gate.can_change_passwords() => {
                    page.password_form(&visitor, &name, Text::default())
                }
                WhyDenied::Expired => page.login_form(&visitor, expired(), &name, &uri),
                WhyDenied::Unavailable => page.login_form(&visitor, unchecked(), &name, &uri),
                _ => {
                    let problem = without_socket(&page.gate, why).unwrap_or_else(refused);
                    page.login_form(&visitor, problem, &name, &uri)
                }
            };
            return (StatusCode::FORBIDDEN, form).into_response();
        }
    };
    let Some(authid) = granted.authid else {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            page.login_form(&visitor, unchecked(), &name, &uri),
        )
            .into_response();
    };
    info!(%user, %client, "user logged in to the page of sessions");
    let cookie = new_cookie(&name, &authid, is_encrypted(&headers));
    let next = desktop_query(&uri).map_or("./".to_owned(), |query| format!("desktop{query}"));
    ([(header::SET_COOKIE, cookie)], Redirect::to(&next)).into_response()
}

pub(super) async fn socket(
    State(page): PageState,
    Extension(client): Extension<ClientAddress>,
    request: Request,
) -> Response {
    login_socket(request, refused(), move |credentials| async move {
        let login = page.gate.pass(credentials, client, Terms::USUAL).await?;
        login.granted.authid.ok_or(WhyDenied::Unavailable)
    })
}

/// Ends the login, so that a copy of the cookie is not valid either.
pub(super) async fn log_out(
    State(page): PageState,
    Extension(client): Extension<ClientAddress>,
    headers: HeaderMap,
) -> Response {
    if let Some(credentials) = credentials_in(&headers) {
        page.gate.log_out(&credentials, client);
    }
    let removal = format!("{COOKIE}=; Max-Age=0");
    let mut response = ([(header::SET_COOKIE, removal)], Redirect::to("./")).into_response();
    if page.gate.settings().frontends.login_methods.has_sign_on() {
        ProviderLogin::New.store(&mut response);
    }
    response
}

impl UserPage {
    /// Returns the user whose cookie a browser sends.
    pub(super) async fn user(
        &self,
        headers: &HeaderMap,
        client: ClientAddress,
    ) -> Result<User, WhyDenied> {
        User::logged_in(&self.gate, credentials_in(headers), client).await
    }
}

impl FromRequestParts<Arc<UserPage>> for Visitor {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(
        request: &mut Parts,
        page: &Arc<UserPage>,
    ) -> Result<Self, Self::Rejection> {
        let login = credentials_in(&request.headers).and_then(|sent| page.gate.cookie_login(&sent));
        let is_restricted = |login: &CookieLogin| page.gate.tabs().is_restricted(login.for_tabs());
        Ok(Self {
            language: request.extensions.get().cloned().unwrap_or_default(),
            is_restricted: login.as_ref().is_some_and(is_restricted),
            login,
        })
    }
}

impl User {
    /// Fails unless the credentials of a cookie are valid.
    pub(super) async fn logged_in(
        gate: &PageGate,
        credentials: Option<Credentials>,
        client: ClientAddress,
    ) -> Result<Self, WhyDenied> {
        let credentials = credentials.ok_or(WhyDenied::AuthIdMissing)?;
        let restricted = restricted_login(gate, &credentials);
        let login = gate.pass(credentials, client, Terms::OF_COOKIE).await?;
        Ok(Self {
            restricted,
            account: login.granted.who.account().ok_or(WhyDenied::User)?.clone(),
            proof: login.granted.proof,
            servers: login.servers,
        })
    }
}

/// Returns the login of a cookie if a screen lock restricts it.
pub(super) fn restricted_login(gate: &PageGate, credentials: &Credentials) -> Option<TabLogin> {
    let login = gate.cookie_login(credentials)?.for_tabs();
    gate.tabs().is_restricted(login).then_some(login)
}

/// Without a path, browsers send the cookie to this page only. With `SameSite=Lax`, other sites can link to the
/// page, but not change anything.
pub(super) fn new_cookie(user: &str, authid: &Secret, is_encrypted: bool) -> String {
    let user = URL_SAFE_NO_PAD.encode(user);
    let secure = if is_encrypted { "; Secure" } else { "" };
    format!(
        "{COOKIE}={user}.{}; HttpOnly; SameSite=Lax{secure}",
        authid.expose()
    )
}

/// Returns the user and the AUTHID in the cookies of a request.
pub fn credentials_in(headers: &HeaderMap) -> Option<Credentials> {
    read_cookie(cookie_value(headers, COOKIE)?)
}

fn read_cookie(value: &str) -> Option<Credentials> {
    let (user, authid) = value.split_once('.')?;
    let user = URL_SAFE_NO_PAD.decode(user).ok()?;
    // Without an AUTHID, the empty password would be checked.
    if authid.is_empty() {
        return None;
    }
    Some(Credentials {
        user: String::from_utf8(user).ok()?,
        authid: Secret::new(authid.to_owned()),
        ..Credentials::default()
    })
}

const COOKIE: &str = "x2go-sessions";

/// The same for all reasons, so that it does not confirm the password of an account without access.
fn refused() -> Text {
    text!(
        "User or password is wrong, or your account has no access. \
    After several failures, the right password is refused for a while, too."
    )
}

#[cfg(test)]
mod tests {
    use proto::Secret;

    use super::{new_cookie, read_cookie};

    #[test]
    fn cookie_contains_user_and_authid() {
        let authid = Secret::new("a.b-_.c".to_owned());
        let cookie = new_cookie("CORP\\ann", &authid, true);
        let (pair, attributes) = cookie.split_once("; ").unwrap();
        assert_eq!(attributes, "HttpOnly; SameSite=Lax; Secure");
        let (_, value) = pair.split_once('=').unwrap();
        let credentials = read_cookie(value).unwrap();
        assert_eq!(credentials.user, "CORP\\ann");
        assert_eq!(credentials.authid.expose(), "a.b-_.c");
        assert!(credentials.password.expose().is_empty());
        for invalid in ["", "YW5u", "YW5u.", "?.a", "_w.a"] {
            assert!(read_cookie(invalid).is_none(), "{invalid}");
        }
    }
}
