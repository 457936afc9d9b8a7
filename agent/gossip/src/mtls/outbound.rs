//! Connections to other members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pki::{ChannelLimits, ConnectError, Expect, HandshakeFailure, Role};
use proto::v1::Frame;
use proto::v1::gossip_client::GossipClient;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::hub::{CELL, Hub, IDLE, MAX_MESSAGE_BYTES, QUEUE};

/// Connects to a member, and returns the queue of its messages. After a failure, or without messages for
/// [`IDLE`], the connection ends and closes the queue. The caller then connects again for its next message,
/// without growing delays: a restarted replica has only a few rounds to learn the farm.
pub(super) fn connect(hub: &Arc<Hub>, to: SocketAddr) -> mpsc::Sender<Bytes> {
    let (to_member, queue) = mpsc::channel(QUEUE);
    let hub = Arc::clone(hub);
    hub.tasks.clone().spawn(async move {
        let exchanging = exchange(&hub, to, queue);
        if let Some(Err(status)) = hub.stop.run_until_cancelled(exchanging).await {
            log(&hub, to, &status);
        }
    });
    to_member
}

/// Sends the messages in `queue`, and receives the replies.
async fn exchange(hub: &Hub, to: SocketAddr, queue: mpsc::Receiver<Bytes>) -> Result<(), Status> {
    let channel = pki::mesh_channel(
        to,
        Expect::AnyOf(MEMBERS),
        hub.identity.clone(),
        ChannelLimits::default(),
    );
    let mut client = GossipClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    // Ends when no message was queued for a while.
    let frames = ReceiverStream::new(queue)
        .timeout(IDLE)
        .map_while(|queued| {
            let payload = queued.ok()?;
            Some(Frame { payload })
        });
    let mut request = Request::new(frames);
    let cell = MetadataValue::from(u32::from(hub.filter.cell_number()));
    request.metadata_mut().insert(CELL, cell);
    let mut replies = timeout(CONNECT_TIMEOUT, client.exchange(request))
        .await
        .map_err(|_elapsed| Status::deadline_exceeded("the member does not answer"))??
        .into_inner();

    let peer = to.to_string();
    let receive = async {
        while let Ok(Some(Frame { payload })) = replies.message().await {
            hub.deliver(to, &payload, &peer).await;
        }
    };
    let _ = timeout(MAX_AGE.mul_f64(1.0 + fastrand::f64()), receive).await;
    Ok(())
}

/// Logs a failed connection. Unreachable members are logged at debug level, since gossip reports them as
/// dead. Certificate problems are warnings, since an operator must solve them.
fn log(hub: &Hub, to: SocketAddr, status: &Status) {
    let cause = ConnectError::find_in(status);
    let is_normal = match cause {
        Some(cause) => matches!(
            cause.source,
            HandshakeFailure::Network(_) | HandshakeFailure::TimedOut { .. }
        ),
        None => matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded
        ),
    };
    let error = match cause {
        Some(cause) => runtime::chain_text(cause),
        None => status.message().to_owned(),
    };
    if is_normal {
        tracing::debug!(%to, error, "gossip with a member is interrupted");
    } else if let Some(count) = hub.failures.record(()) {
        tracing::warn!(%to, error, count, "can't gossip with a member");
    }
}

/// The roles that we gossip with.
const MEMBERS: &[Role] = &[Role::Agent, Role::Broker];

/// Timeout for the connection and the first answer. With a shorter one, busy machines would repeat
/// handshakes when a farm starts.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A stream is replaced after this time or up to twice as long, so that both sides check each
/// other's current certificate.
const MAX_AGE: Duration = Duration::from_secs(3600);
