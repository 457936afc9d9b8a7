//! Fuzz target: WebSocket frames from browsers. The result must not depend on how TCP divides them.
#![no_main]

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use broker::net::websocket::{Masks, WebSocket};
use libfuzzer_sys::fuzz_target;
use tokio::io::{AsyncRead, ReadBuf, join};

/// Returns at most `step` bytes with each read.
struct Divided<'a> {
    rest: &'a [u8],
    step: usize,
}

impl AsyncRead for Divided<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let length = self.rest.len().min(self.step).min(buffer.remaining());
        let (part, rest) = self.rest.split_at(length);
        buffer.put_slice(part);
        self.rest = rest;
        Poll::Ready(Ok(()))
    }
}

/// Returns the content of the messages, the answers to control frames, and whether the frames were valid.
fn receive(rest: &[u8], step: usize) -> (Vec<u8>, Vec<u8>, bool) {
    let (mut content, mut answers) = (Vec::new(), Vec::new());
    let mut socket = WebSocket::new(join(Divided { rest, step }, &mut answers), Masks::Optional);
    let is_valid = loop {
        let mut bytes = [0; 61];
        let mut bytes = ReadBuf::new(&mut bytes);
        let cx = &mut Context::from_waker(Waker::noop());
        match Pin::new(&mut socket).poll_read(cx, &mut bytes) {
            Poll::Pending => panic!("all input is there"),
            Poll::Ready(Ok(())) if !bytes.filled().is_empty() => content.extend(bytes.filled()),
            Poll::Ready(result) => break result.is_ok(),
        }
    };
    (content, answers, is_valid)
}

fuzz_target!(|input: (u8, &[u8])| {
    let (step, frames) = input;
    let whole = receive(frames, usize::MAX);
    assert_eq!(whole, receive(frames, usize::from(step) + 1));
    assert!(whole.0.len() + whole.1.len() <= frames.len());
});
