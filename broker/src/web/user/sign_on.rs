//! The browser's way to the OpenID provider and back. A cookie holds all state, so each step can reach another broker.
//!
//! Only a click begins a sign-on, and each failure ends on the login page, so there can be no loop.

mod cookie;

use askama::Template;
use axum::Extension;
use axum::extract::State;
use axum::response::{AppendHeaders, IntoResponse as _, Redirect, Response};
use http::{HeaderMap, StatusCode, Uri, header};
use logins::sign_on::SignOnAttempt;
use proto::text;
use proto::v1::{SignOnAnswer, SignOnCallback, SignOnResult};
use tracing::info;

use super::login::new_cookie;
use super::provider_login::ProviderLogin;
use super::state::{PageState, UserPage, desktop_query};
use super::visitor::Visitor;
use crate::auth::WhyDenied;
use crate::config::Branding;
use crate::frontend::form::field;
use crate::net::ClientAddress;
use crate::net::connection_limits::ConnectionPermit;
use crate::web::common::{Language, is_from_other_site, render};
use cookie::PendingSignOn;

/// Leads to a desktop. A redirect would count as a link on the provider's site, which opens none.
#[derive(Debug, Template)]
#[template(path = "user_page/continue.html")]
struct ContinuePage<'a> {
    site: &'a Branding,
    language: &'a Language,
    query: &'a str,
    needs_click: bool,
}

/// The cookie must be set under the host name to which the provider sends the browser back.
pub(super) async fn to_public_address(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    uri: Uri,
) -> Response {
    let query = desktop_query(&uri).unwrap_or_default();
    match page.gate.begin_sign_on(client).await {
        Ok(provider) => {
            Redirect::to(&format!("{}authorize{query}", provider.page_url)).into_response()
        }
        Err(refusal) => page.cannot_begin(&visitor, client, &refusal, &uri),
    }
}

pub(super) async fn to_provider(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let redirect = async {
        let provider = page.gate.begin_sign_on(client).await?;
        let attempt = SignOnAttempt::begin().map_err(SignOnAnswer::unavailable)?;
        let url = format!(
            "{}&state={}&nonce={}&code_challenge={}&code_challenge_method=S256{}",
            provider.authorization_url,
            attempt.state(),
            attempt.nonce(),
            attempt.code_challenge(),
            visitor
                .provider_login(ProviderLogin::read(&headers))
                .parameter()
        );
        let pending = PendingSignOn {
            attempt,
            link: uri.clone(),
            is_from_other_site: is_from_other_site(&headers),
        };
        let cookies = pending
            .store(&headers)
            .into_iter()
            .map(|cookie| (header::SET_COOKIE, cookie));
        Ok((AppendHeaders(cookies), Redirect::to(&url)).into_response())
    };
    redirect
        .await
        .unwrap_or_else(|refusal| page.cannot_begin(&visitor, client, &refusal, &uri))
}

pub(super) async fn callback(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    permit: Option<Extension<ConnectionPermit>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let _processing = permit.map(|Extension(permit)| permit.process());
    let query = uri.query().unwrap_or_default().as_bytes();
    let Some(pending) = PendingSignOn::find(&headers, &field(query, "state")) else {
        return match page.user(&headers, client).await {
            // The user has gone back in the browser's history.
            Ok(_) => Redirect::to("./").into_response(),
            Err(_) => (
                StatusCode::BAD_REQUEST,
                page.login_form(&visitor, text!("This sign-on has expired, or was not begun in this browser. Allow cookies for this site, and try again."), "", &Uri::default()),
            )
                .into_response(),
        };
    };
    let code = field(query, "code");
    let error = field(query, "error");
    let response = if code.is_empty() || !error.is_empty() {
        // Only for the log: the page shows no text from a URL.
        let reason = format!(
            "the provider answers {error:?}: {:?}",
            field(query, "error_description")
        );
        page.gate.report_failed_sign_on(
            client,
            &SignOnAnswer::refusal(SignOnResult::Invalid, reason),
        );
        (
            StatusCode::FORBIDDEN,
            page.login_form(
                &visitor,
                text!("The sign-on was cancelled, or the sign-on service has refused it."),
                "",
                &pending.link,
            ),
        )
            .into_response()
    } else {
        let callback = SignOnCallback {
            secret: pending.attempt.0.to_vec(),
            code,
            issuer: field(query, "iss"),
        };
        let mut login = page.log_in_with(&visitor, callback, &pending, client).await;
        if let Ok(response) = &mut login
            && ProviderLogin::read(&headers) == ProviderLogin::New
        {
            ProviderLogin::Any.store(response);
        }
        login.unwrap_or_else(|refusal| page.show_refusal(&visitor, &refusal, &pending.link))
    };
    (
        AppendHeaders([(header::SET_COOKIE, pending.removal())]),
        response,
    )
        .into_response()
}

impl UserPage {
    async fn log_in_with(
        &self,
        visitor: &Visitor,
        callback: SignOnCallback,
        pending: &PendingSignOn,
        client: ClientAddress,
    ) -> Result<Response, SignOnAnswer> {
        let credentials = self.gate.finish_sign_on(callback, client).await?;
        let name = credentials.user.clone();
        let passed = self
            .gate
            .pass(credentials, client, visitor.terms_of_new_login())
            .await;
        let authid = match passed.map(|login| login.granted.authid) {
            Ok(Some(authid)) => authid,
            Ok(None) | Err(WhyDenied::Unavailable) => {
                return Err(SignOnAnswer::unavailable(WhyDenied::Unavailable));
            }
            Err(WhyDenied::AuthIdUser) => {
                let refusal = SignOnAnswer {
                    name,
                    ..SignOnAnswer::unavailable("a pre-auth script has changed the user's name")
                };
                self.gate.report_failed_sign_on(client, &refusal);
                return Err(refusal);
            }
            Err(why) => {
                return Err(SignOnAnswer {
                    name,
                    ..SignOnAnswer::refusal(SignOnResult::AccountRefused, why)
                });
            }
        };
        info!(user = %name, %client, "user logged in to the page of sessions");
        let next = match desktop_query(&pending.link) {
            Some(query) => render(&ContinuePage {
                site: &self.gate.settings().frontends.branding,
                language: &visitor.language,
                query: &query,
                // Opening a desktop takes it from its client, which no other site may cause.
                needs_click: pending.is_from_other_site,
            }),
            None => Redirect::to("./").into_response(),
        };
        // The public address always uses HTTPS.
        Ok((
            [(header::SET_COOKIE, new_cookie(&name, &authid, true))],
            next,
        )
            .into_response())
    }

    fn cannot_begin(
        &self,
        visitor: &Visitor,
        client: ClientAddress,
        refusal: &SignOnAnswer,
        link: &Uri,
    ) -> Response {
        self.gate.report_failed_sign_on(client, refusal);
        self.show_refusal(visitor, refusal, link)
    }

    fn show_refusal(&self, visitor: &Visitor, refusal: &SignOnAnswer, link: &Uri) -> Response {
        let name = refusal.name.as_str();
        let mut status = StatusCode::FORBIDDEN;
        let text = match refusal.result() {
            SignOnResult::NoAccount => text!(
                "You have signed on as “{name}”, but there is no user account with this name here.",
                name
            ),
            SignOnResult::AccountRefused => {
                text!(
                    "You have signed on as “{name}”, but this account has no access here.",
                    name
                )
            }
            SignOnResult::PasswordExpired => text!(
                "The password of the account “{name}” has expired. Change it first, or ask your administrator.",
                name
            ),
            SignOnResult::TooWeak => {
                text!(
                    "This site needs a stronger sign-on, such as one with a second factor. Try again."
                )
            }
            SignOnResult::TooOld => text!(
                "Your screen was locked, so you have to log in at the sign-on service again. Try again. If it does not ask you, log out there first."
            ),
            SignOnResult::NoName => {
                text!(
                    "The sign-on service has sent no user name, or has not verified your mail address."
                )
            }
            SignOnResult::Invalid => text!("Your sign-on could not be confirmed. Try again."),
            SignOnResult::Unavailable | SignOnResult::ClientRefused | SignOnResult::Accepted => {
                status = StatusCode::SERVICE_UNAVAILABLE;
                text!("Single sign-on does not work at the moment. Try again later.")
            }
        };
        let mut response = (status, self.login_form(visitor, text, "", link)).into_response();
        if status == StatusCode::FORBIDDEN && refusal.result() != SignOnResult::Invalid {
            ProviderLogin::New.store(&mut response);
        }
        response
    }
}
