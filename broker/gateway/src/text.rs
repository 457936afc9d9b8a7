//! Text of users files and clients: UTF-8, or Latin-1 as xpra itself writes it.

use std::borrow::Cow;

use zeroize::Zeroizing;

/// Reads text that is UTF-8, or else Latin-1.
pub(crate) fn decode(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_latin_1) => bytes.iter().copied().map(char::from).collect(),
    }
}

/// Returns the text in Latin-1; None if it has other characters.
pub(crate) fn to_latin_1(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    bytes.map(Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use super::{decode, to_latin_1};

    #[test]
    fn both_encodings_are_read() {
        for bytes in ["Jörg".as_bytes(), b"J\xf6rg"] {
            assert_eq!(decode(bytes), "Jörg");
        }
        assert_eq!(to_latin_1("Jörg").unwrap().as_slice(), b"J\xf6rg");
        assert!(to_latin_1("€").is_none());
    }
}
