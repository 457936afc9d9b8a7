//! The contents that a file had when it was opened. The file may grow meanwhile, as a log does.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::{Crc, CrcWriter};
use nix::fcntl::OFlag;
use proto::text;

/// Reading its last byte fails if the file has changed in any other way.
pub(super) struct Snapshot {
    file: File,
    opened: Metadata,
    n_unread: u64,
    read: Crc,
}

impl Snapshot {
    pub(super) fn open(path: &Path, flags: OFlag) -> io::Result<Self> {
        // Without O_NONBLOCK, a named pipe would block.
        let file = File::options()
            .read(true)
            .custom_flags((flags | OFlag::O_NONBLOCK).bits())
            .open(path)?;
        let opened = file.metadata()?;
        if !opened.is_file() {
            return Err(io::Error::other(text!("This is not an ordinary file.")));
        }
        Ok(Self {
            file,
            n_unread: opened.len(),
            opened,
            read: Crc::new(),
        })
    }

    pub(super) fn size(&self) -> u64 {
        self.opened.len()
    }

    pub(super) fn has_grown(&self) -> bool {
        self.file
            .metadata()
            .is_ok_and(|now| now.len() > self.size())
    }

    /// Reads the contents from their beginning, and returns their CRC-32.
    pub(super) fn checksum(&mut self) -> io::Result<u32> {
        self.file.rewind()?;
        let mut stored = CrcWriter::new(io::sink());
        io::copy(&mut (&self.file).take(self.size()), &mut stored)?;
        Ok(stored.crc().sum())
    }

    fn is_intact(&mut self) -> io::Result<bool> {
        let now = self.file.metadata()?;
        let is_untouched = now.len() == self.size() && now.modified()? == self.opened.modified()?;
        Ok(is_untouched || self.checksum()? == self.read.sum())
    }
}

impl Read for Snapshot {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.n_unread == 0 || buffer.is_empty() {
            return Ok(0);
        }
        let n_read = (&self.file).take(self.n_unread).read(buffer)?;
        self.read.update(buffer.get(..n_read).unwrap_or_default());
        self.n_unread -= n_read as u64;
        if n_read == 0 || (self.n_unread == 0 && !self.is_intact()?) {
            return Err(io::Error::other(text!(
                "The file has changed during the download."
            )));
        }
        Ok(n_read)
    }
}
