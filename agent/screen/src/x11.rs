//! Connections to local X displays, made as libxcb makes them.
//!
//! The abstract socket comes first: x2goagent has no other if `/tmp/.X11-unix` does not belong to root.

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixStream};

use anyhow::Result;
use nix::unistd::gethostname;
use tokio::process::Command;
use x11rb::reexports::x11rb_protocol::xauth::{Family, get_auth};
use x11rb::rust_connection::{DefaultStream, RustConnection};

use crate::commands::run;

/// Blocks until the X server has answered.
pub(crate) fn connect(display: u32, cookie: Vec<u8>) -> Result<RustConnection> {
    let path = socket_of(display);
    let socket = UnixStream::connect_addr(&SocketAddr::from_abstract_name(&path)?)
        .or_else(|_| UnixStream::connect(&path))?;
    let (stream, _address) = DefaultStream::from_unix_stream(socket)?;
    let method = b"MIT-MAGIC-COOKIE-1".to_vec();
    Ok(RustConnection::connect_to_stream_with_auth_info(
        stream, 0, method, cookie,
    )?)
}

/// Opens only the socket, for an X server that may not answer.
pub(crate) async fn open_socket(display: u32) -> io::Result<tokio::net::UnixStream> {
    let path = socket_of(display);
    match tokio::net::UnixStream::connect(format!("\0{path}")).await {
        Ok(socket) => Ok(socket),
        Err(_) => tokio::net::UnixStream::connect(path).await,
    }
}

/// Returns the cookie of a display in the user's authority file.
pub(crate) fn stored_cookie(display: u32) -> Option<Vec<u8>> {
    let host = gethostname().ok()?;
    let entry = get_auth(
        Family::LOCAL,
        host.as_encoded_bytes(),
        display.try_into().ok()?,
    );
    Some(entry.ok()??.1)
}

/// Adds a cookie in hexadecimal to the authority file of `xauth`. It is no argument, since all users can read those.
pub(crate) async fn store_cookie(mut xauth: Command, display: u32, cookie: &str) -> Result<()> {
    xauth.args(["source", "-"]);
    run(xauth, format!("add :{display} . {cookie}\n").as_bytes())
        .await
        .map(drop)
}

fn socket_of(display: u32) -> String {
    format!("/tmp/.X11-unix/X{display}")
}
