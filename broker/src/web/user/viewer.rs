//! The page that shows a desktop, and its files. Its script opens the socket of [`super::socket`].

use askama::Template;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use proto::screen::Clipboard;
use tower::ServiceExt as _;
use tower_http::services::ServeDir;

use super::offers::{Offers, name_of};
use super::state::PageState;
use crate::frontend::form::field;
use crate::frontend::https::{ClientAddress, failure};
use crate::web::common::render;

#[derive(Debug, Template)]
#[template(path = "user_page/desktop.html")]
struct DesktopPage<'a> {
    name: &'a str,
    /// The layout of the profile; empty if it has none.
    keyboard: &'a str,
    clipboard: Clipboard,
}

pub(super) async fn page(
    State(page): PageState,
    Extension(ClientAddress(client)): Extension<ClientAddress>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let to_list = || Redirect::to("./").into_response();
    // The page takes over a running session at once, so a link on another site must not open it.
    let site = headers.get("sec-fetch-site");
    if site.is_some_and(|site| site != "same-origin" && site != "none") {
        return to_list();
    }
    let Some(user) = page.user(&headers, client).await else {
        return page.login_form("", "", &uri);
    };
    let settings = page.gate.settings();
    let view = page.feed.view();
    let id = field(uri.query().unwrap_or_default().as_bytes(), "profile");
    let profile = Offers::new(&settings, &view, &user).profile(&id);
    let Some((profile, options)) = profile.and_then(|it| Some((it, it.browser.as_ref()?))) else {
        let list = page.list(&user, "You may not open this desktop in a browser.");
        return (StatusCode::NOT_FOUND, list).into_response();
    };
    render(&DesktopPage {
        name: name_of(profile),
        keyboard: options.keyboard.as_ref().map_or("", |it| it.as_str()),
        clipboard: options.clipboard,
    })
}

/// Serves the script that loads the modules.
pub(super) async fn loader() -> Response {
    script(include_str!("../../../static/desktop.js"))
}

pub(super) async fn module(Path(file): Path<String>) -> Response {
    macro_rules! find {
        ($($name:literal),*) => {
            match file.strip_suffix(".js") {
                $(Some($name) => script(include_str!(concat!("../../../static/desktop/", $name, ".js"))),)*
                _ => failure(StatusCode::NOT_FOUND).into_response(),
            }
        };
    }
    find!(
        "clipboard",
        "connection",
        "files",
        "frames",
        "jobs",
        "keyboard",
        "main",
        "page",
        "picture",
        "pipeline",
        "progress",
        "quality",
        "saving",
        "selection",
        "sound",
        "toolbar",
        "transfers",
        "typing",
        "wording"
    )
}

fn script(text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, "text/javascript")], text).into_response()
}

/// Serves the modules of the distribution's noVNC, but not its own pages.
pub(super) async fn novnc(State(page): PageState, mut request: Request) -> Response {
    let path = request.uri().path().trim_start_matches("/sessions/novnc");
    let is_module =
        (path.starts_with("/core/") || path.starts_with("/vendor/")) && path.ends_with(".js");
    let folder = page.gate.settings().frontends.novnc.clone();
    let (Some(folder), Ok(uri)) = (folder.filter(|_| is_module), path.parse()) else {
        return failure(StatusCode::NOT_FOUND).into_response();
    };
    *request.uri_mut() = uri;
    let Ok(mut response) = ServeDir::new(folder).oneshot(request).await;
    let keep_but_ask = HeaderValue::from_static("no-cache");
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, keep_but_ask);
    response.map(Body::new)
}
