//! What any account can find out about the X display of a session.

use std::io;

use proto::SessionId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Opens only the socket, for an X server that may not answer. The abstract one comes first, since `/tmp` can be private.
pub async fn open_socket(display: u32) -> io::Result<UnixStream> {
    let path = socket_of(display);
    match UnixStream::connect(format!("\0{path}")).await {
        Ok(socket) => Ok(socket),
        Err(_) => UnixStream::connect(path).await,
    }
}

pub fn socket_of(display: u32) -> String {
    format!("/tmp/.X11-unix/X{display}")
}

/// Returns unless the X server hangs.
pub async fn greet(display: u32) -> io::Result<()> {
    let mut socket = open_socket(display).await?;
    // X11.0 without a cookie. A refusal is an answer, too.
    socket.write_all(b"l\0\x0b\0\0\0\0\0\0\0\0\0").await?;
    socket.read_u8().await.map(drop)
}

/// Returns the name of a socket that `x2gobroker-screen` has for a session. The ID itself can be too long for that.
pub fn screen_socket(kind: &str, session: &SessionId) -> String {
    let digest = u64::from_be_bytes(runtime::sha256(session.as_str().as_bytes()));
    format!("{kind}-{digest:016x}")
}

/// The kind of [`screen_socket`] that exists while a browser has the session.
pub const OWNER: &str = "owner";
/// The kind of [`screen_socket`] that exists while only programs of other sessions keep the session from ending.
pub const DEPENDENTS: &str = "dependents";
