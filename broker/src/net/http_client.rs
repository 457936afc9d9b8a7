//! HTTP client for single GET requests. It follows no redirects: they could lead from HTTPS to HTTP, or
//! disclose a password to another server.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, HOST, USER_AGENT};
use http::{Request, Response, Uri};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
pub use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// A response, whose body has not been read. Dropping this closes the connection.
#[derive(Debug)]
pub struct Answer {
    pub response: Response<Incoming>,
    _connection: JoinSet<hyper::Result<()>>,
}

/// Requests a page; with HTTPS if there is a TLS configuration. `authorization` is the value of that
/// header. The caller limits the time. Errors of TLS, for example because the certificate is not trusted,
/// are of the kind `InvalidData`.
pub async fn get(
    url: &Uri,
    tls: Option<Arc<ClientConfig>>,
    authorization: Option<&str>,
) -> io::Result<Answer> {
    let host = url
        .host()
        .unwrap_or_default()
        .trim_start_matches('[')
        .trim_end_matches(']');
    let default_port = if tls.is_some() { 443 } else { 80 };
    let port = url.port_u16().unwrap_or(default_port);
    let tcp = TcpStream::connect((host, port)).await?;
    let Some(tls) = tls else {
        return send(tcp, url, authorization).await;
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(tls).connect(name, tcp).await?;
    send(stream, url, authorization).await
}

/// Requests a page on a connection.
pub(crate) async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    url: &Uri,
    authorization: Option<&str>,
) -> io::Result<Answer> {
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let host = url.authority().map_or("", |authority| authority.as_str());
    let mut request = Request::get(path)
        .header(HOST, host)
        .header(USER_AGENT, "x2gobroker")
        .header(ACCEPT, "*/*");
    if let Some(authorization) = authorization {
        request = request.header(AUTHORIZATION, authorization);
    }
    let request = request
        .body(Empty::<Bytes>::new())
        .map_err(io::Error::other)?;
    let (mut sender, connection) = handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    let mut running = JoinSet::new();
    running.spawn(connection);
    let response = sender
        .send_request(request)
        .await
        .map_err(io::Error::other)?;
    Ok(Answer {
        response,
        _connection: running,
    })
}
