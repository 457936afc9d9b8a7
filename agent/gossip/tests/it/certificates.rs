//! Authentication of gossip over mutual TLS, and misbehaving members with a valid certificate.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use gossip::Settings;
use pki::Role::{Agent, Broker, Operator};
use pki::{
    ChannelLimits, ConnectError, Expect, IdentityPublisher, IdentityWatch, ListenerLimits,
    MeshListener,
};
use proto::v1::Frame;
use proto::v1::gossip_client::GossipClient;
use proto::v1::gossip_server::{Gossip, GossipServer};
use runtime::{Clock, UnixTime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::farm::{FARM, Farm, Node, SOON, all_see_all, look};
use crate::forge::syn;

/// A gossip stream without a member, for arbitrary messages.
struct RawStream {
    frames: mpsc::Sender<Frame>,
    replies: Streaming<Frame>,
}

impl RawStream {
    async fn open(to: SocketAddr, identity: IdentityWatch) -> Result<Self, Status> {
        let expect = Expect::AnyOf(&[Agent, Broker]);
        let channel = pki::mesh_channel(to, expect, identity, ChannelLimits::default());
        let (frames, to_member) = mpsc::channel(16);
        let stream = ReceiverStream::new(to_member);
        let response = GossipClient::new(channel).exchange(stream).await?;
        Ok(Self {
            frames,
            replies: response.into_inner(),
        })
    }

    async fn send(&self, payload: impl Into<bytes::Bytes>) {
        let payload = payload.into();
        self.frames.send(Frame { payload }).await.unwrap();
    }

    /// Returns the next reply. Panics if there is none in time.
    async fn reply(&mut self) -> Result<Option<Frame>, Status> {
        tokio::time::timeout(SOON, self.replies.message())
            .await
            .expect("an answer")
    }
}

/// The error text of a failed call, as shown to operators.
fn error_text(status: &Status) -> String {
    match ConnectError::find_in(status) {
        Some(error) => {
            let source = std::error::Error::source(error).map(ToString::to_string);
            format!("{error}: {}", source.unwrap_or_default())
        }
        None => format!("{:?}: {}", status.code(), status.message()),
    }
}

/// Checks that `stranger`, which has an invalid certificate, has not joined after ten rounds.
async fn can_not_join(farm: &Farm, nodes: &[Node], stranger: &Node) {
    farm.change_reaches_all(nodes).await;
    tokio::time::sleep(Settings::local().interval * 10).await;
    farm.change_reaches_all(nodes).await;
    all_see_all(nodes).await;
    for node in nodes {
        let is_seen = look(&node.members(), stranger).is_ok();
        assert!(!is_seen, "{} sees it", node.name);
    }
    assert_eq!(stranger.members().len(), 1, "it sees other members");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_a_foreign_root_can_not_gossip() {
    let (mut farm, mut other) = (Farm::mtls(), Farm::mtls());
    let nodes = farm.of(1).await;
    let seeds: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
    let stranger = other.start(Agent, "stranger", &seeds).await;
    // The stranger refuses connections from members, too.
    for (to, identity) in [
        (&nodes[0], other.pki.identity(Agent, "stranger")),
        (&stranger, farm.pki.identity(Agent, "a1")),
    ] {
        let refused = RawStream::open(to.address, identity).await.err().unwrap();
        let text = error_text(&refused);
        assert!(text.contains("unknown issuer"), "{text}");
    }
    can_not_join(&farm, &nodes, &stranger).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_an_expired_certificate_can_not_gossip() {
    let start = UnixTime::since_unix_epoch(Duration::from_secs(1_795_000_000));
    let (clock, manual_clock) = Clock::manual(start);
    let mut farm = Farm::with_clock(clock);
    let validity = Duration::from_secs(3600);
    let issue = || farm.pki.issue(Agent, "late", validity);
    let (expired, late) = (IdentityPublisher::new(issue()).1, issue());
    let nodes = farm.of(1).await;
    manual_clock.advance(validity + Duration::from_secs(60));

    let refused = RawStream::open(nodes[0].address, expired).await;
    let text = error_text(&refused.err().unwrap()).to_lowercase();
    assert!(text.contains("expired"), "{text}");
    let seeds: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
    let any = ([127, 0, 0, 1], 0).into();
    let late = farm.start_with(late, any, &seeds, 1).await;
    can_not_join(&farm, &nodes, &late).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_can_not_gossip() {
    let mut farm = Farm::mtls();
    let nodes = farm.of(1).await;
    let operator = farm.pki.identity(Operator, "desk");
    let refused = RawStream::open(nodes[0].address, operator).await;
    assert_eq!(
        error_text(&refused.err().unwrap()),
        "Unavailable: this member does not gossip in that cell"
    );
    farm.change_reaches_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_messages_are_dropped_and_gossip_continues() {
    let mut farm = Farm::mtls();
    let nodes = farm.of(1).await;
    let good = syn(
        FARM,
        &[(("agent/raw", 1, "127.0.0.1:9".parse().unwrap()), 1)],
    );
    let mut raw = RawStream::open(nodes[0].address, farm.pki.identity(Agent, "raw"))
        .await
        .unwrap();
    for frame in [
        Vec::new(),
        vec![0xff; 1000],
        good[..20].to_vec(),
        b"GET / HTTP/1.1".to_vec(),
    ] {
        raw.send(frame).await;
    }
    raw.send(good.clone()).await;
    let reply = raw.reply().await.unwrap().expect("the stream still works");
    assert_eq!(
        reply.payload.get(..4),
        Some(&[0x53, 0xb0, 0, 1][..]),
        "a SYN-ACK"
    );
    // A frame that is too large ends only its stream.
    raw.send(vec![0; 5_000_000]).await;
    assert!(matches!(raw.reply().await, Ok(None) | Err(_)));
    let mut raw = RawStream::open(nodes[0].address, farm.pki.identity(Agent, "raw"))
        .await
        .unwrap();
    raw.send(good).await;
    assert!(raw.reply().await.unwrap().is_some());
    farm.change_reaches_all(&nodes).await;
}

/// A member that accepts streams, but never reads from them and never answers.
#[derive(Clone, Default)]
struct Stalled {
    streams: std::sync::Arc<std::sync::Mutex<Vec<Request<Streaming<Frame>>>>>,
}

#[tonic::async_trait]
impl Gossip for Stalled {
    type ExchangeStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        self.streams.lock().unwrap().push(request);
        Ok(Response::new(Box::pin(tokio_stream::pending())))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_never_reads_does_not_delay_others() {
    let mut farm = Farm::mtls();
    let any = ([127, 0, 0, 1], 0).into();
    let identity = farm.pki.identity(Broker, "stalled");
    let listener = MeshListener::bind(any, identity, ListenerLimits::default()).unwrap();
    let address = listener.local_addr();
    let (stalled, mut tasks) = (Stalled::default(), JoinSet::new());
    let streams = stalled.streams.clone();
    let server = tonic::transport::Server::builder().add_service(GossipServer::new(stalled));
    tasks.spawn(async move {
        server
            .serve_with_incoming(listener.incoming())
            .await
            .unwrap();
    });

    // One of the two seeds is the stalled member, and all members gossip to it.
    let first = farm.start(Broker, "b1", &[address.to_string()]).await;
    let seeds = [address.to_string(), first.address.to_string()];
    let mut nodes = vec![first];
    for name in ["a1", "a2"] {
        nodes.push(farm.start(Agent, name, &seeds).await);
    }
    all_see_all(&nodes).await;
    // Send messages in the stalled member's name until the buffers are full.
    let flood = RawStream::open(nodes[0].address, farm.pki.identity(Broker, "stalled"))
        .await
        .unwrap();
    for heartbeat in 1..2000 {
        let frame = syn(FARM, &[(("broker/stalled", 1, address), heartbeat)]);
        let sent = tokio::time::timeout(Duration::from_millis(5), flood.send(frame)).await;
        if sent.is_err() {
            break;
        }
    }
    for _ in 0..5 {
        farm.change_reaches_all(&nodes).await;
    }
    assert!(
        !streams.lock().unwrap().is_empty(),
        "no member connected to the stalled one"
    );
}
