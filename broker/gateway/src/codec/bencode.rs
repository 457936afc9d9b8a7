//! Reader of bencode.

use super::token::{Token, counted_string, decimal};

/// Returns the first token and its length.
pub(super) fn token(bytes: &[u8]) -> Option<(Token<'_>, usize)> {
    let (&code, rest) = bytes.split_first()?;
    match code {
        b'i' => {
            let (number, length) = decimal(rest, b'e')?;
            Some((Token::Other(number == 1), length + 1))
        }
        b'l' | b'd' => Some((Token::List(None), 1)),
        b'e' => Some((Token::End, 1)),
        b'0'..=b'9' => counted_string(bytes, b':'),
        _ => None,
    }
}
