//! The frames that carry several channels between this program and the page.
//!
//! A frame has a byte for its channel, four bytes for the length of its content, and that content.

use std::fs::File;
use std::io::{self, Cursor, Read, Write as _};
use std::sync::{Arc, Mutex};

use runtime::locked;
use serde::Serialize;

/// The numbers are also in `frames.js`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channel {
    Vnc = 0,
    /// Returned unchanged, so that the page can measure the line.
    Echo = 1,
    /// JSON.
    Control = 2,
    Opus = 3,
    Pcm = 4,
    /// JSON: an order about files, or its answer.
    FileCommand = 5,
    FileData = 6,
    /// JSON: the windows of a rootless session, and the menu of published applications.
    Applications = 7,
    /// JSON: whether the desktop is locked.
    Lock = 8,
}

/// The way to the page, for several threads.
#[derive(Clone)]
pub(super) struct Output(Arc<Mutex<File>>);

/// Reads the VNC in a stream of frames, and hands the other frames to a function.
pub(super) struct VncReader<R, F> {
    frames: R,
    on_other: F,
    unread: Cursor<Vec<u8>>,
}

impl Channel {
    /// Returns the channels on which a page sends.
    fn from_page(number: u8) -> Option<Self> {
        let all = [
            Self::Vnc,
            Self::Echo,
            Self::Control,
            Self::FileCommand,
            Self::FileData,
        ];
        all.into_iter().find(|channel| *channel as u8 == number)
    }
}

impl Output {
    pub(super) fn new(stream: File) -> Self {
        Self(Arc::new(Mutex::new(stream)))
    }

    /// Blocks while the page is behind.
    pub(super) fn send(&self, channel: Channel, content: &[u8]) -> io::Result<()> {
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        self.send_plain(&[&[channel as u8][..], &length.to_be_bytes(), content].concat())
    }

    pub(super) fn send_json(&self, channel: Channel, message: &impl Serialize) -> io::Result<()> {
        self.send(channel, &serde_json::to_vec(message)?)
    }

    /// Sends bytes without a frame.
    pub(super) fn send_plain(&self, bytes: &[u8]) -> io::Result<()> {
        locked(&self.0).write_all(bytes)
    }
}

impl<R: Read, F: FnMut(Channel, Vec<u8>)> VncReader<R, F> {
    pub(super) fn new(frames: R, on_other: F) -> Self {
        Self {
            frames,
            on_other,
            unread: Cursor::default(),
        }
    }
}

impl<R: Read, F: FnMut(Channel, Vec<u8>)> Read for VncReader<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.position() == self.unread.get_ref().len() as u64 {
            let mut head = [0; 5];
            self.frames.read_exact(&mut head)?;
            let [number, length @ ..] = head;
            let length = u32::from_be_bytes(length) as usize;
            if length > MAX_CONTENT_BYTES {
                return Err(io::Error::other("a frame is too long"));
            }
            let mut content = vec![0; length];
            self.frames.read_exact(&mut content)?;
            match Channel::from_page(number) {
                Some(Channel::Vnc) => self.unread = Cursor::new(content),
                Some(other) => (self.on_other)(other, content),
                // The page is of a later version.
                None => {}
            }
        }
        self.unread.read(buffer)
    }
}

/// Holds the longest text for the clipboard.
const MAX_CONTENT_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read as _};

    use proptest::prelude::{prop, proptest};

    use super::{Channel, VncReader};

    #[test]
    fn vnc_is_joined_and_other_channels_are_handed_on() {
        let frames = b"\0\0\0\0\x02ab\x01\0\0\0\x01e\0\0\0\0\0\x63\0\0\0\x01?\0\0\0\0\x01c";
        let mut vnc = [0; 3];
        let mut others = Vec::new();
        let mut reader = VncReader::new(&frames[..], |channel, content| {
            others.push((channel, content));
        });
        reader.read_exact(&mut vnc).unwrap();
        assert_eq!(&vnc, b"abc");
        assert_eq!(others, [(Channel::Echo, b"e".to_vec())]);
    }

    #[test]
    fn frame_that_is_too_long_is_refused_before_it_is_read() {
        let mut reader = VncReader::new(&b"\x06\0\x10\0\x01"[..], |_, _| {});
        assert_eq!(reader.read(&mut [0]).unwrap_err().kind(), ErrorKind::Other);
    }

    proptest! {
        #[test]
        fn no_more_comes_out_than_went_in(bytes in prop::collection::vec(prop::sample::select(&[0_u8, 0, 0, 0, 1, 6, 255][..]), 0..200)) {
            let mut vnc = Vec::new();
            assert!(VncReader::new(bytes.as_slice(), |_, _| {}).read_to_end(&mut vnc).is_err());
            assert!(vnc.len() <= bytes.len());
        }
    }
}
