//! The byte stream in the binary messages of a WebSocket (RFC 6455).
//!
//! Messages are never kept until they are complete, because browsers send a whole file as one.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Buf;
use http::{HeaderMap, StatusCode, header};
use ring::digest::{Context as Digest, SHA1_FOR_LEGACY_USE_ONLY};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};

/// The server's side of a WebSocket.
#[derive(Debug)]
pub struct WebSocket<S> {
    stream: S,
    masks: Masks,
    /// The part of the next frame's head that has arrived.
    head: Vec<u8>,
    frame: Frame,
    /// The content of a control frame that has arrived so far.
    control: Vec<u8>,
    is_closed: bool,
    /// Frames that are being sent.
    out: Vec<u8>,
    /// How many bytes of `out` have been sent.
    n_sent: usize,
}

/// Whether a client must mask its frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Masks {
    /// As the RFC demands.
    Required,
    /// xpra's own client sends no masks.
    Optional,
}

/// The frame that is being received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Frame {
    opcode: u8,
    /// Bytes of its content that are still to come.
    n_left: u64,
    /// Zeros if the content is not masked. Rotated, so that its first byte is for the next byte of the
    /// content.
    mask: [u8; 4],
}

/// Returns the response that opens a WebSocket, or else one that refuses the request.
pub fn handshake(headers: &HeaderMap) -> Response {
    let Some(accept) = accept(headers) else {
        let text = "This is not a request for a WebSocket of version 13.\n";
        let version = [(header::SEC_WEBSOCKET_VERSION, "13")];
        return (StatusCode::BAD_REQUEST, version, text).into_response();
    };
    let answer = [
        (header::CONNECTION, "upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_ACCEPT, &accept),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, answer).into_response()
}

/// Returns the value of `Sec-WebSocket-Accept`; None if this is no request for a WebSocket.
fn accept(headers: &HeaderMap) -> Option<String> {
    let mut protocols = headers.get(header::UPGRADE)?.to_str().ok()?.split(',');
    let is_asked = protocols.any(|name| name.trim().eq_ignore_ascii_case("websocket"));
    if !is_asked || headers.get(header::SEC_WEBSOCKET_VERSION)? != "13" {
        return None;
    }
    let mut digest = Digest::new(&SHA1_FOR_LEGACY_USE_ONLY);
    digest.update(headers.get(header::SEC_WEBSOCKET_KEY)?.as_bytes());
    digest.update(ACCEPT_SUFFIX);
    Some(STANDARD.encode(digest.finish()))
}

impl<S> WebSocket<S> {
    /// Begins after the HTTP handshake.
    pub fn new(stream: S, masks: Masks) -> Self {
        Self {
            stream,
            masks,
            head: Vec::new(),
            frame: Frame::default(),
            control: Vec::new(),
            is_closed: false,
            out: Vec::new(),
            n_sent: 0,
        }
    }

    /// Adds a frame to those that are being sent.
    fn queue(&mut self, opcode: u8, content: &[u8]) {
        self.queue_head(opcode, content);
        self.out.extend(content);
    }

    fn queue_head(&mut self, opcode: u8, content: &[u8]) {
        self.out.push(FINAL | opcode);
        // 126 and 127 stand for a length of 2 or 8 bytes that follows.
        match (u8::try_from(content.len()), u16::try_from(content.len())) {
            (Ok(length @ 0..126), _) => self.out.push(length),
            (_, Ok(length)) => {
                self.out.push(126);
                self.out.extend(length.to_be_bytes());
            }
            _ => {
                self.out.push(127);
                self.out.extend((content.len() as u64).to_be_bytes());
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> WebSocket<S> {
    /// Sends a text message, which is not part of the byte stream.
    pub(crate) async fn send_text(&mut self, text: &str) -> io::Result<()> {
        self.queue(TEXT, text.as_bytes());
        self.flush().await
    }

    /// Like a write and a flush, without a copy of the bytes. If the call is cancelled, the stream is unusable.
    pub(crate) async fn send_binary(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.queue_head(BINARY, bytes);
        let queued = std::mem::take(&mut self.out);
        let unsent = queued
            .get(std::mem::take(&mut self.n_sent)..)
            .unwrap_or_default();
        self.stream
            .write_all_buf(&mut Buf::chain(unsent, bytes))
            .await?;
        self.stream.flush().await
    }

    /// Sends all queued frames.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(rest @ [_, ..]) = self.out.get(self.n_sent..) {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                n_sent => self.n_sent += n_sent,
            }
        }
        // An idle connection needs no buffer.
        self.out = Vec::new();
        self.n_sent = 0;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> WebSocket<S> {
    /// Reads the head of the next frame. Returns false if the stream has ended.
    fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        loop {
            let n_missing = missing(&self.head);
            if n_missing == 0 {
                self.frame = Frame::parse(&self.head, self.masks)?;
                self.head.clear();
                return Poll::Ready(Ok(true));
            }
            let mut bytes = [0; MAX_HEAD];
            let mut bytes = ReadBuf::new(bytes.get_mut(..n_missing).unwrap_or_default());
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut bytes))?;
            if bytes.filled().is_empty() {
                return Poll::Ready(Ok(false));
            }
            self.head.extend(bytes.filled());
        }
    }

    /// Reads content of the current frame, and removes its mask. Returns the number of bytes.
    fn poll_content(&mut self, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let n_left = usize::try_from(self.frame.n_left).unwrap_or(usize::MAX);
        let length = buffer.len().min(n_left);
        let mut bytes = ReadBuf::new(buffer.get_mut(..length).unwrap_or_default());
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut bytes))?;
        let n_read = bytes.filled().len();
        for (byte, mask) in bytes
            .filled_mut()
            .iter_mut()
            .zip(self.frame.mask.iter().cycle())
        {
            *byte ^= mask;
        }
        self.frame.mask.rotate_left(n_read % 4);
        self.frame.n_left -= n_read as u64;
        Poll::Ready(Ok(n_read))
    }

    /// Reads the content of a control frame, which contains no data, and answers it if necessary.
    fn poll_control(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.frame.n_left > 0 {
            let mut content = [0; MAX_CONTROL];
            let n_read = ready!(self.poll_content(cx, &mut content))?;
            if n_read == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.control.extend(content.iter().take(n_read));
        }
        let content = std::mem::take(&mut self.control);
        let is_sending = !self.out.is_empty();
        match self.frame.opcode {
            // A client that sends without reading must not fill the memory. RFC 6455, 5.5.3 allows to answer
            // only the latest ping.
            PING if is_sending => {}
            PING => self.queue(PONG, &content),
            CLOSE => {
                self.is_closed = true;
                self.queue(CLOSE, &[]);
            }
            _ => {}
        }
        // If other frames are being sent, the task that sends them sends the answer, too.
        if !is_sending && let Poll::Ready(sent) = self.poll_send(cx) {
            sent?;
        }
        self.frame = Frame::default();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for WebSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while !self.is_closed {
            let is_control = self.frame.opcode >= CLOSE;
            if is_control {
                ready!(self.poll_control(cx))?;
            } else if self.frame.n_left > 0 {
                let n_read = ready!(self.poll_content(cx, buffer.initialize_unfilled()))?;
                buffer.advance(n_read);
                break;
            } else if !ready!(self.poll_head(cx))? {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WebSocket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        let bytes = bytes.get(..MAX_SENT).unwrap_or(bytes);
        self.queue(BINARY, bytes);
        // The rest is sent with the next write, or when the caller flushes the stream.
        if let Poll::Ready(sent) = self.poll_send(cx) {
            sent?;
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_closed {
            self.is_closed = true;
            self.queue(CLOSE, &[]);
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Frame {
    /// Parses a complete head.
    fn parse(head: &[u8], masks: Masks) -> io::Result<Self> {
        let invalid = |why| Err(io::Error::new(io::ErrorKind::InvalidData, why));
        let [first, length, rest @ ..] = head else {
            return invalid("the head of a WebSocket frame is not complete");
        };
        if masks == Masks::Required && length & MASKED == 0 {
            return invalid("a WebSocket frame without a mask");
        }
        // 126 and 127 stand for a length of 2 or 8 bytes that follows.
        let (length, mask) = match (length & !MASKED, rest) {
            (126, [a, b, mask @ ..]) => (u16::from_be_bytes([*a, *b]).into(), mask),
            (127, rest) => match rest.split_first_chunk() {
                Some((length, mask)) => (u64::from_be_bytes(*length), mask),
                None => (0, rest),
            },
            (length, mask) => (length.into(), mask),
        };
        let opcode = first & !FINAL;
        match opcode {
            CONTINUED | BINARY => {}
            CLOSE | PING | PONG if length <= MAX_CONTROL as u64 => {}
            TEXT => return invalid("a text message instead of a binary one"),
            _ => return invalid("a WebSocket frame of an unknown kind"),
        }
        Ok(Self {
            opcode,
            n_left: length,
            mask: mask.try_into().unwrap_or_default(),
        })
    }
}

/// Returns how many bytes of a frame's head are still to come, as far as the known ones tell.
fn missing(head: &[u8]) -> usize {
    let head_length: usize = match head {
        [_, length, ..] => {
            let mask_bytes = if length & MASKED == 0 { 0 } else { 4 };
            let long_length_bytes = match length & !MASKED {
                126 => 2,
                127 => 8,
                _ => 0,
            };
            2 + long_length_bytes + mask_bytes
        }
        _ => 2,
    };
    head_length.saturating_sub(head.len())
}

/// A constant of RFC 6455, 1.3.
const ACCEPT_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// In the first byte of a frame: it is the last one of its message.
const FINAL: u8 = 0x80;
/// In the second byte of a frame: a mask follows, which browsers use.
const MASKED: u8 = 0x80;

const CONTINUED: u8 = 0;
const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;

/// The longest head of a frame, in bytes.
const MAX_HEAD: usize = 14;
/// The longest content of control frames, in bytes.
const MAX_CONTROL: usize = 125;
/// The longest message that is sent: as much as is read from sessions at once.
const MAX_SENT: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use http::HeaderMap;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::{Masks, WebSocket, accept};

    #[test]
    fn example_of_the_rfc_is_accepted() {
        let mut headers = HeaderMap::new();
        let key = "dGhlIHNhbXBsZSBub25jZQ==".parse().unwrap();
        headers.insert("sec-websocket-key", key);
        assert!(accept(&headers).is_none());
        headers.insert("sec-websocket-version", "13".parse().unwrap());
        assert!(accept(&headers).is_none());
        headers.insert("upgrade", "WebSocket".parse().unwrap());
        let accepted = accept(&headers);
        assert_eq!(accepted.as_deref(), Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
    }

    /// A message of the HTML5 client, in two frames.
    fn message(content: &[u8]) -> Vec<u8> {
        let (first, second) = content.split_at(5);
        let mask = *b"key!";
        let masked = |bytes: &[u8]| {
            let keys = mask.iter().cycle();
            bytes.iter().zip(keys).map(|(a, b)| a ^ b).collect()
        };
        let length = u64::try_from(second.len()).unwrap().to_be_bytes();
        [
            vec![0x02, 0x80 | 5],
            mask.to_vec(),
            masked(first),
            // A ping between two frames of a message.
            vec![0x89, 2, b'h', b'i'],
            vec![0x80, 0x80 | 127],
            length.to_vec(),
            mask.to_vec(),
            masked(second),
        ]
        .concat()
    }

    #[tokio::test]
    async fn long_messages_arrive_in_parts() {
        let content: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        let (ours, mut theirs) = tokio::io::duplex(3_000);
        let mut ours = WebSocket::new(ours, Masks::Optional);
        let message = message(&content);
        let mut received = vec![0; content.len()];
        let (sent, read) = tokio::join!(theirs.write_all(&message), ours.read_exact(&mut received));
        sent.unwrap();
        read.unwrap();
        assert!(received == content);
        let mut pong = [0; 4];
        theirs.read_exact(&mut pong).await.unwrap();
        assert_eq!(pong, [0x8a, 2, b'h', b'i']);

        // The other direction, up to the end.
        let long = [7; 300];
        ours.write_all(&long).await.unwrap();
        ours.write_all(b"end").await.unwrap();
        ours.shutdown().await.unwrap();
        drop(ours);
        let mut answer = Vec::new();
        theirs.read_to_end(&mut answer).await.unwrap();
        let head = [0x82, 126, 1, 44];
        let expected = [&head[..], &long, &[0x82, 3], b"end", &[0x88, 0]].concat();
        assert_eq!(answer, expected);
    }

    #[tokio::test]
    async fn frames_without_a_mask_are_refused_where_only_browsers_connect() {
        for (masks, is_read) in [(Masks::Required, false), (Masks::Optional, true)] {
            let (ours, mut theirs) = tokio::io::duplex(8);
            theirs.write_all(&[0x82, 1, b'x']).await.unwrap();
            let read = WebSocket::new(ours, masks).read_u8().await;
            assert_eq!(read.is_ok(), is_read);
        }
    }

    #[tokio::test]
    async fn answers_to_pings_that_nobody_reads_are_dropped() {
        let (ours, mut theirs) = tokio::io::duplex(3);
        let mut ours = WebSocket::new(ours, Masks::Optional);
        let pings = [0x89, 2, b'h', b'i'].repeat(1000);
        let messages = [&pings[..], &[0x82, 1, b'x']].concat();
        let mut received = [0];
        let (sent, read) = tokio::join!(theirs.write_all(&messages), ours.read(&mut received));
        sent.unwrap();
        assert_eq!((read.unwrap(), received), (1, *b"x"));
        assert_eq!(ours.out.len(), 4, "more than one answer is kept");
        // The client gets the answer as soon as it reads, and then one for each ping.
        let mut pong = [0; 4];
        let (flushed, read) = tokio::join!(ours.flush(), theirs.read_exact(&mut pong));
        flushed.unwrap();
        read.unwrap();
        assert_eq!(pong, [0x8a, 2, b'h', b'i']);
        assert!(ours.out.is_empty());
    }

    #[tokio::test]
    async fn closed_and_invalid_streams_end() {
        for (bytes, is_valid) in [
            (&[0x88, 0x80, 1, 2, 3, 4][..], true),
            (&[], true),
            (&[0x81, 1, b'x'], false),
            (&[0xc2, 1, b'x'], false),
            (&[0x89, 126, 1, 0], false),
        ] {
            let (ours, mut theirs) = tokio::io::duplex(100);
            theirs.write_all(bytes).await.unwrap();
            theirs.shutdown().await.unwrap();
            let ended = WebSocket::new(ours, Masks::Optional)
                .read(&mut [0; 9])
                .await;
            assert_eq!(ended.ok(), is_valid.then_some(0), "{bytes:?}");
        }
    }
}
