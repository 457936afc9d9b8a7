//! The messages between a connection and the owner of its desktop, one line of JSON each.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

use super::vnc_server::Screen;
use super::x11::Display;

/// One end of the socket. Both processes belong to the same user.
pub(super) struct OwnerLink {
    lines: Lines<BufReader<OwnedReadHalf>>,
    writer: OwnedWriteHalf,
}

/// From a connection to the owner.
#[derive(Serialize, Deserialize)]
pub(super) enum OwnerCommand {
    /// The first message, with the broker's request.
    Show(Vec<u8>),
    /// The answer to [`OwnerStatus::InUse`].
    GoOn,
    Suspend,
}

/// From the owner to a connection. An owner that ends without a word has not served the connection.
#[derive(Serialize, Deserialize)]
pub(super) enum OwnerStatus {
    /// Another client has the session.
    InUse,
    /// Another client has the session, and keeps it.
    Taken,
    Ready(Endpoints),
    Replaced,
    /// The session is suspended or has ended.
    Ended,
    Hangs,
    /// The server lacks the program of an application.
    NotInstalled,
    Failed(String),
}

/// Where a connection finds its desktop.
#[derive(Serialize, Deserialize)]
pub(super) struct Endpoints {
    pub(super) session: String,
    /// The session's X display.
    pub(super) display: Display,
    pub(super) session_display: String,
    pub(super) screen: Screen,
    /// The socket of the sound server, if there is one.
    pub(super) sound: Option<PathBuf>,
}

impl OwnerLink {
    pub(super) fn new(stream: UnixStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self {
            lines: BufReader::new(reader).lines(),
            writer,
        }
    }

    #[cfg(test)]
    pub(super) fn pair() -> (Self, Self) {
        let (first, second) = UnixStream::pair().unwrap();
        (Self::new(first), Self::new(second))
    }

    /// If the other side has gone, [`Self::receive`] says so.
    pub(super) async fn send(&mut self, message: &impl Serialize) {
        let mut line = serde_json::to_vec(message).unwrap_or_default();
        line.push(b'\n');
        let _has_gone = self.writer.write_all(&line).await;
    }

    /// Returns None if the other side has gone. Nothing is lost if the call is cancelled.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Result<Option<T>> {
        let line = self.lines.next_line().await.unwrap_or_default();
        let message = line.map(|line| serde_json::from_str(&line)).transpose();
        message.context("another version of this program has the desktop")
    }
}
