//! The random path below which a browser uses the page without HTTPS.
//!
//! Cookies ignore the port, so whatever listens on the browser's 127.0.0.1, such as another tunnel or another user's
//! program, would get the login. It does not know this path, and the cookie is limited to it.

use axum::extract::Request;
use axum::{Router, middleware};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, Uri, header};

/// Returns the path for a new login, or None if there are no random numbers. It is empty with HTTPS, where other ports
/// would need our certificate, and for scripts, which don't ask for HTML and have no cookies of other sites.
pub(super) fn choose(headers: &HeaderMap, has_tls: bool) -> Option<String> {
    let is_browser = headers
        .get(header::ACCEPT)
        .is_some_and(|types| types.as_bytes().starts_with(b"text/html"));
    if has_tls || !is_browser {
        return Some(String::new());
    }
    let random = URL_SAFE_NO_PAD.encode(runtime::random_bytes::<15>().ok()?);
    Some(format!("{PREFIX}{random}"))
}

/// Serves the page below any such path, too. Only the cookie is checked.
pub(super) fn serve_below(page: Router) -> Router {
    let strip = async |mut request: Request| {
        if let Some(uri) = without_prefix(request.uri()) {
            *request.uri_mut() = uri;
        }
        request
    };
    Router::new()
        .fallback_service(page)
        .layer(middleware::map_request(strip))
}

fn without_prefix(uri: &Uri) -> Option<Uri> {
    let rest = uri.path_and_query()?.as_str().strip_prefix(PREFIX)?;
    let (_random, path) = rest.split_once('/')?;
    format!("/{path}").parse().ok()
}

const PREFIX: &str = "/~";
