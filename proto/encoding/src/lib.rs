//! Turns what people have saved or piped in into text. It is no part of `runtime`, because the authservice links that.

use std::borrow::Cow;

/// Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark. Other bytes become replacement characters.
#[must_use]
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    encoding_rs::UTF_8.decode(bytes).0
}
