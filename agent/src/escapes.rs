//! The backslash escapes of fstab, the kernel's table of mounts, and systemd.

/// Replaces `\NNN`, `\xNN` and the escapes of C with their bytes. Those of control characters, such as `\n`, become spaces.
pub(crate) fn unescape(mut text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.as_bytes());
        let numeric = escape.split_at_checked(3).and_then(|(code, rest)| {
            let (digits, radix) = code.strip_prefix('x').map_or((code, 8), |hex| (hex, 16));
            Some((u8::from_str_radix(digits, radix).ok()?, rest))
        });
        let (byte, rest) = numeric.unwrap_or_else(|| match escape.split_at_checked(1) {
            Some(("\\", rest)) => (b'\\', rest),
            Some(("\"", rest)) => (b'"', rest),
            Some(("'", rest)) => (b'\'', rest),
            Some(("a" | "b" | "f" | "n" | "r" | "t" | "v", rest)) => (b' ', rest),
            _ => (b'\\', escape),
        });
        bytes.push(byte);
        text = rest;
    }
    bytes.extend(text.as_bytes());
    bytes
}
