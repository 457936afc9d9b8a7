//! The page where users see their own sessions on all servers, and suspend or end them. It also shows their
//! notices, lets them replace an expired password, and opens their desktops in the browser.
//!
//! It is at the broker's address for clients. Any replica can answer each request: the browser keeps the AUTHID of
//! the login in a cookie, which is valid only here. An AUTHID contains the proof of the login that agents require,
//! so this page reaches only the sessions of the user.

mod commands;
mod login;
mod offers;
mod own_sessions;
mod pages;
mod password;
mod scripts;
mod socket;
mod state;
mod viewer;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Router, middleware};
use http::{HeaderMap, StatusCode, Uri, header};

use crate::frontend::https::{ClientAddress, failure};
use crate::web::common::{STYLE, login_scripts, protect};
pub use login::credentials_in;
use state::PageState;
pub use state::UserPage;

/// Returns the routes of the page. All links are relative, since the broker can have a base path.
pub fn router(page: UserPage) -> Router {
    let page = Arc::new(page);
    Router::new()
        .route("/sessions", get(|| async { Redirect::to("sessions/") }))
        .route("/sessions/", get(sessions))
        .route("/sessions/login", get(back).post(login::log_in))
        .route("/sessions/login-socket", get(login::socket))
        .merge(login_scripts("/sessions"))
        .route("/sessions/logout", get(back).post(login::log_out))
        .route("/sessions/password", get(back).post(password::change))
        .route("/sessions/order", get(back).post(commands::command))
        .route("/sessions/desktop", get(viewer::page))
        .route("/sessions/desktop.js", get(scripts::loader))
        .route("/sessions/scripts/{*file}", get(scripts::module))
        .route("/sessions/desktop/{file}", get(scripts::module))
        .route("/sessions/novnc/{*file}", get(scripts::module))
        .route("/sessions/socket", get(socket::upgrade))
        .route(
            "/sessions/style.css",
            get(([(header::CONTENT_TYPE, "text/css")], STYLE)),
        )
        .route_layer(middleware::from_fn(protect))
        .route_layer(middleware::from_fn_with_state(
            Arc::clone(&page),
            only_if_enabled,
        ))
        .with_state(page)
}

/// Answers as if there was no page, unless the settings enable it.
async fn only_if_enabled(State(page): PageState, request: Request, next: Next) -> Response {
    let is_enabled = page.gate.settings().frontends.user_page;
    if !is_enabled {
        return failure(StatusCode::NOT_FOUND).into_response();
    }
    next.run(request).await
}

async fn sessions(
    State(page): PageState,
    Extension(ClientAddress(client)): Extension<ClientAddress>,
    headers: HeaderMap,
) -> Response {
    match page.user(&headers, client).await {
        Some(user) => page.list(&user, ""),
        None => page.login_form("", "", &Uri::default()),
    }
}

/// For browsers that load a page again after a form.
async fn back() -> Redirect {
    Redirect::to("./")
}
