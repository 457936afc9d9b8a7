//! HTTP client for single requests to servers outside the farm. It follows no redirects: they could lead from HTTPS to
//! HTTP, or disclose a secret to another server.
//!
//! The caller limits the time. Errors of TLS, such as an untrusted certificate, are of the kind `InvalidData`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::header::{ACCEPT, AUTHORIZATION, HOST, USER_AGENT};
use http::request::Builder;
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
pub use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// How to reach servers.
#[derive(Clone, Debug)]
pub struct HttpClient {
    /// None for plain HTTP.
    pub tls: Option<Arc<ClientConfig>>,
    /// An HTTP proxy that supports `CONNECT`.
    pub proxy: Option<Uri>,
}

/// A response whose body has not been read. Dropping this closes the connection.
#[derive(Debug)]
pub struct Answer {
    pub response: Response<Incoming>,
    _connection: JoinSet<hyper::Result<()>>,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Stream for T {}

impl HttpClient {
    /// Sends a request to the server of `url`.
    pub async fn send(&self, url: &Uri, request: Request<String>) -> io::Result<Answer> {
        let default_port = if self.tls.is_some() { 443 } else { 80 };
        let port = url.port_u16().unwrap_or(default_port);
        let mut stream: Box<dyn Stream> = match &self.proxy {
            Some(proxy) => {
                let target = format!("{}:{port}", url.host().unwrap_or_default());
                let tunnel = tunnel(proxy, target).await;
                Box::new(
                    tunnel
                        .map_err(|error| io::Error::other(format!("the proxy {proxy}: {error}")))?,
                )
            }
            None => Box::new(connect(lookup_host((bare_host(url), port)).await?).await?),
        };
        if let Some(tls) = &self.tls {
            let name = ServerName::try_from(bare_host(url).to_owned()).map_err(io::Error::other)?;
            stream = Box::new(
                TlsConnector::from(Arc::clone(tls))
                    .connect(name, stream)
                    .await?,
            );
        }
        send_on(stream, request).await
    }
}

/// Requests a page without a proxy.
pub async fn get(
    url: &Uri,
    tls: Option<Arc<ClientConfig>>,
    authorization: Option<&str>,
) -> io::Result<Answer> {
    let request = request_for(url, authorization)
        .header(ACCEPT, "*/*")
        .body(String::new());
    HttpClient { tls, proxy: None }
        .send(url, request.map_err(io::Error::other)?)
        .await
}

/// Begins a GET request. `authorization` is the value of that header.
pub fn request_for(url: &Uri, authorization: Option<&str>) -> Builder {
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |server| server.as_str()))
        .header(USER_AGENT, "x2gobroker");
    match authorization {
        Some(authorization) => request.header(AUTHORIZATION, authorization),
        None => request,
    }
}

/// Sends a request on an open connection.
pub async fn send_on(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<String>,
) -> io::Result<Answer> {
    let (mut sender, connection) = handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    let mut running = JoinSet::new();
    running.spawn(connection.with_upgrades());
    Ok(Answer {
        response: sender
            .send_request(request)
            .await
            .map_err(io::Error::other)?,
        _connection: running,
    })
}

async fn tunnel(proxy: &Uri, target: String) -> io::Result<impl Stream + use<>> {
    let addresses = lookup_host((bare_host(proxy), proxy.port_u16().unwrap_or(80))).await?;
    let request = Request::connect(&target)
        .header(HOST, &target)
        .body(String::new());
    let answer = send_on(
        connect(addresses).await?,
        request.map_err(io::Error::other)?,
    )
    .await?;
    let status = answer.response.status();
    if !status.is_success() {
        return Err(io::Error::other(format!("it answers {status}")));
    }
    let tunnel = hyper::upgrade::on(answer.response).await;
    tunnel.map(TokioIo::new).map_err(io::Error::other)
}

/// Returns the first connection that opens. The next address gets its attempt when one has failed or is slow.
async fn connect(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.take(MAX_ADDRESSES);
    let mut attempts = JoinSet::new();
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        match timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(ended)) => match ended? {
                Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
                Err(error) => last_error = error,
            },
            Ok(None) => return Err(last_error),
            Err(_slow) => {}
        }
    }
}

/// Removes the brackets around an IPv6 address.
fn bare_host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// As RFC 8305 recommends.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Large providers have eight in each family.
const MAX_ADDRESSES: usize = 32;

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::{Duration, TcpStream, connect, timeout};

    #[tokio::test]
    async fn silent_and_closed_addresses_are_passed_over() {
        let sockets = [(); 3].map(|()| TcpSocket::new_v4().unwrap());
        let addresses = sockets.each_ref().map(|socket| {
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket.local_addr().unwrap()
        });
        let [silent, _closed, open] = sockets;
        let _listeners = [silent, open].map(|socket| socket.listen(0).unwrap());
        // With a full backlog, the kernel drops further packets for two minutes.
        let _waiting = TcpStream::connect(addresses[0]).await.unwrap();
        let stream = timeout(Duration::from_secs(60), connect(addresses.into_iter())).await;
        assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), addresses[2]);
        connect([addresses[1]].into_iter()).await.unwrap_err();
    }
}
