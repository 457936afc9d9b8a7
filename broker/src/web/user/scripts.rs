//! The scripts of the desktop page: our modules, and noVNC.
//!
//! The page contains our modules. It loads noVNC from a folder whose name changes with it, so that browsers can cache it.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::LazyLock;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, StatusCode, header};
use tower::ServiceExt as _;
use tower_http::services::ServeDir;

use super::state::{PageState, UserPage};
use crate::frontend::https::failure;
use crate::web::common::{join_modules, policy_for_inline_script};

pub(super) static SCRIPT: LazyLock<String> = LazyLock::new(|| join_modules(MAIN));
pub(super) static POLICY: LazyLock<String> = LazyLock::new(|| policy_for_inline_script(&SCRIPT));

pub(super) async fn whole_script() -> Response {
    script(&SCRIPT)
}

pub(super) async fn cards() -> Response {
    script(include_str!("../../../static/cards.js"))
}

pub(super) async fn module(State(page): PageState, request: Request) -> Response {
    let uri = request.uri().clone();
    let path = uri.path().strip_prefix("/sessions/").unwrap_or_default();
    let versioned = path
        .strip_prefix("scripts/")
        .and_then(|rest| rest.split_once('/'));
    let (wanted, path) = versioned.unwrap_or(("", path));
    let mut response = novnc(&page, path, request).await;
    let is_found = [StatusCode::OK, StatusCode::NOT_MODIFIED].contains(&response.status());
    // The page may come from a broker with another noVNC.
    let is_lasting = is_found && wanted == version(&page).await;
    let policy = HeaderValue::from_static(if is_lasting {
        CACHE_FOR_A_WEEK
    } else {
        "no-cache"
    });
    response.headers_mut().insert(header::CACHE_CONTROL, policy);
    response
}

/// Returns the name of noVNC's folder. A distribution can update noVNC while the broker runs.
pub(super) async fn version(page: &UserPage) -> String {
    let folder = page.gate.settings().frontends.novnc.clone();
    let novnc = tokio::fs::metadata(folder.unwrap_or_default().join("core/rfb.js")).await;
    let novnc = novnc.ok().map(|file| (file.len(), file.modified().ok()));
    format!("{:016x}", hash(novnc))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn script(text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, "text/javascript")], text).into_response()
}

/// Serves the modules of the distribution's noVNC, but not its own pages.
async fn novnc(page: &UserPage, path: &str, mut request: Request) -> Response {
    let path = path.strip_prefix("novnc").unwrap_or_default();
    let is_module =
        (path.starts_with("/core/") || path.starts_with("/vendor/")) && path.ends_with(".js");
    let folder = page.gate.settings().frontends.novnc.clone();
    let (Some(folder), Ok(uri)) = (folder.filter(|_| is_module), path.parse()) else {
        return failure(StatusCode::NOT_FOUND).into_response();
    };
    *request.uri_mut() = uri;
    let Ok(response) = ServeDir::new(folder).oneshot(request).await;
    response.map(Body::new)
}

const MAIN: &str = "desktop/main.js";
const CACHE_FOR_A_WEEK: &str = "max-age=604800, immutable";
