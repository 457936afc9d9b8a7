//! Position of the packets in a byte stream that is copied without being decoded.

use super::header::{HEADER_BYTES, Header};

/// Follows a stream from header to header, to find the places where another packet may be inserted.
#[derive(Clone, Debug, Default)]
pub struct Boundaries {
    /// The header that is being received.
    header: [u8; HEADER_BYTES],
    /// How many of its bytes have arrived; 0 within the content of a frame.
    n_header_bytes: usize,
    /// Content of the current frame that is still to come, in bytes.
    n_left: usize,
    /// Whether the last frame was a chunk, so that the rest of its packet follows.
    has_chunks: bool,
    /// Whether something else than a header was found.
    is_lost: bool,
}

impl Boundaries {
    /// Returns whether the last packet is complete.
    pub fn is_between_packets(&self) -> bool {
        !self.is_lost && self.n_header_bytes == 0 && self.n_left == 0 && !self.has_chunks
    }

    /// Follows the next bytes. Returns the end of the last packet that is complete within them.
    pub fn advance(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        let mut last = None;
        while !self.is_lost && at < bytes.len() {
            let rest = bytes.get(at..).unwrap_or_default();
            if self.n_left > 0 {
                let n_skipped = self.n_left.min(rest.len());
                self.n_left -= n_skipped;
                at += n_skipped;
            } else {
                let missing = self.header.iter_mut().skip(self.n_header_bytes);
                let n_copied = missing.len().min(rest.len());
                for (to, from) in missing.zip(rest) {
                    *to = *from;
                }
                self.n_header_bytes += n_copied;
                at += n_copied;
                if self.n_header_bytes < HEADER_BYTES {
                    break;
                }
                self.n_header_bytes = 0;
                let Ok(header) = Header::parse(self.header) else {
                    self.is_lost = true;
                    break;
                };
                self.has_chunks = !header.is_main();
                self.n_left = usize::try_from(header.size).unwrap_or(usize::MAX);
            }
            if self.is_between_packets() {
                last = Some(at);
            }
        }
        last
    }
}
