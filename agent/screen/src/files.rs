//! Lists, sends and receives the user's files for the page.
//!
//! Each order and each piece of an upload gets one answer, in their order. The page decides how many are on their way.

mod folders;
mod permissions;
mod upload;

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

use anyhow::{Context as _, Result, bail, ensure};
use flate2::Crc;
use nix::fcntl::OFlag;
use nix::sys::stat::Mode;
use proto::screen::Files;
use serde::{Deserialize, Serialize};

use super::frames::{Channel, Output};
use folders::{Listing, RawPath};
pub(super) use upload::Leftover;
use upload::{Slot, Upload};

#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
#[serde(rename_all = "lowercase", tag = "do")]
enum FileCommand {
    /// Lists the names that contain `filter`. The default is the home folder.
    List {
        folder: Option<RawPath>,
        filter: String,
    },
    /// Begins an upload. The default is the folder of the desktop.
    Create {
        folder: Option<RawPath>,
        name: String,
        replaces: bool,
    },
    /// Gives a complete upload its name.
    Finish {
        size: u64,
        /// Pages of version 0.3.0 send none.
        crc32: Option<u32>,
    },
    /// Begins a download.
    Open {
        path: RawPath,
    },
    Read {
        length: usize,
    },
    /// Ends a download, or discards an upload.
    Close,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase", tag = "is")]
enum FileReply {
    Listed(Listing),
    Created {
        folder: RawPath,
    },
    Exists,
    Opened {
        size: u64,
    },
    /// Sent as it is, on a channel of its own.
    #[serde(skip)]
    Data(Vec<u8>),
    Done,
    /// The end of a download, with the checksum of the bytes that were sent.
    Closed {
        crc32: u32,
    },
    /// With the reason, for the user. The transfer has ended.
    Failed {
        text: String,
    },
}

enum Transfer {
    None,
    Upload(Upload),
    /// With the state of the file at the beginning.
    Download(File, Metadata, Crc),
}

struct FileServer {
    allowed: Files,
    transfer: Transfer,
    slot: Slot,
    /// Called for each upload, since the desktop may start after the connection.
    desktop_umask: Box<dyn Fn() -> Mode + Send>,
}

/// Starts the thread that answers the frames about files.
pub(super) fn serve(
    allowed: Files,
    output: Output,
    leftover: &Leftover,
    desktop_umask: impl Fn() -> Mode + Send + 'static,
) -> SyncSender<(Channel, Vec<u8>)> {
    let (sender, frames) = sync_channel::<(Channel, Vec<u8>)>(MAX_WAITING);
    let mut server = FileServer::new(allowed, leftover, desktop_umask);
    thread::spawn(move || {
        frames.iter().try_for_each(
            |(channel, content)| match server.answer(channel, &content) {
                FileReply::Data(bytes) => output.send(Channel::FileData, &bytes),
                other => output.send_json(Channel::FileCommand, &other),
            },
        )
    });
    sender
}

impl FileServer {
    fn new(
        allowed: Files,
        leftover: &Leftover,
        desktop_umask: impl Fn() -> Mode + Send + 'static,
    ) -> Self {
        Self {
            allowed,
            transfer: Transfer::None,
            slot: leftover.slot(),
            desktop_umask: Box::new(desktop_umask),
        }
    }

    fn answer(&mut self, channel: Channel, content: &[u8]) -> FileReply {
        let answer = match channel {
            Channel::FileData => self.write(content),
            _ => serde_json::from_slice(content)
                .or(Err(anyhow::anyhow!(
                    "The server does not understand this page"
                )))
                .and_then(|command| self.handle(command)),
        };
        answer.unwrap_or_else(|error| {
            let reason = error.root_cause().to_string();
            let text = reason.split(" (os error").next().unwrap_or_default();
            FileReply::Failed {
                text: text.to_owned(),
            }
        })
    }

    fn handle(&mut self, command: FileCommand) -> Result<FileReply> {
        // A list may come in the middle of a transfer. After any other order, the transfer goes on only if that succeeds.
        if let FileCommand::List { folder, filter } = command {
            ensure!(self.allowed.allows_download, FORBIDDEN);
            let folder = folder.map_or_else(folders::home, |folder| Ok(folder.0))?;
            return Ok(FileReply::Listed(Listing::read(&folder, &filter)?));
        }
        match (
            command,
            std::mem::replace(&mut self.transfer, Transfer::None),
        ) {
            (
                FileCommand::Create {
                    folder,
                    name,
                    replaces,
                },
                previous,
            ) => {
                drop(previous);
                ensure!(self.allowed.allows_upload, FORBIDDEN);
                let folder = folder.map_or_else(folders::desktop, |folder| Ok(folder.0))?;
                let (umask, slot) = ((self.desktop_umask)(), self.slot.clone());
                let Some(upload) = Upload::begin(&folder, &name, replaces, umask, slot)? else {
                    return Ok(FileReply::Exists);
                };
                self.transfer = Transfer::Upload(upload);
                Ok(FileReply::Created {
                    folder: RawPath(folder),
                })
            }
            (FileCommand::Finish { size, crc32 }, Transfer::Upload(upload)) => {
                upload.finish(size, crc32).map(|()| FileReply::Done)
            }
            (FileCommand::Open { path }, _) => {
                ensure!(self.allowed.allows_download, FORBIDDEN);
                // Without the flag, a named pipe would block.
                let file = File::options()
                    .read(true)
                    .custom_flags(OFlag::O_NONBLOCK.bits())
                    .open(path.0)?;
                let found = file.metadata()?;
                ensure!(found.is_file(), "This is not an ordinary file");
                let size = found.len();
                self.transfer = Transfer::Download(file, found, Crc::new());
                Ok(FileReply::Opened { size })
            }
            (FileCommand::Read { length }, Transfer::Download(mut file, before, mut sent))
                if length <= MAX_READ_BYTES =>
            {
                let mut bytes = vec![0; length];
                let read = file.read_exact(&mut bytes);
                let now = file.metadata()?;
                let is_same = now.len() == before.len() && now.modified()? == before.modified()?;
                ensure!(is_same, "The file has changed during the download");
                read?;
                sent.update(&bytes);
                self.transfer = Transfer::Download(file, before, sent);
                Ok(FileReply::Data(bytes))
            }
            (FileCommand::Close, Transfer::Download(_, _, sent)) => {
                Ok(FileReply::Closed { crc32: sent.sum() })
            }
            (FileCommand::Close, _) => Ok(FileReply::Done),
            (
                FileCommand::List { .. } | FileCommand::Finish { .. } | FileCommand::Read { .. },
                _,
            ) => {
                bail!(NO_TRANSFER)
            }
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<FileReply> {
        let upload = match std::mem::replace(&mut self.transfer, Transfer::None) {
            Transfer::Upload(upload) => Some(upload),
            Transfer::None | Transfer::Download(..) => None,
        };
        let mut upload = upload.context(NO_TRANSFER)?;
        upload.write(bytes)?;
        self.transfer = Transfer::Upload(upload);
        Ok(FileReply::Done)
    }
}

const FORBIDDEN: &str = "This desktop does not allow that";
const NO_TRANSFER: &str = "The transfer has ended";
/// More than the page sends before it waits for an answer, so that keys never wait for the disk.
const MAX_WAITING: usize = 64;
const MAX_READ_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
