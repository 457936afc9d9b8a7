//! Copies bytes between a client and its session.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, ReadHalf, WriteHalf};

use crate::codec::Encoding;
use crate::packet::{Boundaries, disconnect};
use crate::session::Attached;
use crate::stream::{BoxedStream, close, send};

/// Who has ended a connection.
enum End {
    Client,
    Session,
    /// The gateway, with this packet for the client.
    Gateway(Vec<u8>),
}

/// Copies bytes until one side closes its connection, or `stopped` returns a packet. Then the client
/// is told why, if the last packet of the session is complete. Adds the bytes for the client to
/// `n_bytes`. Returns who has ended the connection.
pub(crate) async fn relay(
    client: BoxedStream,
    session: Attached,
    encoding: Encoding,
    n_bytes: &AtomicU64,
    stopped: impl Future<Output = Vec<u8>>,
) -> &'static str {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_session, mut to_session) = tokio::io::split(session.stream);
    let mut down = Down {
        boundaries: Boundaries::default(),
        is_writing: false,
        n_bytes,
    };
    let end = tokio::select! {
        end = copy_up(&mut from_client, &mut to_session) => end,
        // An error means that the client is gone or hangs.
        end = async {
            down.write(&mut to_client, &session.answer).await?;
            down.copy(&mut from_session, &mut to_client, stopped).await
        } => end.unwrap_or(End::Client),
    };
    let (ended_by, packet) = match end {
        End::Client => return "client",
        End::Session => {
            let text = "the session has ended, or its host can't be reached";
            ("session", disconnect(encoding, "server error", text))
        }
        End::Gateway(packet) => ("gateway", packet),
    };
    if !down.is_writing && down.boundaries.is_between_packets() {
        close(&mut from_client.unsplit(to_client), &packet).await;
    }
    ended_by
}

/// Copies bytes from the client to the session until one of them is gone or hangs. Returns which one.
async fn copy_up(client: &mut ReadHalf<BoxedStream>, session: &mut WriteHalf<BoxedStream>) -> End {
    let mut buffer = vec![0; UP_BUFFER_BYTES];
    loop {
        let n_read = client.read(&mut buffer).await.unwrap_or(0);
        let bytes = buffer.get(..n_read).unwrap_or_default();
        if bytes.is_empty() {
            return End::Client;
        }
        if send(session, bytes).await.is_err() {
            // The last packet of the session, which tells why it has ended, may still be on its way.
            tokio::time::sleep(STOP_TIMEOUT).await;
            return End::Session;
        }
    }
}

/// The direction from the session to the client.
struct Down<'a> {
    boundaries: Boundaries,
    /// Whether the client may have got only a part of the last bytes.
    is_writing: bool,
    n_bytes: &'a AtomicU64,
}

impl Down<'_> {
    /// Copies until the session has ended, or `stopped` returns a packet. Fails only if the client is
    /// gone or hangs.
    async fn copy(
        &mut self,
        session: &mut ReadHalf<BoxedStream>,
        client: &mut WriteHalf<BoxedStream>,
        stopped: impl Future<Output = Vec<u8>>,
    ) -> io::Result<End> {
        let mut stopped = std::pin::pin!(stopped);
        let mut buffer = vec![0; BUFFER_BYTES];
        let packet = loop {
            let n_read = tokio::select! {
                n_read = session.read(&mut buffer) => n_read.unwrap_or(0),
                packet = &mut stopped => break packet,
            };
            if n_read == 0 {
                return Ok(End::Session);
            }
            self.write(client, buffer.get(..n_read).unwrap_or_default())
                .await?;
        };
        // Copies up to the end of a packet, so that `packet` can follow.
        let complete_packet = async {
            while !self.boundaries.is_between_packets() {
                let n_read = session.read(&mut buffer).await.unwrap_or(0);
                let received = buffer.get(..n_read).unwrap_or_default();
                let end = self.boundaries.clone().advance(received);
                let bytes = received.get(..end.unwrap_or(n_read)).unwrap_or_default();
                if bytes.is_empty() {
                    break;
                }
                self.write(client, bytes).await?;
            }
            Ok(())
        };
        match tokio::time::timeout(STOP_TIMEOUT, complete_packet).await {
            Ok(Ok(())) | Err(_) => Ok(End::Gateway(packet)),
            Ok(Err(error)) => Err(error),
        }
    }

    /// Sends bytes to the client, and keeps track of the packets in them.
    async fn write(&mut self, client: &mut WriteHalf<BoxedStream>, bytes: &[u8]) -> io::Result<()> {
        self.boundaries.advance(bytes);
        let n_bytes = u64::try_from(bytes.len()).unwrap_or_default();
        self.n_bytes.fetch_add(n_bytes, Ordering::Relaxed);
        self.is_writing = true;
        send(client, bytes).await?;
        self.is_writing = false;
        Ok(())
    }
}

/// Clients send little: keys, and positions of the pointer.
const UP_BUFFER_BYTES: usize = 8 * 1024;

/// Larger buffers save no CPU time, and each connection has one.
const BUFFER_BYTES: usize = 64 * 1024;

/// Time to complete the last packet when the gateway stops or the session has ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::relay;
    use crate::codec::Encoding;
    use crate::packet::disconnect;
    use crate::session::Attached;

    #[tokio::test(start_paused = true)]
    async fn client_gets_the_last_packet_of_an_ended_session() {
        let last = disconnect(Encoding::Rencode, "new client", "");
        // The client reads slowly, and still sends.
        let (client, mut their_client) = tokio::io::duplex(8);
        their_client.write_all(b"key").await.unwrap();
        let (session, mut their_session) = tokio::io::duplex(1024);
        their_session.write_all(&last).await.unwrap();
        drop(their_session);
        let session = Attached {
            stream: Box::new(session),
            answer: Vec::new(),
        };
        let (encoding, n_bytes) = (Encoding::Rencode, AtomicU64::default());
        let never = std::future::pending();
        let mut received = Vec::new();
        tokio::join!(
            relay(Box::new(client), session, encoding, &n_bytes, never),
            async { their_client.read_to_end(&mut received).await.unwrap() },
        );
        assert!(received.starts_with(&last), "{received:?}");
    }
}
