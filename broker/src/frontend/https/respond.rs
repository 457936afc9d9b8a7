//! HTTP responses with the same statuses and headers as in x2gobroker 0.0.4.3.

use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

pub(super) type Answer = Response<String>;

/// Creates a successful response. The value of `Expires` is the same as in x2gobroker 0.0.4.3.
pub(super) fn success(content_type: &'static str, body: String) -> Answer {
    let mut answer = answer(StatusCode::OK, content_type, body);
    let expires = HeaderValue::from_static("+1h");
    answer.headers_mut().insert(header::EXPIRES, expires);
    answer
}

pub(super) fn page(body: String) -> Answer {
    answer(StatusCode::OK, HTML, body)
}

pub(super) fn see_other(location: &'static str) -> Answer {
    let mut answer = answer(StatusCode::SEE_OTHER, HTML, String::new());
    let location = HeaderValue::from_static(location);
    answer.headers_mut().insert(header::LOCATION, location);
    answer
}

/// Creates an error response that contains only the status text.
pub(crate) fn failure(status: StatusCode) -> Answer {
    let text = status.to_string().replacen(' ', ": ", 1);
    let body = format!("<html><title>{text}</title><body>{text}</body></html>");
    let mut answer = answer(status, HTML, body);
    // Close the connection: the unread rest of the body would be parsed as the next request.
    if status == StatusCode::PAYLOAD_TOO_LARGE || status == StatusCode::REQUEST_TIMEOUT {
        let close = HeaderValue::from_static("close");
        answer.headers_mut().insert(header::CONNECTION, close);
    }
    answer
}

/// Creates a response that requests basic authentication.
pub(super) fn challenge() -> Answer {
    let mut answer = answer(StatusCode::UNAUTHORIZED, HTML, String::new());
    let basic = HeaderValue::from_static("Basic realm=\"Authentication required\"");
    answer.headers_mut().insert(header::WWW_AUTHENTICATE, basic);
    answer
}

fn answer(status: StatusCode, content_type: &'static str, body: String) -> Answer {
    let mut answer = Answer::new(body);
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(header::SERVER, HeaderValue::from_static("x2gobroker"));
    let content_type = HeaderValue::from_static(content_type);
    headers.insert(header::CONTENT_TYPE, content_type);
    answer
}

/// Adds an ETag to a successful response to GET. Returns 304 if the client has it cached.
pub(super) fn with_etag(mut answer: Answer, request: &HeaderMap) -> Answer {
    if answer.status() != StatusCode::OK {
        return answer;
    }
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, answer.body().as_bytes());
    let etag = format!("\"{}\"", runtime::hex(hash.as_ref()));
    let is_cached = request
        .get(header::IF_NONE_MATCH)
        .is_some_and(|list| list.to_str().is_ok_and(|list| list.contains(&etag)));
    if is_cached {
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
        answer.headers_mut().remove(header::CONTENT_TYPE);
        answer.body_mut().clear();
    }
    if let Ok(etag) = HeaderValue::try_from(etag) {
        answer.headers_mut().insert(header::ETAG, etag);
    }
    answer
}

const HTML: &str = "text/html; charset=UTF-8";
