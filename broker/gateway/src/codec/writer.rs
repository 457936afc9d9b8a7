//! Writer of xpra packets in each encoding.

use super::value::{Encoding, Value};

/// Writes values one after the other. Lists and dictionaries are closed by [`Self::end`].
#[derive(Debug)]
pub struct Writer {
    encoding: Encoding,
    out: Vec<u8>,
}

impl Writer {
    pub fn new(encoding: Encoding) -> Self {
        Self {
            encoding,
            out: Vec::new(),
        }
    }

    pub fn list(&mut self) -> &mut Self {
        self.mark(b'l', 59)
    }

    /// Starts a dictionary; keys and values follow in turn.
    pub fn dictionary(&mut self) -> &mut Self {
        self.mark(b'd', 60)
    }

    /// Ends the innermost list or dictionary.
    pub fn end(&mut self) -> &mut Self {
        self.mark(b'e', 127)
    }

    pub fn text(&mut self, text: &str) -> &mut Self {
        match (self.encoding, u8::try_from(text.len())) {
            // The length of short texts is in their first byte.
            (Encoding::Rencode | Encoding::RencodePlus, Ok(length @ 0..64)) => {
                self.out.push(128 + length);
                self.out.extend_from_slice(text.as_bytes());
                self
            }
            _ => self.counted(b':', text.as_bytes()),
        }
    }

    /// Writes bytes. Only rencodeplus distinguishes them from text.
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        match self.encoding {
            Encoding::Bencode | Encoding::Rencode => self.counted(b':', bytes),
            Encoding::RencodePlus => self.counted(b'/', bytes),
        }
    }

    /// Writes true or false; in bencode, 1 or 0.
    pub fn flag(&mut self, flag: bool) -> &mut Self {
        match self.encoding {
            Encoding::Bencode => self.out.extend(if flag { b"i1e" } else { b"i0e" }),
            Encoding::Rencode | Encoding::RencodePlus => self.out.push(if flag { 67 } else { 68 }),
        }
        self
    }

    /// Copies a value, which must have the same encoding.
    pub fn value(&mut self, value: Value<'_>) -> &mut Self {
        debug_assert_eq!(self.encoding, value.encoding);
        self.out.extend_from_slice(value.encoded);
        self
    }

    /// Returns the encoding and the written values.
    pub fn finish(self) -> (Encoding, Vec<u8>) {
        (self.encoding, self.out)
    }

    /// Writes the byte that starts or ends a list or dictionary in the encoding.
    fn mark(&mut self, bencode: u8, rencode: u8) -> &mut Self {
        self.out.push(match self.encoding {
            Encoding::Bencode => bencode,
            Encoding::Rencode | Encoding::RencodePlus => rencode,
        });
        self
    }

    /// Writes a string after its length and the separator.
    fn counted(&mut self, separator: u8, bytes: &[u8]) -> &mut Self {
        self.out.extend(bytes.len().to_string().into_bytes());
        self.out.push(separator);
        self.out.extend_from_slice(bytes);
        self
    }
}
