//! The HTTP front end: maps URLs, methods and bodies to tasks, and their results to responses.

mod access;
mod body;
mod context;
mod listen;
mod public_keys;
mod respond;
pub mod sites;
mod uccs;
mod upgrade;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use http::request::Parts;
use http::{Method, StatusCode, header};
use tracing::debug;

pub use crate::net::connection_limits::ConnectionLimits;
pub use body::{BodyReader, MAX_BODY_BYTES};
pub use context::Frontend;
pub use listen::HttpServer;
pub(crate) use respond::failure;
pub use upgrade::Upgrade;

use crate::config::Refusal;
use crate::frontend::form::{self, Protocol};
use crate::frontend::{json, plain};
use crate::requests;
use crate::requests::request::Task;
use context::{client, processing};
use respond::{Answer, success};

pub fn router(frontend: Frontend) -> Router {
    Router::new()
        .fallback(answer)
        .with_state(Arc::new(frontend))
}

async fn answer(State(frontend): State<Arc<Frontend>>, request: Request) -> Answer {
    let (head, body) = request.into_parts();
    let path = head.uri.path();
    let answered = if let Some(path) = path.strip_prefix("/plain/") {
        frontend.task(Protocol::Plain, path, &head, body).await
    } else if let Some(path) = path.strip_prefix("/json/") {
        frontend.task(Protocol::Json, path, &head, body).await
    } else if let Some(path) = path.strip_prefix("/uccs/") {
        frontend.uccs(path, &head).await
    } else {
        match (path, &head.method) {
            ("/", &Method::GET) if frontend.leads_to_desktops(&head) => {
                return respond::see_other("sessions/");
            }
            // HAProxy checks servers with OPTIONS, unless its settings name another method.
            ("/", &Method::GET | &Method::HEAD | &Method::OPTIONS) => {
                Ok(respond::page(WORKS.to_owned()))
            }
            ("/pubkeys" | "/pubkeys/", &Method::GET | &Method::HEAD) => {
                Ok(frontend.public_keys().await)
            }
            ("/" | "/pubkeys" | "/pubkeys/", _) => Err(StatusCode::METHOD_NOT_ALLOWED),
            _ => Err(StatusCode::NOT_FOUND),
        }
    };
    let answer = answered.unwrap_or_else(failure);
    match head.method {
        Method::GET | Method::HEAD => respond::with_etag(answer, &head.headers),
        _ => answer,
    }
}

impl Frontend {
    /// Returns whether a browser asks for a page, and can get desktops. Health checks do not ask for HTML.
    fn leads_to_desktops(&self, head: &Parts) -> bool {
        let accept = head.headers.get(header::ACCEPT);
        accept.is_some_and(|types| types.as_bytes().starts_with(b"text/html"))
            && self.broker.settings().frontends.novnc.is_some()
    }

    /// Handles `/plain/` and `/json/`: any task, with POST, or with GET if it is enabled. `path` is
    /// the rest of the path.
    async fn task(
        &self,
        protocol: Protocol,
        path: &str,
        head: &Parts,
        body: Body,
    ) -> Result<Answer, StatusCode> {
        let settings = self.broker.settings();
        let frontends = &settings.frontends;
        match head.method {
            Method::POST => {}
            Method::GET | Method::HEAD if frontends.allow_get => {}
            _ => return Err(StatusCode::METHOD_NOT_ALLOWED),
        }
        let is_enabled = match protocol {
            Protocol::Plain => frontends.plain,
            Protocol::Json => frontends.json,
        };
        if !is_enabled {
            return Err(StatusCode::NOT_FOUND);
        }
        let backend = settings
            .backend(&backend_name(path))
            .ok_or(StatusCode::NOT_FOUND)?;
        let client = client(head)?;
        let request = self.read(protocol, head, body).await?;
        if frontends.anonymous_testcon && is_anonymous_connection_test(protocol, &request) {
            return Ok(success(plain::CONTENT_TYPE, plain::granted(None)));
        }
        let _processing = processing(head);
        let Ok(reply) = self.broker.answer(backend, &request, client).await else {
            // X2Go Client ignores an error status for an event. The form would interrupt the session.
            let shows_form = protocol == Protocol::Plain
                && backend.auth.refusal == Refusal::LoginForm
                && request.task != Task::ClientEvent;
            return if shows_form {
                Ok(success(plain::CONTENT_TYPE, plain::DENIED.to_owned()))
            } else {
                Err(StatusCode::UNAUTHORIZED)
            };
        };
        Ok(match protocol {
            Protocol::Plain => success(plain::CONTENT_TYPE, plain::answer(&reply)),
            Protocol::Json => success(json::CONTENT_TYPE, json::answer(&reply, &request)),
        })
    }

    /// Reads the body and parses the fields, with limits on size and time.
    async fn read(
        &self,
        protocol: Protocol,
        head: &Parts,
        body: Body,
    ) -> Result<requests::request::Request, StatusCode> {
        // Compressed bodies are not supported.
        if head.headers.contains_key(header::CONTENT_ENCODING) {
            return Err(StatusCode::BAD_REQUEST);
        }
        let body = tokio::time::timeout(self.request_timeout, self.bodies.read(body))
            .await
            .or(Err(StatusCode::REQUEST_TIMEOUT))??;
        let query = head.uri.query().unwrap_or_default();
        let content_type = head
            .headers
            .get(header::CONTENT_TYPE)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        form::parse(protocol, query, content_type, &body.bytes).map_err(|error| {
            debug!(error = %error, "invalid request");
            StatusCode::BAD_REQUEST
        })
    }
}

/// Returns the first segment of the path after the name of the protocol.
fn backend_name(path: &str) -> String {
    form::unescaped(path)
        .split('/')
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// Detects the connectivity test of X2Go Client. It contains no credentials and expects
/// "Access granted".
fn is_anonymous_connection_test(protocol: Protocol, request: &requests::request::Request) -> bool {
    let credentials = &request.credentials;
    let identifying = [
        credentials.user.as_str(),
        credentials.password.expose(),
        credentials.authid.expose(),
    ];
    protocol == Protocol::Plain
        && request.task == Task::TestConnection
        && identifying.iter().all(|value| value.is_empty())
}

/// The same as in x2gobroker 0.0.4.3, with its wrong order of tags.
const WORKS: &str = "<body><html><h1>X2Go Session Broker</h1><p>It works...</p></body></html>";

#[cfg(test)]
mod tests;
