//! Reader of values in each encoding.

use super::token::Token;
use super::{bencode, rencode};

/// The encoding of a packet, with its flag in the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// The HTML5 client of xpra 3.
    Bencode = 0,
    /// xpra 3.
    Rencode = 1,
    /// xpra 4 and later.
    RencodePlus = 16,
}

/// One complete value of a packet.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    pub(crate) encoding: Encoding,
    /// Always one complete value.
    pub(crate) encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Splits the first value off `bytes`. Returns it and the rest; None if the bytes do not start with
    /// a complete value.
    pub fn parse(encoding: Encoding, bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (encoded, rest) = bytes.split_at_checked(length(encoding, bytes, MAX_DEPTH)?)?;
        Some((Self { encoding, encoded }, rest))
    }

    /// Returns the content of a string. The encodings of xpra 3 do not distinguish text from bytes.
    pub fn bytes(self) -> Option<&'a [u8]> {
        match token(self.encoding, self.encoded)? {
            (Token::Bytes(bytes), _) => Some(bytes),
            _ => None,
        }
    }

    /// Returns a string that is valid UTF-8.
    pub fn text(self) -> Option<&'a str> {
        std::str::from_utf8(self.bytes()?).ok()
    }

    /// Returns whether this is true or 1, which bencode uses instead.
    pub fn is_true(self) -> bool {
        matches!(
            token(self.encoding, self.encoded),
            Some((Token::Other(true), _))
        )
    }

    /// Returns the values in a list, or the keys and values of a dictionary in turn. Empty for other
    /// values.
    pub fn items(self) -> impl Iterator<Item = Self> {
        let mut rest: &[u8] = &[];
        let mut max_items = usize::MAX;
        if let Some((Token::List(count), head_length)) = token(self.encoding, self.encoded) {
            rest = self.encoded.get(head_length..).unwrap_or_default();
            // Without a count, the list has an end mark, at which no value starts.
            max_items = count.unwrap_or(usize::MAX);
        }
        let next = move || {
            let (value, after) = Self::parse(self.encoding, rest)?;
            rest = after;
            Some(value)
        };
        std::iter::from_fn(next).take(max_items)
    }

    /// Returns the keys and values of a dictionary.
    pub fn entries(self) -> impl Iterator<Item = (Self, Self)> {
        let mut items = self.items();
        std::iter::from_fn(move || Some((items.next()?, items.next()?)))
    }

    /// Returns the value of this key in a dictionary.
    pub fn get(self, key: &str) -> Option<Self> {
        self.entries()
            .find(|(own, _)| own.bytes() == Some(key.as_bytes()))
            .map(|(_, value)| value)
    }
}

/// Returns the first token and its length.
fn token(encoding: Encoding, bytes: &[u8]) -> Option<(Token<'_>, usize)> {
    match encoding {
        Encoding::Bencode => bencode::token(bytes),
        Encoding::Rencode | Encoding::RencodePlus => rencode::token(bytes),
    }
}

/// Returns the length of the first value, with at most `depth` levels of lists and dictionaries.
fn length(encoding: Encoding, bytes: &[u8], depth: usize) -> Option<usize> {
    let (first, mut end) = token(encoding, bytes)?;
    let count = match first {
        Token::Bytes(_) | Token::Other(_) => return Some(end),
        Token::List(count) => count,
        Token::End => return None,
    };
    let depth = depth.checked_sub(1)?;
    if let Some(count) = count {
        for _ in 0..count {
            end += length(encoding, bytes.get(end..)?, depth)?;
        }
        return Some(end);
    }
    loop {
        let rest = bytes.get(end..)?;
        if let Some((Token::End, mark_length)) = token(encoding, rest) {
            return Some(end + mark_length);
        }
        end += length(encoding, rest, depth)?;
    }
}

/// Real packets have at most six levels.
const MAX_DEPTH: usize = 16;
