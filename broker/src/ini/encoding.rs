//! The encoding of configuration files.

/// Decodes UTF-8. All other bytes are read as Latin-1, the encoding of old systems.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}
