//! The page on which users of browsers choose a session.

use axum::response::{IntoResponse as _, Response};
use broker::net::BasicLogin;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use crate::choice::expand_directories;
use crate::login::{Logins, Sent};
use crate::origin::Origin;
use crate::refusal::Refusal;

/// Answers `GET /Sessions` with the sessions of the user who has logged in: a page with a link for
/// each, or JSON for the HTML5 client.
pub(crate) async fn list_sessions(
    logins: &Logins,
    origin: &Origin,
    headers: &HeaderMap,
) -> Response {
    // Otherwise, the browser would ask for a password and send it in clear text.
    if !origin.is_encrypted {
        return refuse(&Refusal::Unencrypted);
    }
    if origin.is_surplus {
        return refuse(&Refusal::TooMany);
    }
    let Some(login) = BasicLogin::read(headers) else {
        return refuse(&Refusal::Password);
    };
    let sent = Sent::Password(login.password);
    let found = match logins.sessions_of(&login.name, &sent, origin.address).await {
        Ok(found) => found,
        Err(refusal) => return refuse(&refusal),
    };
    let sessions = expand_directories(found.sessions).await;
    let names: Vec<String> = sessions.iter().map(ToString::to_string).collect();
    let wants_page = headers
        .get(header::ACCEPT)
        .is_some_and(|accept| accept.as_bytes().starts_with(b"text/html"));
    let (content_type, body) = if wants_page {
        ("text/html; charset=UTF-8", page(&names))
    } else {
        ("application/json", to_json(&names, &login.name))
    };
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, "default-src 'none'"),
    ];
    (headers, body).into_response()
}

fn refuse(refusal: &Refusal) -> Response {
    let status = match refusal {
        Refusal::Password | Refusal::Script => StatusCode::UNAUTHORIZED,
        Refusal::TooSoon(_) => StatusCode::TOO_MANY_REQUESTS,
        Refusal::Unencrypted | Refusal::Network => StatusCode::FORBIDDEN,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut response = (status, format!("{refusal}\n")).into_response();
    if status == StatusCode::UNAUTHORIZED {
        let basic = HeaderValue::from_static(r#"Basic realm="xpra", charset="UTF-8""#);
        let headers = response.headers_mut();
        headers.insert(header::WWW_AUTHENTICATE, basic);
    }
    response
}

/// Returns the page with a link for each session. The link opens the HTML5 client, whose parameter
/// `path` is the path of its WebSocket.
fn page(names: &[String]) -> String {
    let mut page = String::from(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<meta charset=\"UTF-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n\
         <meta name=\"color-scheme\" content=\"light dark\">\n\
         <title>xpra sessions</title>\n<h1>Your sessions</h1>\n",
    );
    if names.is_empty() {
        page += "<p>You have no session. Start one on a server, with xpra start.</p>\n";
    }
    for name in names {
        let display = utf8_percent_encode(name, NON_ALPHANUMERIC);
        let address = format!("/?display={display}");
        let path = utf8_percent_encode(&address, NON_ALPHANUMERIC);
        let text = name.replace('&', "&amp;").replace('<', "&lt;");
        page += &format!("<p><a href=\"/index.html?path={path}\">{text}</a></p>\n");
    }
    page
}

/// Returns the sessions in the format of xpra 6.
fn to_json(names: &[String], user: &str) -> String {
    let sessions = names.iter().map(|name| {
        let session = json!({"state": "LIVE", "username": user, "session-name": name});
        (name.clone(), session)
    });
    serde_json::Value::Object(sessions.collect()).to_string()
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::{Origin, page};

    #[test]
    fn link_of_the_page_names_the_session() {
        let page = page(&["s1:50".to_owned(), "/run/<x>&".to_owned()]);
        assert!(page.contains(">s1:50</a>") && page.contains(">/run/&lt;x>&amp;</a>"));
        // The HTML5 client decodes its parameter `path`, and appends it to the host.
        let (_, link) = page.split_once("?path=").unwrap();
        let (path, _) = link.split_once('"').unwrap();
        let path = percent_encoding::percent_decode_str(path)
            .decode_utf8()
            .unwrap();
        let origin = Origin {
            address: std::net::IpAddr::from([127, 0, 0, 1]).into(),
            is_encrypted: true,
            is_surplus: false,
            login: None,
            display: None,
        };
        let origin = origin.with_request(&HeaderMap::new(), &path.parse().unwrap());
        assert_eq!(origin.display.as_deref(), Some("s1:50"));
        assert!(origin.login.is_none() && origin.address.known().is_some());
        let via = HeaderMap::from_iter([(http::header::VIA, "1.1 proxy".parse().unwrap())]);
        let behind = origin.with_request(&via, &path.parse().unwrap());
        assert_eq!(behind.address.known(), None);
    }
}
