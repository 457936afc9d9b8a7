//! Passes HTTP requests that are not about xpra to a web server, which then shares the port.

use std::error::Error;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use broker::config::HostAndPort;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tracing::info;

use crate::origin::Origin;

/// Returns the answer of the web server. If both sides change the protocol, for example for a WebSocket of
/// the web server, also returns the connections to the client and to the web server.
pub(crate) async fn ask(
    server: &HostAndPort,
    request: Request<Incoming>,
    origin: &Origin,
    connections: &TaskTracker,
) -> (Response, Option<(OnUpgrade, OnUpgrade)>) {
    pass_on(server, request, origin, connections)
        .await
        .unwrap_or_else(|error| {
            info!(client = %origin.address, %server, %error, "the web server does not answer");
            let text = "The web server behind this gateway does not answer.\n";
            ((StatusCode::BAD_GATEWAY, text).into_response(), None)
        })
}

async fn pass_on(
    server: &HostAndPort,
    mut request: Request<Incoming>,
    origin: &Origin,
    connections: &TaskTracker,
) -> Result<(Response, Option<(OnUpgrade, OnUpgrade)>), Box<dyn Error + Send + Sync>> {
    let connected = TcpStream::connect((server.host.as_str(), server.port));
    let stream = timeout(CONNECT_TIMEOUT, connected).await??;
    // Bodies and WebSockets have no other limit.
    pki::keep_alive(&stream, ANSWER_TIMEOUT)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // It ends with the request and the body of the answer.
    connections.spawn(connection.with_upgrades());
    let protocol = if origin.is_encrypted { "https" } else { "http" };
    let client = if request.headers().contains_key(header::UPGRADE) {
        Some(hyper::upgrade::on(&mut request))
    } else {
        // It is about the connection to the client.
        request.headers_mut().remove(header::CONNECTION);
        None
    };
    let headers = request.headers_mut();
    remove_own_cookies(headers, &header::COOKIE)?;
    headers.append(FORWARDED_FOR, origin.address.to_string().parse()?);
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(protocol));
    let mut response = timeout(ANSWER_TIMEOUT, sender.send_request(request)).await??;
    remove_own_cookies(response.headers_mut(), &header::SET_COOKIE)?;
    let upgraded = match client {
        Some(client) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {
            Some((client, hyper::upgrade::on(&mut response)))
        }
        _ => {
            // It is about the connection to the web server.
            response.headers_mut().remove(header::CONNECTION);
            None
        }
    };
    Ok((response.map(Body::new), upgraded))
}

/// Cookies ignore the port, so the web server would get the logins at a broker with this host name, and could set others.
fn remove_own_cookies(
    headers: &mut HeaderMap,
    name: &HeaderName,
) -> Result<(), header::InvalidHeaderValue> {
    let values = Vec::from_iter(headers.get_all(name).iter().cloned());
    headers.remove(name);
    for value in values {
        let mut parts = Vec::from_iter(value.as_bytes().split(|byte| *byte == b';'));
        if name == header::COOKIE {
            parts.retain(|cookie| !is_own(cookie));
        } else if is_own(value.as_bytes()) {
            continue;
        }
        if !parts.is_empty() {
            headers.append(name, parts.join(&b';').trim_ascii().try_into()?);
        }
    }
    Ok(())
}

fn is_own(cookie: &[u8]) -> bool {
    let name = cookie.trim_ascii();
    let name = name.strip_prefix(b"__Host-").unwrap_or(name);
    name.starts_with(b"x2go-") || name.starts_with(b"operator-")
}

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The web server is usually on the same host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Until the head of the answer. Some pages compute for minutes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(600);
