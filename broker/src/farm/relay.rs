//! Both ends of a relay: a connection to an agent inside a gRPC stream to another broker.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use proto::NodeId;
use proto::v1::Relayed;
use proto::v1::peer_client::PeerClient;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// Asks a broker for a connection to the agent of a server.
pub(super) async fn open(
    replica: Channel,
    node: NodeId,
) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + Send> {
    let (writer, written) = tokio::io::duplex(BUFFER_BYTES);
    let first = Relayed {
        node: node.to_string(),
        ..Relayed::default()
    };
    let to_agent = stream::iter([first]).chain(messages(written));
    let from_agent = PeerClient::new(replica).relay(to_agent).await;
    let from_agent = from_agent.map_err(io::Error::other)?.into_inner();
    Ok(tokio::io::join(reader(from_agent), writer))
}

/// Connects to an agent, and sends it the bytes of a caller. Returns the bytes of the agent, until a side closes the
/// connection or `stop` returns.
pub(super) async fn carry(
    from_caller: Streaming<Relayed>,
    agent: SocketAddr,
    stop: impl Future<Output = ()> + Send + 'static,
) -> io::Result<BoxStream<'static, Result<Relayed, Status>>> {
    let tcp = timeout(CONNECT_TIMEOUT, TcpStream::connect(agent)).await??;
    tcp.set_nodelay(true)?;
    let (from_agent, mut to_agent) = tcp.into_split();
    let sending = async move {
        let mut from_caller = reader(from_caller);
        tokio::select! {
            _closed = tokio::io::copy_buf(&mut from_caller, &mut to_agent) => {}
            () = stop => {}
        }
    };
    Ok(messages(from_agent).map(Ok).take_until(sending).boxed())
}

/// Returns the bytes as messages. An error ends them, which the other side takes as a closed connection.
fn messages(bytes: impl AsyncRead) -> impl Stream<Item = Relayed> {
    tokio_stream::StreamExt::map_while(ReaderStream::new(bytes), |data| {
        Some(Relayed {
            data: data.ok()?,
            ..Relayed::default()
        })
    })
}

fn reader(messages: Streaming<Relayed>) -> impl tokio::io::AsyncBufRead + Unpin + Send {
    let data = |message: Result<Relayed, Status>| match message {
        Ok(message) => Ok(message.data),
        Err(status) => Err(io::Error::other(status)),
    };
    StreamReader::new(messages.map(data))
}

/// One TLS record.
const BUFFER_BYTES: usize = 16 * 1024;

/// Enough to repeat a lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
