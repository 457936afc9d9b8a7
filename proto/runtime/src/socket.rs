//! Listening sockets, and messages between programs on this host.
//!
//! A message on a Unix socket ends when its sender closes this direction of the connection. So a
//! connection carries one request, which can contain a file descriptor, and one answer.

use std::fs;
use std::io::{self, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::net::Shutdown;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use nix::sys::stat::{Mode, umask};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::unix::UCred;
use tokio::net::{UnixListener, UnixStream};
use zeroize::Zeroizing;

use crate::log_limit::LogLimit;

/// A listening Unix socket. Dropping it removes the file, unless systemd has created it.
#[derive(Debug)]
pub struct LocalSocket {
    listener: UnixListener,
    file: Option<PathBuf>,
}

/// A socket can't be opened.
#[derive(Debug, thiserror::Error)]
#[error("can't listen at {address}")]
pub struct BindError {
    address: String,
    source: io::Error,
}

impl BindError {
    /// Returns a function that adds the address to an error.
    pub fn at(address: impl ToString) -> impl FnOnce(io::Error) -> Self {
        move |source| Self {
            address: address.to_string(),
            source,
        }
    }
}

impl LocalSocket {
    /// Listens at a path with these permissions. Replaces a socket that an earlier process has left,
    /// but not one that is still in use.
    pub fn bind(path: &Path, mode: u32) -> Result<Self, BindError> {
        let bind = || -> io::Result<UnixListener> {
            remove_left_over(path)?;
            // With chmod, the file would have wider permissions for a moment.
            let previous_mask = umask(Mode::from_bits_truncate(0o777 & !mode));
            let listener = UnixListener::bind(path);
            umask(previous_mask);
            listener
        };
        Ok(Self {
            listener: bind().map_err(BindError::at(path.display()))?,
            file: Some(path.to_owned()),
        })
    }

    /// Uses a socket passed by systemd, which also removes its file.
    pub fn from_systemd(listener: net::UnixListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener: UnixListener::from_std(listener)?,
            file: None,
        })
    }

    /// Waits for the next connection. Also returns the user and group of the connected process.
    pub async fn accept(&self) -> (UnixStream, UCred) {
        loop {
            match self.try_accept().await {
                Ok(accepted) => return accepted,
                Err(error) => pause_after(&error).await,
            }
        }
    }

    async fn try_accept(&self) -> io::Result<(UnixStream, UCred)> {
        let (stream, _) = self.listener.accept().await?;
        let peer = stream.peer_cred()?;
        Ok((stream, peer))
    }

    /// Logs the path.
    pub fn announce(&self, protocol: &str) {
        let path = self
            .file
            .as_deref()
            .map_or("passed by systemd".into(), Path::to_string_lossy);
        tracing::info!(%path, "listening for {protocol}");
    }
}

/// The file is removed before the socket is closed: until then, no other process replaces it.
impl Drop for LocalSocket {
    fn drop(&mut self) {
        if let Some(path) = &self.file
            && let Err(error) = fs::remove_file(path)
        {
            let path = path.display();
            tracing::warn!(%path, %error, "a Unix socket could not be removed");
        }
    }
}

fn remove_left_over(path: &Path) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else {
        return Ok(());
    };
    let in_use = |text| Err(io::Error::new(io::ErrorKind::AddrInUse, text));
    if !found.file_type().is_socket() {
        return in_use("the path exists and is not a socket; remove it or set another path");
    }
    match net::UnixStream::connect(path) {
        Ok(_) => in_use("another process already listens at this path"),
        Err(_) => fs::remove_file(path),
    }
}

/// Waits after an error of accept(2) that would repeat immediately, such as too few file descriptors.
pub async fn pause_after(error: &io::Error) {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
    static LOGGED: LogLimit<()> = LogLimit::new(LOG_PERIOD);
    if matches!(
        error.kind(),
        ConnectionAborted | ConnectionReset | Interrupted
    ) {
        return;
    }
    if LOGGED.record(()).is_some() {
        tracing::error!(%error, "can't accept connections; LimitNOFILE of this service may be too low");
    }
    tokio::time::sleep(ACCEPT_PAUSE).await;
}

/// Sends a message, together with a file descriptor if there is one.
pub async fn send(
    stream: &mut UnixStream,
    message: &[u8],
    file: Option<BorrowedFd<'_>>,
) -> io::Result<()> {
    let n_sent = match file {
        Some(file) => send_start(stream, message, file).await?,
        None => 0,
    };
    let rest = message.get(n_sent..).unwrap_or_default();
    stream.write_all(rest).await?;
    stream.shutdown().await
}

/// Sends the start of a message together with a file descriptor. Returns the number of bytes sent.
async fn send_start(
    stream: &UnixStream,
    message: &[u8],
    file: BorrowedFd<'_>,
) -> io::Result<usize> {
    let send = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        let files = [file];
        control.push(SendAncillaryMessage::ScmRights(&files));
        let bytes = [IoSlice::new(message)];
        Ok(sendmsg(stream, &bytes, &mut control, SendFlags::NOSIGNAL)?)
    };
    stream.async_io(Interest::WRITABLE, send).await
}

/// Receives a message, or its first `max` bytes, and the file descriptor that was sent with it.
pub async fn receive(
    stream: &mut UnixStream,
    max: usize,
) -> io::Result<(Zeroizing<Vec<u8>>, Option<OwnedFd>)> {
    // Growing would leave a copy of secrets in memory.
    let mut message = Zeroizing::new(vec![0; max]);
    let (mut n_read, file) = receive_start(stream, &mut message).await?;
    if n_read == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    while n_read < max {
        let rest = message.get_mut(n_read..).unwrap_or_default();
        let n_more = stream.read(rest).await?;
        if n_more == 0 {
            break;
        }
        n_read += n_more;
    }
    message.truncate(n_read);
    Ok((message, file))
}

/// Receives the start of a message, and the file descriptor that was sent with it. Returns the number of
/// bytes, which is 0 at the end of the connection.
async fn receive_start(
    stream: &UnixStream,
    buffer: &mut [u8],
) -> io::Result<(usize, Option<OwnedFd>)> {
    let receive = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut buffers = [IoSliceMut::new(buffer)];
        let received = recvmsg(stream, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let file = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut files) => files.next(),
            _ => None,
        });
        Ok((received.bytes, file))
    };
    stream.async_io(Interest::READABLE, receive).await
}

/// Sends a text to a socket, and returns the answer. For programs without a runtime; blocks for at most
/// `limit`.
pub fn query(socket: &Path, request: &str, limit: Duration) -> io::Result<String> {
    let (sender, answer) = mpsc::sync_channel(1);
    let socket = socket.to_owned();
    let request = request.to_owned();
    // The thread ends with the program at the latest.
    std::thread::spawn(move || {
        // Fails if the answer comes after the limit.
        let _unread = sender.send(query_without_limit(&socket, &request));
    });
    answer
        .recv_timeout(limit)
        .unwrap_or_else(|_elapsed| Err(io::ErrorKind::TimedOut.into()))
}

fn query_without_limit(socket: &Path, request: &str) -> io::Result<String> {
    let mut service = net::UnixStream::connect(socket)?;
    service.write_all(request.as_bytes())?;
    service.shutdown(Shutdown::Write)?;
    let mut answer = String::new();
    service.take(MAX_ANSWER).read_to_string(&mut answer)?;
    Ok(answer)
}

/// Pause after an error of accept(2), to limit the CPU load.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);
/// Minimum time between two log lines about errors of accept(2).
const LOG_PERIOD: Duration = Duration::from_secs(60);
/// More than a list of 100,000 sessions or connections.
const MAX_ANSWER: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{ErrorKind, Read as _, Write as _};
    use std::os::fd::AsFd as _;
    use std::os::unix::fs::PermissionsExt as _;

    use tokio::net::UnixStream;

    use super::{LocalSocket, receive, send};

    #[tokio::test]
    async fn socket_in_use_is_not_replaced() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("socket");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        // Replaces a socket file without a listening process.
        let socket = LocalSocket::bind(&path, 0o640).unwrap();
        let mode = path.metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o640);
        assert!(LocalSocket::bind(&path, 0o640).is_err());
        drop(socket);
        assert!(!path.exists());
        std::fs::write(&path, "a file").unwrap();
        assert!(LocalSocket::bind(&path, 0o640).is_err());
        assert!(path.exists());
    }

    #[tokio::test]
    async fn message_arrives_with_its_descriptor() {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        let (mut end, passed) = std::io::pipe().unwrap();
        // Longer than the buffer of the socket.
        let long = vec![b'x'; 1 << 20];
        let sending = send(&mut near, &long, Some(passed.as_fd()));
        let (sent, received) = tokio::join!(sending, receive(&mut far, 2 << 20));
        sent.unwrap();
        let (message, file) = received.unwrap();
        assert!(*message == long);
        drop(passed);
        File::from(file.unwrap()).write_all(b"hello").unwrap();
        let mut text = String::new();
        end.read_to_string(&mut text).unwrap();
        assert_eq!(text, "hello");

        send(&mut far, b"answer", None).await.unwrap();
        let (start, file) = receive(&mut near, 3).await.unwrap();
        assert!(*start == b"ans" && file.is_none());
        drop(far);
        receive(&mut near, 3).await.unwrap();
        let ended = receive(&mut near, 3).await.unwrap_err();
        assert_eq!(ended.kind(), ErrorKind::UnexpectedEof);
    }
}
