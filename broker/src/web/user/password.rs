//! The form that replaces an expired password.

use askama::Template;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::{StatusCode, Uri};
use proto::{Secret, Text, text};

use super::state::{PageState, UserPage};
use super::visitor::Visitor;
use crate::auth::{WhyDenied, WhyKept};
use crate::config::Branding;
use crate::frontend::form::field;
use crate::net::ClientAddress;
use crate::net::connection_limits::ConnectionPermit;
use crate::web::common::{Language, credentials_of, render};

#[derive(Debug, Template)]
#[template(path = "user_page/password.html")]
struct PasswordPage<'a> {
    site: &'a Branding,
    language: &'a Language,
    logged_in_as: Option<&'a str>,
    user: &'a str,
    /// Why the last attempt failed.
    problem: Text,
    /// Whether the form asks for the preset AUTHID.
    needs_cookie: bool,
}

impl UserPage {
    /// The form asks for the old password again, so that no page and no cookie contains it.
    pub(super) fn password_form(&self, visitor: &Visitor, user: &str, problem: Text) -> Response {
        render(&PasswordPage {
            site: &self.gate.settings().frontends.branding,
            language: &visitor.language,
            logged_in_as: visitor.logged_in_as(),
            user,
            problem,
            needs_cookie: self.gate.needs_cookie(),
        })
    }
}

pub(super) async fn change(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    permit: Option<Extension<ConnectionPermit>>,
    form: Bytes,
) -> Response {
    let _processing = permit.map(|Extension(permit)| permit.process());
    let credentials = credentials_of(&form);
    let user = credentials.user.clone();
    let refuse = |status: StatusCode, problem| {
        (status, page.password_form(&visitor, &user, problem)).into_response()
    };
    let new = Secret::new(field(&form, "new"));
    let repeated = Secret::new(field(&form, "repeated"));
    if new.expose().is_empty() || new.expose() != repeated.expose() {
        return refuse(
            StatusCode::BAD_REQUEST,
            text!("Type the same new password twice."),
        );
    }
    let problem = match page.gate.change_password(credentials, new, client).await {
        Ok(None) => {
            return page.login_form(
                &visitor,
                text!(
                    "Your password was changed. Log in with the new one, here or in X2Go Client."
                ),
                &user,
                &Uri::default(),
            );
        }
        Ok(Some(WhyKept::Rejected)) => {
            text!(
                "The new password was not accepted. It may be too short, too simple, or one that you have used before."
            )
        }
        Ok(Some(WhyKept::Off | WhyKept::NotByPam)) => text!("Passwords can't be changed here."),
        Err(WhyDenied::Unavailable) => text!("Passwords can't be changed now. Try again later."),
        Ok(Some(WhyKept::Unproven)) | Err(_) => {
            text!(
                "The current password is wrong. After several failures, the right one is refused for a while, too."
            )
        }
    };
    refuse(StatusCode::FORBIDDEN, problem)
}
