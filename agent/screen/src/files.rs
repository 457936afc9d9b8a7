//! Lists, sends and receives the user's files for the page.
//!
//! Each order and each piece of an upload gets one answer, in their order. The page decides how many are on their way.

mod archive;
mod download;
mod folders;
mod permissions;
mod reason;
mod snapshot;
mod upload;
mod zip;

use std::fs::File;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use nix::sys::stat::Mode;
use proto::screen::Files;
use proto::{Text, text};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::frames::{Channel, Output};
use super::idle::TransferActivity;
use super::screen_lock::ScreenLock;
use download::Download;
use folders::{Listing, RawPath};
use reason::reason_of;
pub(super) use upload::Leftover;
use upload::{Fingerprint, Slot, Upload};

#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
#[serde(rename_all = "lowercase", tag = "do")]
enum FileCommand {
    /// Lists the names that contain `filter`. The default is the home folder.
    List {
        folder: Option<RawPath>,
        filter: String,
    },
    /// Begins an upload.
    Create {
        #[serde(flatten)]
        destination: Destination,
        name: String,
        replaces: bool,
        /// What a lost connection may have delivered. If the file has these contents, the answer is `Stored`.
        sent: Option<Fingerprint>,
    },
    Mkdir(Destination),
    /// Gives a complete upload its name.
    Finish {
        size: u64,
        crc32: u32,
    },
    /// Begins a download.
    Open {
        path: RawPath,
    },
    /// Begins the download of a folder. Its size is an estimate, and a short piece marks its end.
    Archive {
        path: RawPath,
    },
    Read {
        length: usize,
    },
    /// Ends a download, or discards an upload.
    Close,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
struct Destination {
    /// The default is the folder of the desktop.
    folder: Option<RawPath>,
    /// The path below `folder`, which is created as needed.
    #[serde(default)]
    subfolders: Vec<String>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase", tag = "is")]
enum FileReply {
    Listed(Listing),
    Created {
        folder: RawPath,
    },
    Exists,
    Stored {
        folder: RawPath,
    },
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
        warning: Option<String>,
        /// What the download lacks, for the user.
        message: Option<Text>,
    },
    /// With the reason, for the user. The transfer has ended.
    Failed {
        message: Text,
    },
}

enum Transfer {
    None,
    Upload(Upload),
    Download(Download),
}

struct FileServer {
    allowed: Files,
    lock: ScreenLock,
    transfer: Transfer,
    /// The page has begun to upload a series of files, which it ends with [`FileCommand::Close`].
    is_in_series: bool,
    slot: Slot,
    /// Called again and again, since the desktop may start after the connection.
    desktop_umask: Box<dyn Fn() -> Mode + Send>,
    last_umask: Option<(Instant, Mode)>,
}

/// Starts the thread that answers the frames about files.
pub(super) fn serve(
    allowed: Files,
    output: Output,
    mut activity: TransferActivity,
    leftover: &Leftover,
    lock: ScreenLock,
    desktop_umask: impl Fn() -> Mode + Send + 'static,
) -> SyncSender<(Channel, Vec<u8>)> {
    let (sender, frames) = sync_channel::<(Channel, Vec<u8>)>(MAX_WAITING);
    let mut server = FileServer::new(allowed, leftover, lock, desktop_umask);
    thread::spawn(move || {
        frames.iter().try_for_each(|(channel, content)| {
            let reply = server.answer(channel, &content);
            if !matches!(reply, FileReply::Failed { .. }) {
                let _or_display_is_gone = activity.record();
            }
            match reply {
                FileReply::Data(bytes) => output.send(Channel::FileData, &bytes),
                other => output.send_json(Channel::FileCommand, &other),
            }
        })
    });
    sender
}

impl FileServer {
    fn new(
        allowed: Files,
        leftover: &Leftover,
        lock: ScreenLock,
        desktop_umask: impl Fn() -> Mode + Send + 'static,
    ) -> Self {
        Self {
            allowed,
            lock,
            transfer: Transfer::None,
            is_in_series: false,
            slot: leftover.slot(),
            desktop_umask: Box::new(desktop_umask),
            last_umask: None,
        }
    }

    fn answer(&mut self, channel: Channel, content: &[u8]) -> FileReply {
        let answer = match channel {
            Channel::FileData => self.write(content),
            _ => serde_json::from_slice(content)
                .or(Err(anyhow::anyhow!(text!(
                    "The server does not understand this page."
                ))))
                .and_then(|command| self.handle(command)),
        };
        answer.unwrap_or_else(|error| FileReply::Failed {
            message: reason_of(&error),
        })
    }

    fn handle(&mut self, command: FileCommand) -> Result<FileReply> {
        self.check_lock(&command)?;
        // A list may come in the middle of a transfer. After any other order, the transfer goes on only if that succeeds.
        if let FileCommand::List { folder, filter } = command {
            ensure!(
                self.allowed.allows_download,
                text!("This desktop does not allow that.")
            );
            let folder = folder.map_or_else(folders::home, |folder| Ok(folder.0))?;
            return Ok(FileReply::Listed(Listing::read(&folder, &filter)?));
        }
        match (
            command,
            std::mem::replace(&mut self.transfer, Transfer::None),
        ) {
            (
                FileCommand::Create {
                    destination,
                    name,
                    replaces,
                    sent,
                },
                previous,
            ) => {
                drop(previous);
                let (folder, parent) = self.open_destination(destination)?;
                if sent.is_some_and(|sent| sent.is_stored(&parent, &name)) {
                    return Ok(FileReply::Stored { folder });
                }
                let slot = self.slot.clone();
                let Some(upload) = Upload::begin(parent, &name, replaces, self.umask(), slot)?
                else {
                    return Ok(FileReply::Exists);
                };
                self.transfer = Transfer::Upload(upload);
                Ok(FileReply::Created { folder })
            }
            (FileCommand::Mkdir(destination), _) => {
                let (folder, _created) = self.open_destination(destination)?;
                Ok(FileReply::Created { folder })
            }
            (FileCommand::Finish { size, crc32 }, Transfer::Upload(upload)) => {
                upload.finish(size, crc32).map(|()| FileReply::Done)
            }
            (FileCommand::Open { path }, _) => self.begin_download(|| Download::file(&path.0)),
            (FileCommand::Archive { path }, _) => self.begin_download(|| Download::folder(&path.0)),
            (FileCommand::Read { length }, Transfer::Download(mut download))
                if length <= MAX_READ_BYTES =>
            {
                let bytes = download.read(length)?;
                self.transfer = Transfer::Download(download);
                Ok(FileReply::Data(bytes))
            }
            (FileCommand::Close, Transfer::Download(download)) => {
                let (crc32, message) = download.close()?;
                let warning = message.as_ref().map(crate::previous_release::warning);
                Ok(FileReply::Closed {
                    crc32,
                    warning,
                    message,
                })
            }
            (FileCommand::Close, _) => Ok(FileReply::Done),
            (
                FileCommand::List { .. } | FileCommand::Finish { .. } | FileCommand::Read { .. },
                _,
            ) => {
                bail!(text!("The transfer has ended."))
            }
        }
    }

    /// Behind a lock, only what has begun before goes on.
    fn check_lock(&mut self, command: &FileCommand) -> Result<()> {
        let is_unlocked = !self.lock.is_locked();
        let is_allowed = match command {
            FileCommand::List { .. } => is_unlocked,
            FileCommand::Open { .. } | FileCommand::Archive { .. } => {
                self.is_in_series = false;
                is_unlocked
            }
            FileCommand::Create { .. } | FileCommand::Mkdir(_) => {
                self.is_in_series |= is_unlocked;
                self.is_in_series
            }
            FileCommand::Close => {
                self.is_in_series = false;
                true
            }
            FileCommand::Finish { .. } | FileCommand::Read { .. } => true,
        };
        ensure!(is_allowed, text!("Unlock the desktop first."));
        Ok(())
    }

    fn begin_download(&mut self, open: impl FnOnce() -> Result<Download>) -> Result<FileReply> {
        ensure!(
            self.allowed.allows_download,
            text!("This desktop does not allow that.")
        );
        let download = open()?;
        let size = download.size();
        self.transfer = Transfer::Download(download);
        Ok(FileReply::Opened { size })
    }

    /// Returns the path of the folder, and the last of its subfolders.
    fn open_destination(
        &mut self,
        Destination { folder, subfolders }: Destination,
    ) -> Result<(RawPath, File)> {
        ensure!(
            self.allowed.allows_upload,
            text!("This desktop does not allow that.")
        );
        let folder = folder.map_or_else(folders::desktop, |folder| Ok(folder.0))?;
        let last = upload::create_folders(&folder, &subfolders, self.umask())?;
        Ok((RawPath(folder), last))
    }

    fn umask(&mut self) -> Mode {
        self.last_umask
            .take_if(|(read_at, _)| read_at.elapsed() > UMASK_LIFETIME);
        let read = || (Instant::now(), (self.desktop_umask)());
        self.last_umask.get_or_insert_with(read).1
    }

    fn write(&mut self, bytes: &[u8]) -> Result<FileReply> {
        let upload = match std::mem::replace(&mut self.transfer, Transfer::None) {
            Transfer::Upload(upload) => Some(upload),
            Transfer::None | Transfer::Download(..) => None,
        };
        let mut upload = upload.ok_or_else(|| text!("The transfer has ended."))?;
        upload.write(bytes)?;
        self.transfer = Transfer::Upload(upload);
        Ok(FileReply::Done)
    }
}

/// More than the page sends before it waits for an answer, so that keys never wait for the disk.
const MAX_WAITING: usize = 64;
const MAX_READ_BYTES: usize = 256 * 1024;
/// Finding the umask takes a scan of all processes, which costs more than a small file.
const UMASK_LIFETIME: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
