//! Adds and removes lines in the text of an authorized-keys file.
//!
//! All other lines stay unchanged, byte for byte.

use crate::request::KeyLine;

/// Appends a line. Returns None if the file already has it.
pub fn add(content: &[u8], line: &KeyLine) -> Option<Vec<u8>> {
    if lines(content).any(|(text, _)| text == line.as_str().as_bytes()) {
        return None;
    }
    let mut new = content.to_vec();
    if !(content.is_empty() || content.ends_with(b"\n")) {
        new.push(b'\n');
    }
    new.extend_from_slice(line.as_str().as_bytes());
    new.push(b'\n');
    Some(new)
}

/// Removes all lines that equal `line` exactly. Returns None if there is none.
pub fn remove(content: &[u8], line: &KeyLine) -> Option<Vec<u8>> {
    let mut kept = Vec::new();
    for (text, with_end) in lines(content) {
        if text != line.as_str().as_bytes() {
            kept.extend_from_slice(with_end);
        }
    }
    if kept.len() == content.len() {
        return None;
    }
    Some(kept)
}

/// Returns each line, without and with its line end.
fn lines(content: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    content
        .split_inclusive(|byte| *byte == b'\n')
        .map(|with_end| {
            let text = with_end.trim_suffix(b"\n");
            (text, with_end)
        })
}

#[cfg(test)]
mod tests {
    use super::{add, remove};
    use crate::request::KeyLine;

    const KEY: &str = "ssh-ed25519 AAAAC3Nza a@b";

    fn key() -> KeyLine {
        KeyLine::parse(KEY.as_bytes()).unwrap()
    }

    fn text(new: Option<Vec<u8>>) -> Option<String> {
        new.map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[test]
    fn line_is_appended_only_once() {
        let cases = [
            ("", Some(format!("{KEY}\n"))),
            ("other\n", Some(format!("other\n{KEY}\n"))),
            ("no end", Some(format!("no end\n{KEY}\n"))),
            (&format!("{KEY}\nother\n"), None),
            (&format!("other\n{KEY}"), None),
            (
                &format!("{KEY} more\n"),
                Some(format!("{KEY} more\n{KEY}\n")),
            ),
        ];
        for (before, after) in cases {
            assert_eq!(text(add(before.as_bytes(), &key())), after, "{before:?}");
        }
    }

    #[test]
    fn only_exact_line_is_removed() {
        let cases = [
            ("", None),
            ("other\n", None),
            (&format!("{KEY}\n"), Some(String::new())),
            (&format!("a\n{KEY}\nb\n{KEY}\n"), Some("a\nb\n".to_owned())),
            (&format!("a\n{KEY}"), Some("a\n".to_owned())),
            (&format!("no-pty {KEY}\n{KEY} more\n#{KEY}\n"), None),
            (&format!("{KEY}\r\n"), None),
        ];
        for (before, after) in cases {
            assert_eq!(text(remove(before.as_bytes(), &key())), after, "{before:?}");
        }
    }

    #[test]
    fn key_is_not_a_pattern() {
        // '.' and '+' are special in regular expressions.
        let wild = KeyLine::parse(b"ssh-rsa AA+A m..e").unwrap();
        assert_eq!(remove(b"ssh-rsa AAAA mine\n", &wild), None);
        assert_eq!(remove(b"ssh-rsa AA+A mine\n", &wild), None);
    }

    #[test]
    fn non_utf8_bytes_are_preserved() {
        let before = b"\xff\xfe\0\r\n\n\n# x";
        let with = add(before, &key()).unwrap();
        let without = remove(&with, &key()).unwrap();
        assert_eq!(without, b"\xff\xfe\0\r\n\n\n# x\n");
    }
}
