//! Reader of rencode and rencodeplus, which differ only in what they write.

use super::token::{Token, counted_string, decimal, string};

/// Returns the first token and its length.
pub(super) fn token(bytes: &[u8]) -> Option<(Token<'_>, usize)> {
    let (&code, rest) = bytes.split_first()?;
    let (token, length) = match code {
        // Small numbers, true (67), false and none.
        0..=43 | 67..=101 => (Token::Other([1, 67].contains(&code)), 1),
        // Numbers of 1, 2, 4 and 8 bytes, and in decimal digits.
        62 => (Token::Other(false), 2),
        63 => (Token::Other(false), 3),
        64 | 66 => (Token::Other(false), 5),
        44 | 65 => (Token::Other(false), 9),
        61 => (Token::Other(false), decimal(rest, END)?.1 + 1),
        // Lists and dictionaries up to an end mark.
        59 | 60 => (Token::List(None), 1),
        END => (Token::End, 1),
        // Dictionaries, lists and strings whose length is in the code.
        102..=126 => (Token::List(Some(2 * usize::from(code - 102))), 1),
        192.. => (Token::List(Some(usize::from(code - 192))), 1),
        128..=191 => return string(bytes, 1, usize::from(code - 128)),
        b'0'..=b'9' => {
            // `3:abc`, or `3/abc`, which marks bytes in rencodeplus.
            let separator = *bytes.iter().find(|byte| !byte.is_ascii_digit())?;
            return match separator {
                b':' | b'/' => counted_string(bytes, separator),
                _ => None,
            };
        }
        45..=47 | 58 => return None,
    };
    (bytes.len() >= length).then_some((token, length))
}

/// The end mark of lists, dictionaries and long numbers.
const END: u8 = 127;
