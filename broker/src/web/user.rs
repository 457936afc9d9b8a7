//! The page where users see their own sessions on all servers, and suspend or end them. It also shows their
//! notices, lets them replace an expired password, and opens their desktops in the browser.
//!
//! It is at the broker's address for clients. Any replica can answer each request: the browser keeps the AUTHID of
//! the login in a cookie, which is valid only here. An AUTHID contains the proof of the login that agents require,
//! so this page reaches only the sessions of the user.

mod card;
mod commands;
mod desktop_gate;
mod locked;
mod login;
mod logo;
mod offers;
mod own_sessions;
mod pages;
mod password;
mod provider_login;
mod scripts;
mod sign_on;
mod socket;
mod state;
mod viewer;
mod visitor;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::{get, post, put};
use axum::{Extension, Router, middleware};
use http::{HeaderMap, StatusCode, Uri, header};
use tower_http::compression::CompressionLayer;

use crate::config::FrontendConfig;
use crate::frontend::https::failure;
use crate::net::ClientAddress;
use crate::web::common::{Language, STYLE, is_from_other_site, login_scripts, protect};
pub use login::credentials_in;
use state::PageState;
pub use state::UserPage;
use visitor::Visitor;

/// Returns the routes of the page. All links are relative, since the broker can have a base path.
pub fn router(page: UserPage) -> Router {
    let page = Arc::new(page);
    let only_if = |is_enabled: fn(&FrontendConfig) -> bool| {
        middleware::from_fn_with_state(
            Arc::clone(&page),
            move |page: PageState, request: Request, next: Next| {
                answer_if(is_enabled(&page.gate.settings().frontends), request, next)
            },
        )
    };
    let with_password = Router::new()
        .route("/sessions/login", post(login::log_in))
        .route("/sessions/login-socket", get(login::socket))
        .route("/sessions/password", post(password::change))
        .route_layer(only_if(|config| config.login_methods.has_password()));
    let with_provider = Router::new()
        .route("/sessions/sign-on", get(sign_on::to_public_address))
        .route("/sessions/authorize", get(sign_on::to_provider))
        .route("/sessions/callback", get(sign_on::callback))
        .route(
            "/sessions/provider-login",
            put(provider_login::change).delete(provider_login::change),
        )
        .route_layer(only_if(|config| config.login_methods.has_sign_on()));
    // The size of a compressed page can betray a secret in it. These have none.
    let large = Router::new()
        .route("/sessions/desktop", get(viewer::page))
        .route("/sessions/desktop.js", get(scripts::whole_script))
        .route("/sessions/scripts/{*file}", get(scripts::module))
        .route("/sessions/desktop/{file}", get(scripts::module))
        .route("/sessions/novnc/{*file}", get(scripts::module))
        .route("/sessions/style.css", get(style))
        .route_layer(CompressionLayer::new());
    Router::new()
        .merge(with_password)
        .merge(with_provider)
        .route("/sessions", get(|| async { Redirect::to("sessions/") }))
        .route("/sessions/", get(sessions))
        .route("/sessions/login", get(back))
        .merge(login_scripts("/sessions"))
        .route("/sessions/logout", get(back).post(login::log_out))
        .route("/sessions/password", get(back))
        .route("/sessions/language", get(choose_language))
        .route("/sessions/logo", get(logo::image))
        .route("/sessions/order", get(back).post(commands::command))
        .merge(large)
        .route("/sessions/cards.js", get(scripts::cards))
        .route("/sessions/socket", get(socket::upgrade))
        .route_layer(middleware::from_fn(protect))
        .route_layer(middleware::from_fn_with_state(
            Arc::clone(&page),
            add_language,
        ))
        .route_layer(only_if(|config| config.user_page))
        .with_state(page)
}

/// Answers as if there was no such route, unless the settings enable it.
async fn answer_if(is_enabled: bool, request: Request, next: Next) -> Response {
    if !is_enabled {
        return failure(StatusCode::NOT_FOUND).into_response();
    }
    next.run(request).await
}

async fn add_language(State(page): PageState, mut request: Request, next: Next) -> Response {
    let all = page.languages.current().await;
    let settings = page.gate.settings();
    let language = Language::of_request(all, &settings.frontends.branding, request.headers());
    drop(settings);
    request.extensions_mut().insert(language);
    next.run(request).await
}

/// The query is `TAG`, or `TAG&QUERY` with the query of a desktop.
async fn choose_language(
    Extension(language): Extension<Language>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let query = uri.query().unwrap_or_default();
    let (tag, next) = match query.split_once('&') {
        Some((tag, desktop)) => (tag, format!("desktop?{desktop}")),
        None => (query, "./".to_owned()),
    };
    let cookie = language
        .cookie_for(tag)
        .filter(|_| !is_from_other_site(&headers))
        .map(|it| [(header::SET_COOKIE, it)]);
    (cookie, Redirect::to(&next)).into_response()
}

async fn sessions(
    State(page): PageState,
    visitor: Visitor,
    Extension(client): Extension<ClientAddress>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    match page.user(&headers, client).await {
        Ok(user) if user.restricted.is_some() => page.locked_form(&visitor, &user, &Uri::default()),
        Ok(user) => {
            let problem = page.unconfirmed_order(&user, &uri).unwrap_or_default();
            page.list(&visitor.language, &user, problem)
        }
        Err(why) => page.without_login(&visitor, why, &Uri::default()),
    }
}

async fn style(State(page): PageState) -> Response {
    let of_site = page.gate.settings().frontends.branding.color.map(|color| {
        format!(
            ":root {{ --accent: #{}; }}\n@media (prefers-color-scheme: dark) {{ :root {{ --accent: #{}; }} }}\n",
            color.on_light(),
            color.on_dark()
        )
    });
    let style = format!("{STYLE}{}", of_site.unwrap_or_default());
    ([(header::CONTENT_TYPE, "text/css")], style).into_response()
}

/// For browsers that load a page again after a form.
async fn back() -> Redirect {
    Redirect::to("./")
}
