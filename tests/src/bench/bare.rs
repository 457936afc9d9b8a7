//! A bare axum handler behind the same TLS as a replica, which shows the cost of HTTPS alone.

use std::io;
use std::net::SocketAddr;

use axum::Router;
use axum::body::Bytes;
use axum::serve::Listener;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::https::HttpsClient;
use super::load::Endpoint;
use crate::site::{BROKER, LoopbackSite};

impl LoopbackSite {
    /// Starts a bare handler with the answer of `replica` to `request`. It runs until the bench ends.
    pub fn bare_handler(&self, replica: &Endpoint, request: &[u8]) -> anyhow::Result<Endpoint> {
        let answer = Bytes::copy_from_slice(HttpsClient::connect(replica)?.send(request)?);
        let files = self.issue("broker", BROKER);
        let [certificate, key] =
            [pki::LEAF_CERTIFICATE, pki::LEAF_KEY].map(|name| files.join(name));
        let tls = pki::https_server_config(&certificate, &key)?;
        // A replica has two threads, too.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let tcp = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let server = tcp.local_addr()?;
        let listener = TlsListener(tcp, tls.into());
        let router = Router::new().fallback(move |_form: Bytes| async move { answer });
        std::thread::spawn(move || runtime.block_on(axum::serve(listener, router).into_future()));
        Ok(Endpoint {
            name: "bare",
            server,
            trust: replica.trust.clone(),
        })
    }
}

struct TlsListener(TcpListener, TlsAcceptor);

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            if let Ok((tcp, peer)) = self.0.accept().await
                && tcp.set_nodelay(true).is_ok()
                && let Ok(stream) = self.1.accept(tcp).await
            {
                return (stream, peer);
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
