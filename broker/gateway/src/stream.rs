//! Byte streams of clients and sessions, and the frames on them before bytes are only copied.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::codec::{Encoding, Value};
use crate::hello::Hello;
use crate::packet::{HEADER_BYTES, Header, MAX_SIZE, PacketError, parts};

/// A connection of any kind.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection of a kind that is known only at run time.
pub(crate) type BoxedStream = Box<dyn Stream>;

/// A frame: a packet, or a part of one, with its header.
pub(crate) struct Frame {
    header: Header,
    /// As received, with the header.
    pub(crate) bytes: Vec<u8>,
}

/// Why no frame was received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    #[error("the connection was closed")]
    Closed(#[source] io::Error),
    #[error(transparent)]
    Packet(#[from] PacketError),
    /// Sessions answer with a line of text if they can't read a packet.
    #[error("the peer answered: {0}")]
    Text(String),
}

impl Frame {
    /// Returns the encoding and the decompressed content.
    fn content(&self) -> Result<(Encoding, Vec<u8>), PacketError> {
        if !self.header.is_main() {
            return Err(PacketError::NoPacket);
        }
        let content = self.bytes.get(HEADER_BYTES..).unwrap_or_default();
        if u32::try_from(content.len()) != Ok(self.header.size) {
            return Err(PacketError::TooLarge(MAX_SIZE));
        }
        Ok((self.header.encoding()?, self.header.unpack(content)?))
    }

    /// Passes the parts of the packet to `read`; an empty list if the packet can't be decoded.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&[Value<'_>]) -> T) -> T {
        let Ok((encoding, content)) = self.content() else {
            return read(&[]);
        };
        read(&parts(encoding, &content).unwrap_or_default())
    }
}

/// Receives the next frame; only its header if it is long or a chunk.
pub(crate) async fn receive(stream: &mut BoxedStream) -> Result<Frame, ReceiveError> {
    let mut start = [0; HEADER_BYTES];
    stream
        .read_exact(&mut start)
        .await
        .map_err(ReceiveError::Closed)?;
    let mut bytes = start.to_vec();
    let header = match Header::parse(start) {
        Ok(header) => header,
        Err(PacketError::NoPacket) if bytes.is_ascii() => {
            // The peer closes the connection after the text.
            stream
                .take(MAX_TEXT)
                .read_to_end(&mut bytes)
                .await
                .map_err(ReceiveError::Closed)?;
            let text = String::from_utf8_lossy(&bytes).replace(|c: char| c.is_control(), " ");
            return Err(ReceiveError::Text(text.trim().to_owned()));
        }
        Err(error) => return Err(error.into()),
    };
    let size = usize::try_from(header.size).unwrap_or(usize::MAX);
    if header.is_main() && size <= MAX_SIZE {
        // The buffer grows with the received data, not with the announced size.
        let n_read = stream
            .take(header.size.into())
            .read_to_end(&mut bytes)
            .await
            .map_err(ReceiveError::Closed)?;
        if n_read < size {
            return Err(ReceiveError::Closed(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    Ok(Frame { header, bytes })
}

/// Receives the hello of a client.
pub(crate) async fn receive_hello(stream: &mut BoxedStream) -> Result<Hello, ReceiveError> {
    let (encoding, content) = receive(stream).await?.content()?;
    Ok(Hello::parse(encoding, &content)?)
}

/// Sends a last packet and closes the connection. The client may close it first: the HTML5 client drops a packet that
/// arrives together with the end, and bytes that a client still sends would reset a closed connection.
pub(crate) async fn close(stream: &mut BoxedStream, packet: &[u8]) {
    let closed = async {
        send(stream, packet).await?;
        let mut discarded = tokio::io::sink();
        let _is_still_open = timeout(READ_TIME, tokio::io::copy(stream, &mut discarded)).await;
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut discarded).await
    };
    // The client is gone, or has had enough time to read the packet.
    let _ = timeout(CLOSE_TIMEOUT, closed).await;
}

/// Sends a packet, or a part of one. Fails if the peer does not read it in time.
pub(crate) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let sent = async {
        stream.write_all(bytes).await?;
        stream.flush().await
    };
    timeout(WRITE_TIMEOUT, sent).await?
}

/// Reads the first two bytes, which tell the protocols apart. The returned stream starts with them
/// again.
pub(crate) async fn peek(mut stream: BoxedStream) -> io::Result<([u8; 2], BoxedStream)> {
    let mut first = [0; 2];
    stream.read_exact(&mut first).await?;
    let (rest, writer) = tokio::io::split(stream);
    let reader = io::Cursor::new(first).chain(rest);
    Ok((first, Box::new(tokio::io::join(reader, writer))))
}

/// Clients close the connection as soon as they have read the packet.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Enough for a browser on a busy machine.
const READ_TIME: Duration = Duration::from_secs(1);

/// A client or session that does not read a packet for this long is considered hung. On TCP, the kernel can
/// end the connection earlier, see [`pki::keep_alive`].
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest line of text that a session sends instead of a packet, in bytes.
const MAX_TEXT: u64 = 500;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::time::Instant;

    use super::{BoxedStream, READ_TIME, close, send};

    #[tokio::test(start_paused = true)]
    async fn client_has_time_for_the_last_packet() {
        let (ours, mut theirs) = tokio::io::duplex(8);
        let mut ours: BoxedStream = Box::new(ours);
        let begun = Instant::now();
        let reading = async {
            let mut packet = Vec::new();
            theirs.read_to_end(&mut packet).await.unwrap();
            (packet, begun.elapsed())
        };
        let ((), read) = tokio::join!(close(&mut ours, b"last"), reading);
        assert_eq!(read, (b"last".to_vec(), READ_TIME));
    }

    #[tokio::test(start_paused = true)]
    async fn sending_to_a_hung_peer_fails() {
        let (mut ours, _theirs) = tokio::io::duplex(8);
        send(&mut ours, &[0; 8]).await.unwrap();
        let error = send(&mut ours, &[0]).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::TimedOut);
    }
}
