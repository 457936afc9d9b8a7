//! Logins in a browser: the form, and the WebSocket over which its script carries the prompts of PAM.
//!
//! A conversation with PAM is a process on this host, so it lasts for one connection. Its result is valid at any broker.

use std::sync::LazyLock;
use std::time::Duration;

use askama::Template;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use http::{HeaderMap, StatusCode, header};
use hyper_util::rt::TokioIo;
use proto::{Secret, Text, text};
use tokio::time::timeout;

use super::language::Language;
use super::modules::join_modules;
use super::socket::{BrowserSocket, OtherSession, ServerMessage, Topic};
use crate::auth::{Credentials, Person, WhyDenied};
use crate::config::{Branding, LoginMethods};
use crate::frontend::form::field;
use crate::frontend::https::Upgrade;
use crate::net::connection_limits::ConnectionPermit;
use crate::net::websocket;
use crate::requests::PageGate;

#[derive(Debug, Template)]
#[template(path = "login.html")]
pub(in crate::web) struct LoginPage<'a> {
    pub(in crate::web) site: &'a Branding,
    pub(in crate::web) language: &'a Language,
    pub(in crate::web) methods: LoginMethods,
    /// The user whose login in this browser is still valid.
    pub(in crate::web) logged_in_as: Option<&'a str>,
    /// What that login can still open.
    pub(in crate::web) sessions: Vec<OtherSession>,
    /// What the page is for.
    pub(in crate::web) purpose: Text,
    /// Why a login failed.
    pub(in crate::web) problem: Text,
    /// The name that was typed before.
    pub(in crate::web) user: String,
    /// Follows the path to which the form is posted.
    pub(in crate::web) query: String,
    /// Whether the form asks for the preset AUTHID.
    pub(in crate::web) needs_cookie: bool,
}

impl LoginPage<'_> {
    fn texts_of_script(&self) -> String {
        static SCRIPT: LazyLock<String> = LazyLock::new(|| join_modules("login.js"));
        self.language
            .to_json(|id| SCRIPT.contains(&format!("tr(\"{id}\"")))
    }
}

/// Returns the credentials in the form.
pub(in crate::web) fn credentials_of(form: &[u8]) -> Credentials {
    Credentials {
        user: field(form, "user").trim().to_owned(),
        password: Secret::new(field(form, "password")),
        authid: Secret::new(field(form, "authid").trim().to_owned()),
        ..Credentials::default()
    }
}

/// Returns the routes of the scripts, below `folder`.
pub(in crate::web) fn login_scripts<S: Clone + Send + Sync + 'static>(folder: &str) -> Router<S> {
    let script = |text| get(([(header::CONTENT_TYPE, "text/javascript")], text));
    Router::new().route(
        &format!("{folder}/login.js"),
        script(join_modules("login.js")),
    )
}

/// Opens the WebSocket of a login. `log_in` returns its first AUTHID. `refused` is the text for a wrong password.
pub(in crate::web) fn login_socket<F>(
    mut request: Request,
    refused: Text,
    log_in: impl FnOnce(Credentials) -> F + Send + 'static,
) -> Response
where
    F: Future<Output = Result<Secret, WhyDenied>> + Send,
{
    let response = websocket::handshake(request.headers());
    let stream = hyper::upgrade::on(&mut request);
    let connection = request.extensions_mut().remove::<ConnectionPermit>();
    let language: Language = request.extensions_mut().remove().unwrap_or_default();
    let work = async move {
        let mut browser = BrowserSocket::new(TokioIo::new(stream.await.ok()?), language.clone());
        let form = timeout(FORM_TIMEOUT, browser.read_form())
            .await
            .ok()?
            .ok()?;
        let _processing = connection.as_ref().map(ConnectionPermit::process);
        let (person, prompts) = Person::new();
        let login = log_in(Credentials {
            person: Some(person),
            ..credentials_of(&form)
        });
        drop(form);
        let login = browser
            .relay_prompts(None, prompts, Box::pin(login))
            .await
            .ok()?;
        let topic = browser.last_answer();
        match login {
            Ok(authid) => {
                let changed = (topic == Some(Topic::NewPassword))
                    .then(|| language.render(&text!("Your password was changed.")));
                let ticket = ServerMessage::Ticket {
                    authid: authid.expose(),
                    text: changed.as_deref(),
                };
                browser.close(ticket).await;
            }
            Err(why) => {
                let text = &language.render(&after_prompts(why, topic).unwrap_or(refused));
                browser.close(ServerMessage::Refused { text }).await;
            }
        }
        Some(())
    };
    if response.status() == StatusCode::SWITCHING_PROTOCOLS
        && let Some(upgrade) = request.extensions().get::<Upgrade>()
    {
        upgrade.continue_with(async move {
            let _or_gone = work.await;
        });
    }
    response
}

/// Returns None if only the password can have been wrong.
fn after_prompts(why: WhyDenied, last_answer: Option<Topic>) -> Option<Text> {
    Some(match (why, last_answer) {
        (WhyDenied::Unanswered, _) => text!("The login was not completed. Try again."),
        (WhyDenied::Unavailable, _) => unchecked(),
        (WhyDenied::Expired, Some(_)) => {
            text!("Your password has expired, and no new one was accepted. Try again.")
        }
        (WhyDenied::Expired, None) => expired(),
        (_, Some(Topic::Code)) => text!(
            "Your password or your code is wrong, or your account has no access. A code works only once, so wait for the next one."
        ),
        (_, Some(_)) => {
            text!("Your password or one of your answers is wrong, or your account has no access.")
        }
        (_, None) => return None,
    })
}

/// Returns the text for a refused form that was posted without the WebSocket, unless no question can have been missed. It is
/// the same whether or not the password was right.
pub(in crate::web) fn without_socket(gate: &PageGate, why: WhyDenied) -> Option<Text> {
    (why.is_of_password() && gate.has_second_factor()).then(|| {
        text!(
            "This login may need a code, but the connection that asks for it could not be opened. Check your password, and try \
             again. If that does not help, tell your administrator that WebSockets do not work."
        )
    })
}

/// Returns whether the browser uses HTTPS. A proxy may be in between, but forms come with the address that the
/// browser sees.
pub(in crate::web) fn is_encrypted(headers: &HeaderMap) -> bool {
    headers
        .get(header::ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}

pub(in crate::web) fn expired() -> Text {
    text!(
        "Your password has expired, and can't be changed here. Ask your administrator how to set a new one."
    )
}

pub(in crate::web) fn unchecked() -> Text {
    text!(
        "Your login can't be checked at the moment. Close other tabs in which you are logging in, and try again in a minute."
    )
}

/// The script sends the form as soon as the socket is open.
const FORM_TIMEOUT: Duration = Duration::from_secs(10);
