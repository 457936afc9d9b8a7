//! Login and logout of users. The cookie contains the AUTHID of the login.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use proto::logins::LoginRules;
use proto::{BrokerUser, Secret, Username, v1};
use tracing::info;

use super::state::{PageState, UserPage};
use crate::auth::{Credentials, Granted, PasswordUse, Terms};
use crate::config::AuthConfig;
use crate::frontend::browser::{check_password, cookie_value, login_settings};
use crate::frontend::https::ClientAddress;
use crate::live_config::Settings;
use crate::net::connection_limits::ConnectionPermit;

/// A user who has logged in.
pub(super) struct User {
    /// The account on the X2Go servers.
    pub(super) account: Username,
    /// Proves the login to agents; none if the authservice did not issue one.
    pub(super) proof: Option<v1::LoginProof>,
}

pub(super) async fn log_in(
    State(page): PageState,
    Extension(ClientAddress(client)): Extension<ClientAddress>,
    permit: Option<Extension<ConnectionPermit>>,
    headers: HeaderMap,
    form: Bytes,
) -> Response {
    let _processing = permit.map(|Extension(permit)| permit.process());
    let refuse = || (StatusCode::FORBIDDEN, page.login_form(REFUSED)).into_response();
    let settings = Arc::clone(&page.settings.borrow());
    let Some((config, logins)) = settings_of_page(&settings) else {
        return refuse();
    };
    let granted = check_password(&page.authenticator, &config, logins, &form, client).await;
    let Ok(Granted { who, authid, .. }) = granted else {
        return refuse();
    };
    let Some(user) = who.user() else {
        return refuse();
    };
    let Some(authid) = authid else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    info!(%user, %client, "user logged in to the page of sessions");
    let cookie = new_cookie(user, &authid, is_encrypted(&headers));
    ([(header::SET_COOKIE, cookie)], Redirect::to("./")).into_response()
}

/// Uses up the AUTHID, so that a copy of the cookie is not valid either.
pub(super) async fn log_out(
    State(page): PageState,
    Extension(ClientAddress(client)): Extension<ClientAddress>,
    headers: HeaderMap,
) -> Response {
    let _logged_out = page.check_cookie(&headers, client, Terms::USUAL).await;
    let expired = format!("{COOKIE}=; Max-Age=0");
    ([(header::SET_COOKIE, expired)], Redirect::to("./")).into_response()
}

impl UserPage {
    /// Returns the user whose cookie a browser sends; None if it is missing or no longer valid.
    pub(super) async fn user(&self, headers: &HeaderMap, client: IpAddr) -> Option<User> {
        // The AUTHID stays valid: users go back, and load a page again.
        let terms = Terms {
            uses_up: false,
            may_issue: false,
            password: PasswordUse::Remembered,
        };
        self.check_cookie(headers, client, terms).await
    }

    async fn check_cookie(
        &self,
        headers: &HeaderMap,
        client: IpAddr,
        terms: Terms,
    ) -> Option<User> {
        let credentials = credentials_in(headers)?;
        let settings = Arc::clone(&self.settings.borrow());
        let (config, logins) = settings_of_page(&settings)?;
        let granted = self
            .authenticator
            .authenticate(&config, logins, &credentials, client, terms)
            .await;
        let Granted { mut who, proof, .. } = granted.ok()?;
        // The rules are applied again, as for X2Go Client: now with all names that mean this user.
        let backend = settings.backend("")?;
        let rules = self
            .directory
            .login_rules(backend, &credentials.user, "")
            .await;
        who.use_account(&rules, "").ok()?;
        let account = who.account()?;
        let spelled = self.directory.spelling_of(account).await;
        Some(User {
            account: spelled.unwrap_or_else(|| account.clone()),
            proof,
        })
    }
}

/// Returns the settings for logins at this page.
fn settings_of_page(settings: &Settings) -> Option<(AuthConfig, &LoginRules)> {
    let (mut config, logins) = login_settings(settings, "users")?;
    let authid = &mut config.authid;
    authid.timeout = authid.timeout.min(LONGEST_LOGIN);
    // Otherwise, nobody could log out.
    authid.is_static = false;
    // A preset AUTHID is the same for all users, so it must not be in a cookie.
    authid.preset = None;
    authid.preset_file = None;
    Some((config, logins))
}

/// Without a path, browsers send the cookie to this page only. With `SameSite=Lax`, other sites can link to the
/// page, but not change anything.
fn new_cookie(user: &BrokerUser, authid: &Secret, is_encrypted: bool) -> String {
    let user = URL_SAFE_NO_PAD.encode(user.as_str());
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

/// Returns whether the browser uses HTTPS. A proxy may be in between, but forms come with the address that the
/// browser sees.
fn is_encrypted(headers: &HeaderMap) -> bool {
    headers
        .get(header::ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}

const COOKIE: &str = "x2go-sessions";

const REFUSED: &str = "User or password is wrong.";

/// Enough to end a session. Others may use the same browser later.
const LONGEST_LOGIN: Duration = Duration::from_secs(30 * 60);

#[cfg(test)]
mod tests {
    use proto::{BrokerUser, Secret};

    use super::{new_cookie, read_cookie};

    #[test]
    fn cookie_contains_user_and_authid() {
        let user = BrokerUser::parse("CORP\\ann").unwrap();
        let authid = Secret::new("a.b-_.c".to_owned());
        let cookie = new_cookie(&user, &authid, true);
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
