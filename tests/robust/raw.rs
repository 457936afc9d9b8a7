//! Raw TCP client for requests that no HTTP library would send.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use tests::wait::{TIMEOUT, now};

/// The bytes received on a connection until it was closed or the time limit.
#[derive(Debug)]
pub(crate) struct RawAnswer {
    pub(crate) bytes: Vec<u8>,
    /// Whether the daemon has closed the connection.
    pub(crate) closed: bool,
    /// The time until then.
    pub(crate) took: Duration,
}

impl RawAnswer {
    /// Reads from `stream` until it is closed, for at most [`TIMEOUT`].
    pub(crate) fn from(stream: &mut TcpStream) -> Self {
        let begun = now();
        let mut got = Self {
            bytes: Vec::new(),
            closed: false,
            took: Duration::ZERO,
        };
        let mut chunk = [0; 16 * 1024];
        while !got.closed && begun.elapsed() < TIMEOUT {
            let left = TIMEOUT.saturating_sub(begun.elapsed());
            stream
                .set_read_timeout(Some(left.max(Duration::from_millis(1))))
                .unwrap();
            match stream.read(&mut chunk) {
                Ok(0) => got.closed = true,
                Ok(count) => got.bytes.extend(&chunk[..count]),
                Err(error) if is_timeout(&error) => {}
                // A reset. All earlier data was read already.
                Err(_) => got.closed = true,
            }
        }
        got.took = begun.elapsed();
        got
    }

    /// Returns the status code of the first answer, or 0 if there is none.
    pub(crate) fn status(&self) -> u16 {
        let text = self.text();
        let code = text
            .strip_prefix("HTTP/1.1 ")
            .and_then(|rest| rest.get(..3));
        code.and_then(|code| code.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    /// Returns the head of the first answer in lower case, and everything after it.
    pub(crate) fn head_and_body(&self) -> (String, String) {
        let text = self.text();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        (head.to_ascii_lowercase(), body.to_owned())
    }
}

/// Connects from 127.0.0.1.
pub(crate) fn connect(to: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect_timeout(&to, TIMEOUT).unwrap();
    stream.set_nodelay(true).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Sends `bytes` on a new connection and returns the answer.
pub(crate) fn exchange(to: SocketAddr, bytes: &[u8]) -> RawAnswer {
    let mut stream = connect(to);
    // The daemon may refuse a request before it has read all of it.
    let _ = stream.write_all(bytes);
    RawAnswer::from(&mut stream)
}

/// Returns a POST request with this body and `Connection: close`.
pub(crate) fn post(path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\
         Content-Type: application/x-www-form-urlencoded\r\n{headers}\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}

/// Returns the form of a login.
pub(crate) fn login_form(user: &str) -> String {
    format!("task=selectsession&sid=farm&user={user}&password=pw&login={user}")
}

/// Returns whether the daemon has closed the connection, without waiting.
pub(crate) fn is_closed(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    match stream.peek(&mut [0]) {
        Ok(count) => count == 0,
        Err(error) => !is_timeout(&error),
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
