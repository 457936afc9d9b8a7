//! A file or a folder that is being sent.

use std::io::{self, Read};
use std::path::Path;

use anyhow::Result;
use flate2::Crc;
use nix::fcntl::OFlag;
use proto::{Text, text};

use super::archive::Archive;
use super::snapshot::Snapshot;

pub(super) struct Download {
    source: Source,
    sent: Crc,
}

enum Source {
    File(Snapshot),
    Folder(Archive),
}

impl Download {
    pub(super) fn file(path: &Path) -> Result<Self> {
        Ok(Self {
            source: Source::File(Snapshot::open(path, OFlag::empty())?),
            sent: Crc::new(),
        })
    }

    pub(super) fn folder(path: &Path) -> Result<Self> {
        Ok(Self {
            source: Source::Folder(Archive::open(path)?),
            sent: Crc::new(),
        })
    }

    pub(super) fn size(&self) -> u64 {
        match &self.source {
            Source::File(file) => file.size(),
            Source::Folder(archive) => archive.estimated_size,
        }
    }

    /// Returns fewer bytes only at the end.
    pub(super) fn read(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let source: &mut dyn Read = match &mut self.source {
            Source::File(file) => file,
            Source::Folder(archive) => archive,
        };
        let mut bytes = Vec::with_capacity(length);
        source.take(length as u64).read_to_end(&mut bytes)?;
        self.sent.update(&bytes);
        Ok(bytes)
    }

    /// Returns the checksum of the bytes that were sent, and a warning about what they lack.
    pub(super) fn close(self) -> Result<(u32, Option<Text>)> {
        let warning = match self.source {
            Source::File(file) => file
                .has_grown()
                .then(|| text!("The file has grown since the download began.")),
            Source::Folder(archive) => archive.close()?,
        };
        Ok((self.sent.sum(), warning))
    }
}
