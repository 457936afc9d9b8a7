//! Tests of gRPC over the mesh: identity of the caller, connection errors and reconnects.

use std::net::SocketAddr;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use pki::{
    ChannelLimits, ConnectError, IdentityWatch, ListenerLimits, MeshListener, PeerIdentity, Role,
};
use runtime::chain_text;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::server::NamedService;
use tonic::transport::Channel;

use crate::farm::{DAY, Farm, node};
use crate::wait::{TIMEOUT, within};

/// A service with one method, which returns the identity of the caller.
#[derive(Clone)]
struct WhoAmI;

impl NamedService for WhoAmI {
    const NAME: &'static str = "test.WhoAmI";
}

impl Service<Request<Body>> for WhoAmI {
    type Response = Response<Body>;
    type Error = !;
    type Future = std::future::Ready<Result<Self::Response, !>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let peer = request.extensions().get::<PeerIdentity>();
        let who = peer.map_or("unknown".to_owned(), |peer| peer.subject.to_uri());
        let mut response = Response::new(Body::empty());
        let headers = response.headers_mut();
        headers.insert("content-type", HeaderValue::from_static("application/grpc"));
        headers.insert("grpc-status", HeaderValue::from_static("0"));
        headers.insert("who", who.parse().unwrap());
        std::future::ready(Ok(response))
    }
}

struct Grpc {
    address: SocketAddr,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Grpc {
    fn start(identity: IdentityWatch) -> Self {
        Self::start_at(([127, 0, 0, 1], 0).into(), identity)
    }

    fn start_at(address: SocketAddr, identity: IdentityWatch) -> Self {
        Self::start_with(address, identity, short_keepalive())
    }

    fn start_with(address: SocketAddr, identity: IdentityWatch, keepalive: ChannelLimits) -> Self {
        let limits = ListenerLimits::default();
        let listener = MeshListener::bind(address, identity, limits).unwrap();
        let address = listener.local_addr();
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        let stopped = stop.clone().cancelled_owned();
        tasks.spawn(async move {
            let server = pki::mesh_server(keepalive).add_service(WhoAmI);
            server
                .serve_with_incoming_shutdown(listener.incoming(), stopped)
                .await
                .unwrap();
        });
        Self {
            address,
            stop,
            tasks,
        }
    }

    async fn end(&mut self) {
        self.stop.cancel();
        within("the server does not stop", self.tasks.join_next())
            .await
            .unwrap()
            .unwrap();
    }
}

async fn who_am_i(channel: &mut Channel) -> Result<String, tonic::transport::Error> {
    let call = async {
        std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
        let request = Request::post("/test.WhoAmI/Ask")
            .body(Body::empty())
            .unwrap();
        let response = channel.call(request).await?;
        let who = response
            .headers()
            .get("who")
            .map(|who| who.to_str().unwrap().to_owned());
        Ok(who.unwrap_or_else(|| format!("no answer: {:?}", response.headers())))
    };
    within("no answer", call).await
}

fn channel(address: SocketAddr, node_name: &str, identity: &IdentityWatch) -> Channel {
    let expect = node(Role::Agent, node_name);
    pki::mesh_channel(address, expect, identity.clone(), ChannelLimits::default())
}

fn reason(error: &tonic::transport::Error) -> String {
    match ConnectError::find_in(error) {
        Some(found) => chain_text(found),
        None => format!("no ConnectError in: {}", chain_text(error)),
    }
}

#[tokio::test]
async fn failed_call_has_the_connection_error() {
    let farm = Farm::new("office");
    let server = Grpc::start(farm.member(Role::Agent, "web1"));
    let client = farm.member_for(Role::Broker, "replica", DAY);
    let address = server.address;

    let error = async |name| {
        let called = who_am_i(&mut channel(address, name, &client)).await;
        called.unwrap_err()
    };
    let wrong = error("web2").await;
    let expected =
        format!("no TLS connection to agent web2 at {address}: it is x2gofarm://office/agent/web1");
    assert_eq!(reason(&wrong), expected);

    // Our own certificate has expired: the error contains the alert of the server.
    farm.manual_clock.advance(2 * DAY);
    let error = error("web1").await;
    let expected = format!(
        "no TLS connection to agent web1 at {address}: \
         it refused us with the alert CertificateExpired"
    );
    assert_eq!(reason(&error), expected);
    assert_eq!(chain_text(&error), format!("transport error: {expected}"));

    // A status that is created from the error, as in generated clients, also has the reason.
    let status = tonic::Status::from_error(Box::new(error));
    assert_eq!(status.code(), tonic::Code::Unavailable, "{status:?}");
    assert!(ConnectError::find_in(&status).is_some(), "{status:?}");

    let good = farm.member(Role::Broker, "good");
    assert!(who_am_i(&mut channel(address, "web1", &good)).await.is_ok());
}

#[tokio::test]
async fn channel_reconnects_with_the_current_identity() {
    let farm = Farm::new("office");
    let identity = farm.member(Role::Agent, "web1");
    let mut server = Grpc::start(identity.clone());
    let load = |name| {
        let dir = farm.issue(Role::Broker, name, DAY).directory;
        pki::load_identity(&dir, &farm.clock).unwrap()
    };
    let (publisher, client) = pki::IdentityPublisher::new(load("first"));
    let mut channel = channel(server.address, "web1", &client);
    for _ in 0..2 {
        let who = who_am_i(&mut channel).await.unwrap();
        assert_eq!(who, "x2gofarm://office/broker/first");
        publisher.publish(load("second"));
    }
    server.end().await;
    let server = Grpc::start_at(server.address, identity);
    let end = tokio::time::Instant::now() + TIMEOUT;
    let who = loop {
        // The first call may fail because the old connection has ended.
        match who_am_i(&mut channel).await {
            Ok(who) => break who,
            Err(error) => assert!(tokio::time::Instant::now() < end, "{}", reason(&error)),
        }
    };
    assert_eq!(who, "x2gofarm://office/broker/second");
    drop(server);
}

/// Forwards bytes between a client and `target` until `cut`. After that, it drops all data, as if
/// the network cable was unplugged. Ends when `end` closes its connection.
fn relay(target: SocketAddr, cut: CancellationToken, end: End) -> (SocketAddr, JoinSet<()>) {
    use tokio::io::{AsyncReadExt, copy_bidirectional};
    let relay = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = relay.local_addr().unwrap();
    relay.set_nonblocking(true).unwrap();
    let relay = tokio::net::TcpListener::from_std(relay).unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let (mut near, _) = relay.accept().await.unwrap();
        let mut far = tokio::net::TcpStream::connect(target).await.unwrap();
        tokio::select! {
            () = cut.cancelled() => {}
            ended = copy_bidirectional(&mut near, &mut far) => { ended.unwrap(); }
        }
        let lost = match end {
            End::Client => near.read_to_end(&mut Vec::new()).await,
            End::Server => far.read_to_end(&mut Vec::new()).await,
        };
        lost.unwrap();
    });
    (address, tasks)
}

enum End {
    Client,
    Server,
}

fn short_keepalive() -> ChannelLimits {
    let keepalive = Duration::from_millis(100);
    ChannelLimits {
        keepalive_interval: keepalive,
        keepalive_timeout: keepalive,
        ..ChannelLimits::default()
    }
}

#[tokio::test]
async fn both_sides_close_a_dead_connection_without_any_call() {
    let farm = Farm::new("office");
    let server = Grpc::start(farm.member(Role::Agent, "web1"));
    let client = farm.member(Role::Broker, "replica");
    for (end, limits) in [
        (End::Client, short_keepalive()),
        (End::Server, ChannelLimits::default()),
    ] {
        let cut = CancellationToken::new();
        let (address, mut relay) = relay(server.address, cut.clone(), end);
        let expect = node(Role::Agent, "web1");
        let mut channel = pki::mesh_channel(address, expect, client.clone(), limits);
        who_am_i(&mut channel).await.unwrap();
        cut.cancel();
        let closed = within("the connection is still open", relay.join_next()).await;
        closed.unwrap().unwrap();
    }
}

#[tokio::test]
async fn calls_that_time_out_while_the_server_stalls_leave_the_others() {
    let farm = Farm::new("office");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let identity = farm.member(Role::Agent, "web1");
    let (send_address, address) = tokio::sync::oneshot::channel();
    let (stall, must_stall) = tokio::sync::oneshot::channel::<()>();
    let (has_stalled, stalled) = tokio::sync::oneshot::channel::<()>();
    let (resume, resumed) = std::sync::mpsc::channel::<()>();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let server = std::thread::spawn(move || {
        runtime.block_on(async {
            let local = ([127, 0, 0, 1], 0).into();
            let server = Grpc::start_with(local, identity, ChannelLimits::default());
            send_address.send(server.address).unwrap();
            must_stall.await.unwrap();
            has_stalled.send(()).unwrap();
            // Blocks the whole server, like SIGSTOP.
            let _dropped = resumed.recv();
            let _dropped = ended.await;
        });
    });
    let client = farm.member(Role::Broker, "replica");
    let mut channel = channel(address.await.unwrap(), "web1", &client);
    who_am_i(&mut channel).await.unwrap();
    stall.send(()).unwrap();
    stalled.await.unwrap();
    let limit = Duration::from_millis(250);
    let mut calls = JoinSet::new();
    for _ in 0..60 {
        let mut channel = channel.clone();
        calls.spawn(async move { timeout(limit, who_am_i(&mut channel)).await.is_err() });
    }
    assert_eq!(calls.join_all().await, [true; 60]);
    // While this call waits, the cancellations of the others are sent.
    let mut other = pin!(who_am_i(&mut channel));
    timeout(limit, &mut other).await.unwrap_err();
    drop(resume);
    assert_eq!(other.await.unwrap(), "x2gofarm://office/broker/replica");
    drop(end);
    server.join().unwrap();
}
