//! Protection against other web sites, as recommended by the OWASP cheat sheets.

use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use proto::text;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::language::Language;

/// Refuses changes that other sites request, limits the size and time of a request, and forbids browsers to
/// run scripts of other sites, to show the page in a frame, and to store it.
pub(in crate::web) async fn protect(request: Request, next: Next) -> Response {
    let language: Language = request.extensions().get().cloned().unwrap_or_default();
    // Any site can make a browser open a WebSocket, and then use it.
    let is_safe =
        request.method().is_safe() && !request.headers().contains_key(header::SEC_WEBSOCKET_KEY);
    if !is_safe && !is_own(request.headers()) {
        let text = text!("This request comes from another web site.");
        return (StatusCode::FORBIDDEN, language.render(&text)).into_response();
    }
    let mut answer = answer_in_time(request, next, &language)
        .await
        .unwrap_or_else(|_elapsed| {
            // After "408 Request Timeout", browsers may send the password or order again.
            let text = text!("The broker did not finish this in time.");
            (StatusCode::SERVICE_UNAVAILABLE, language.render(&text)).into_response()
        });
    for (name, value) in HEADERS {
        let value = HeaderValue::from_static(value);
        answer.headers_mut().entry(name).or_insert(value);
    }
    answer
}

async fn answer_in_time(
    request: Request,
    next: Next,
    language: &Language,
) -> Result<Response, Elapsed> {
    let (head, body) = request.into_parts();
    let Ok(form) = timeout(FORM_TIMEOUT, to_bytes(body, MAX_FORM_BYTES)).await? else {
        let text = text!("The form is too large or incomplete.");
        return Ok((StatusCode::PAYLOAD_TOO_LARGE, language.render(&text)).into_response());
    };
    let request = Request::from_parts(head, form.into());
    timeout(ANSWER_TIMEOUT, next.run(request)).await
}

/// Returns whether a link or a redirect on another site has led to a request, unlike our own pages and bookmarks.
pub(in crate::web) fn is_from_other_site(headers: &HeaderMap) -> bool {
    headers
        .get("sec-fetch-site")
        .is_some_and(|site| site != "same-origin" && site != "none")
}

/// Returns whether this page sent a request. Old browsers send only the origin.
fn is_own(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = text("sec-fetch-site") {
        return site == "same-origin";
    }
    match text("origin").and_then(|origin| origin.split_once("://")) {
        Some((_scheme, host)) => text("host") == Some(host),
        None => false,
    }
}

/// Returns the Content Security Policy for a page that contains this script.
pub(in crate::web) fn policy_for_inline_script(script: &str) -> String {
    let digest = STANDARD.encode(runtime::sha256::<32>(script.as_bytes()));
    POLICY.replace("script-src", &format!("script-src 'sha256-{digest}'"))
}

const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self' data:; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
const HEADERS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::CACHE_CONTROL, "no-store"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // With "no-referrer", browsers would not send the origin.
    (header::REFERRER_POLICY, "same-origin"),
    (header::X_FRAME_OPTIONS, "DENY"),
];

/// A login, or an order such as a drain with its reason.
const MAX_FORM_BYTES: usize = 16 * 1024;
/// For receiving a form.
const FORM_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than a password check with the slowest second factor.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(360);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::body::Body;
    use axum::{Router, middleware};
    use futures_util::stream;
    use http::{HeaderMap, HeaderName, HeaderValue, Request};
    use tower::ServiceExt as _;

    use super::{MAX_FORM_BYTES, is_own, protect};

    #[test]
    fn only_requests_of_the_own_page_change_something() {
        let host = ("host", "broker1:7468");
        let rows: [(&[(&str, &str)], bool); 8] = [
            (&[host], false),
            (&[host, ("sec-fetch-site", "same-origin")], true),
            (&[host, ("sec-fetch-site", "same-site")], false),
            (&[host, ("sec-fetch-site", "cross-site")], false),
            (&[host, ("origin", "https://broker1:7468")], true),
            (&[host, ("origin", "https://broker1")], false),
            (&[host, ("origin", "null")], false),
            (&[("origin", "https://broker1")], false),
        ];
        for (headers, expected) in rows {
            let pairs = headers.iter().map(|(name, value)| {
                let name = HeaderName::from_static(name);
                (name, HeaderValue::from_static(value))
            });
            assert_eq!(
                is_own(&HeaderMap::from_iter(pairs)),
                expected,
                "{headers:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn second_factor_may_be_slow_but_the_form_may_not() {
        let log_in = async || tokio::time::sleep(Duration::from_secs(300)).await;
        let page = Router::new()
            .fallback(log_in)
            .layer(middleware::from_fn(protect));
        let endless = Body::from_stream(stream::pending::<Result<String, !>>());
        let large = Body::from("x".repeat(MAX_FORM_BYTES + 1));
        for (form, status, seconds) in [
            (Body::from("user=ann"), 200, 300),
            (endless, 503, 30),
            (large, 413, 0),
        ] {
            let request = Request::post("/").header("sec-fetch-site", "same-origin");
            let begun = tokio::time::Instant::now();
            let answer = page.clone().oneshot(request.body(form).unwrap()).await;
            assert_eq!(answer.unwrap().status(), status);
            assert_eq!(begun.elapsed().as_secs(), seconds);
        }
    }
}
