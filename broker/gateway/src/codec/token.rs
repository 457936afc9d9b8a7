//! Tokens, and the numbers and strings that all encodings write alike.

/// The first part of a value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Token<'a> {
    Bytes(&'a [u8]),
    /// A number, true, false or none. Contains whether it is true, or 1, which bencode uses instead.
    Other(bool),
    /// A list with this number of values, or up to the end mark. Dictionaries are lists of keys and
    /// values in turn.
    List(Option<usize>),
    End,
}

/// Parses decimal digits up to `end`. Returns the number, or a large one instead of one that does not
/// fit, and the length including `end`.
pub(super) fn decimal(bytes: &[u8], end: u8) -> Option<(i64, usize)> {
    let n_characters = bytes
        .iter()
        .take(MAX_DIGITS)
        .position(|byte| *byte == end)?;
    let text = std::str::from_utf8(bytes.get(..n_characters)?).ok()?;
    let unsigned = text.trim_prefix('-');
    if unsigned.is_empty() || unsigned.bytes().any(|byte| !byte.is_ascii_digit()) {
        return None;
    }
    Some((text.parse().unwrap_or(i64::MAX), n_characters + 1))
}

/// Returns the string of this length at `start`.
pub(super) fn string(bytes: &[u8], start: usize, length: usize) -> Option<(Token<'_>, usize)> {
    let end = start.checked_add(length)?;
    Some((Token::Bytes(bytes.get(start..end)?), end))
}

/// Returns the string whose length stands before it, up to `separator`.
pub(super) fn counted_string(bytes: &[u8], separator: u8) -> Option<(Token<'_>, usize)> {
    let (length, start) = decimal(bytes, separator)?;
    string(bytes, start, usize::try_from(length).ok()?)
}

/// Enough for the largest numbers of xpra, which have 128 bits.
const MAX_DIGITS: usize = 40;
