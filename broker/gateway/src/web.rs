//! The HTTP side of the gateway: files of the HTML5 client, its WebSocket, and a web server behind it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use broker::config::{GatewayLogin, HostAndPort};
use broker::net::connection_limits::ConnectionPermit;
use broker::net::websocket::{self, Masks, WebSocket};
use broker::net::{BasicLogin, without_port};
use http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;
use tower::ServiceExt as _;
use tower_http::services::ServeDir;
use tracing::debug;

use crate::browser::list_sessions;
use crate::client::Clients;
use crate::origin::Origin;
use crate::stream::BoxedStream;
use crate::web_server;

/// Answers the requests of one connection.
struct Site {
    /// The files of the HTML5 client; None if there are none.
    files: Option<ServeDir>,
    clients: Arc<Clients>,
    origin: Origin,
    permit: ConnectionPermit,
    /// Gets the connection if it no longer speaks HTTP.
    upgraded: mpsc::Sender<Upgraded>,
    /// Connections to the web server. Each ends with its request, so nobody waits for them.
    forwarded: TaskTracker,
}

/// A connection that no longer speaks HTTP.
enum Upgraded {
    /// It has an xpra client at the other end of a WebSocket.
    Xpra(OnUpgrade, Origin),
    /// A client, and the web server.
    WebServer(OnUpgrade, OnUpgrade),
}

/// Answers HTTP requests until the connection ends or becomes a WebSocket of an xpra client, which is
/// returned.
pub(crate) async fn serve(
    stream: BoxedStream,
    clients: &Arc<Clients>,
    origin: Origin,
    permit: &ConnectionPermit,
) -> Option<(BoxedStream, Origin)> {
    let (upgraded, mut upgrades) = mpsc::channel(1);
    let site = Arc::new(Site {
        files: clients.web_directory.as_ref().map(ServeDir::new),
        clients: Arc::clone(clients),
        origin,
        permit: permit.clone(),
        upgraded,
        forwarded: TaskTracker::new(),
    });
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        let site = Arc::clone(&site);
        async move { Ok::<_, !>(site.answer(request).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    if let Err(error) = connection.await {
        debug!(error = runtime::chain_text(&error), "HTTP connection ended");
    }
    // Without an upgrade, the last sender is dropped here, and the receiver returns at once.
    drop(site);
    match upgrades.recv().await? {
        Upgraded::Xpra(client, origin) => {
            let socket = WebSocket::new(TokioIo::new(client.await.ok()?), Masks::Optional);
            Some((Box::new(socket), origin))
        }
        Upgraded::WebServer(client, server) => {
            let (client, server) = tokio::try_join!(client, server).ok()?;
            let (mut client, mut server) = (TokioIo::new(client), TokioIo::new(server));
            let _ended = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            None
        }
    }
}

impl Site {
    async fn answer(&self, mut request: Request<Incoming>) -> Response {
        let web_server = self.clients.logins.config.gateway.web_server.as_ref();
        if let Some(mut response) = self.own_answer(&mut request, web_server).await {
            // A page of another site could show a session in a frame, and misuse the user's clicks.
            let own_pages = HeaderValue::from_static("SAMEORIGIN");
            let headers = response.headers_mut();
            headers.insert(header::X_FRAME_OPTIONS, own_pages);
            return response;
        }
        let Some(web_server) = web_server else {
            let text = "This is an xpra gateway without web pages. Connect with xpra attach.\n";
            return (StatusCode::NOT_FOUND, text).into_response();
        };
        // Browsers repeat the password for the gateway's own pages in each request to this host.
        if self.files.is_some() && BasicLogin::read(request.headers()).is_some() {
            request.headers_mut().remove(header::AUTHORIZATION);
        }
        // At the limit of connections, a new one replaces one that waits. This one does not wait.
        let protected = self.clients.forwarding.try_acquire();
        let _processing = protected.map(|permit| (permit, self.permit.process()));
        let (response, upgraded) =
            web_server::ask(web_server, request, &self.origin, &self.forwarded).await;
        if let Some((client, server)) = upgraded {
            let _closed = self.upgraded.try_send(Upgraded::WebServer(client, server));
        }
        response
    }

    /// Answers requests about xpra. Returns None for those that the web server must answer.
    async fn own_answer(
        &self,
        request: &mut Request<Incoming>,
        web_server: Option<&HostAndPort>,
    ) -> Option<Response> {
        let headers = request.headers();
        if headers.contains_key(header::UPGRADE) {
            // The web server may have WebSockets, too.
            if web_server.is_some() && !is_for_xpra(headers) {
                return None;
            }
            return Some(self.upgrade(request));
        }
        let files = self.files.clone()?;
        if request.uri().path() == "/Sessions" {
            let _processing = self.permit.process();
            return Some(list_sessions(&self.clients.logins, &self.origin, headers).await);
        }
        let mut head = Request::new(Body::empty());
        head.method_mut().clone_from(request.method());
        head.uri_mut().clone_from(request.uri());
        head.headers_mut().clone_from(headers);
        let Ok(response) = files.oneshot(head).await;
        let is_missing =
            [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED].contains(&response.status());
        if is_missing && web_server.is_some() {
            return None;
        }
        Some(response.map(Body::new))
    }

    /// Answers a request for the WebSocket of an xpra client, and passes the connection on.
    fn upgrade(&self, request: &mut Request<Incoming>) -> Response {
        let headers = request.headers();
        let needs_no_password = matches!(self.clients.logins.method, GatewayLogin::Allow(_));
        // If neither a password nor TLS protects the sessions, the page must also have been loaded with a
        // name of this host.
        let own_name = if needs_no_password && !self.origin.is_encrypted {
            Some(self.clients.connector.host_name.as_str())
        } else {
            None
        };
        if !is_own_page(headers, own_name) {
            let text = "Load the page of this client from the gateway itself: through https, or with \
                        its host name or address.\n";
            return (StatusCode::FORBIDDEN, text).into_response();
        }
        let response = websocket::handshake(headers);
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return response;
        }
        let protocol = is_for_xpra(headers).then_some([(header::SEC_WEBSOCKET_PROTOCOL, "binary")]);
        let response = (protocol, response).into_response();
        let origin = self.origin.with_request(headers, request.uri());
        let client = hyper::upgrade::on(request);
        // Fails only if the connection was closed meanwhile.
        let _closed = self.upgraded.try_send(Upgraded::Xpra(client, origin));
        response
    }
}

/// Returns whether a request for a WebSocket names the protocol of xpra clients.
fn is_for_xpra(headers: &HeaderMap) -> bool {
    headers
        .get_all(header::SEC_WEBSOCKET_PROTOCOL)
        .iter()
        .filter_map(|names| names.to_str().ok())
        .flat_map(|names| names.split(','))
        .any(|name| name.trim() == "binary")
}

/// Returns false if a browser sent this request for a page of another site. Without this check, any page on the
/// web could use the sessions that need no password. Clients other than browsers send no `Origin`.
///
/// The owner of a page can also point its host name at this gateway (DNS rebinding). So if neither a
/// password nor a certificate protects the sessions, `own_name` is the name of this host, and the page
/// must have been loaded with it, with `localhost` or with an address.
fn is_own_page(headers: &HeaderMap, own_name: Option<&str>) -> bool {
    let text = |name| Some(headers.get(name)?.to_str().unwrap_or_default());
    let Some(origin) = text(header::ORIGIN) else {
        return true;
    };
    let Some((_scheme, page_host)) = origin.split_once("://") else {
        return false;
    };
    let host_of = |host: &str| without_port(host).to_ascii_lowercase();
    let Some(host) = text(header::HOST).map(host_of) else {
        return false;
    };
    if host != host_of(page_host) {
        return false;
    }
    let Some(own_name) = own_name else {
        return true;
    };
    let own_name = own_name.to_ascii_lowercase();
    let short_name = own_name.split('.').next().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok() || [own_name.as_str(), short_name, "localhost"].contains(&host.as_str())
}

/// Time until the next request. Browsers keep connections open for it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Maximum size of a request head; hyper needs at least 8 KB.
const MAX_HEAD_BYTES: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::is_own_page;

    #[test]
    fn pages_of_other_hosts_are_refused() {
        let gw = Some("gw.example");
        for (origin, host, own_name, is_own) in [
            (None, "gw:14500", None, true),
            (None, "evil.example", gw, true),
            (Some("https://gw:14500"), "gw:14500", None, true),
            (Some("http://GW"), "gw:14500", gw, true),
            (Some("http://[::1]:80"), "[::1]:14500", gw, true),
            (Some("http://10.0.0.1"), "10.0.0.1", gw, true),
            (Some("http://gw.example"), "gw.example", gw, true),
            (Some("http://localhost:1"), "localhost:1", gw, true),
            (Some("https://gw.evil.example"), "gw:14500", None, false),
            (Some("null"), "gw:14500", None, false),
            // The name of the page leads to this host.
            (Some("http://gw.evil.example"), "gw.evil.example", gw, false),
            // Browsers check the certificate, or a password is needed.
            (Some("https://xpra.example"), "xpra.example", None, true),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("host", host.parse().unwrap());
            if let Some(origin) = origin {
                headers.insert("origin", origin.parse().unwrap());
            }
            let page = (origin, host, own_name);
            assert_eq!(is_own_page(&headers, own_name), is_own, "{page:?}");
        }
    }
}
