//! Files of certificates and keys as CAs deliver them, and as editors save them.

use std::path::Path;

use runtime::files::FileError;
use rustls_pki_types::pem;
use zeroize::Zeroizing;

/// What a file is expected to hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Certificates,
    Key,
}

/// Returns the PEM text with each boundary at the start of a line: the parser would skip a block after a byte order
/// mark, or after a file that lacks its last line end. For other formats, the error names the command that converts
/// them.
pub(super) fn repaired(
    path: &Path,
    bytes: &[u8],
    content: Content,
) -> Result<Zeroizing<Vec<u8>>, FileError> {
    if let Some((format, command)) = other_format(bytes, content) {
        let path = path.display();
        return Err(FileError::new(format!(
            "{path} is {format}; convert it with: {command} <{path} >NEW-FILE"
        )));
    }
    let n_blocks = bytes.windows(BEGIN.len()).filter(|it| *it == BEGIN).count();
    // Growing would leave a copy of a key in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len() + n_blocks));
    let mut rest = bytes;
    while let Some((first, others)) = rest.split_first() {
        if rest.starts_with(BEGIN) {
            text.push(b'\n');
        }
        text.push(*first);
        rest = others;
    }
    Ok(text)
}

/// Describes an error of the parser. Its own message quotes the line, which is a whole key if the file has lost its
/// line breaks.
pub(super) fn reason(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "a block has no END line",
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is malformed",
        pem::Error::Base64Decode(_) => "a block is not valid Base64",
        pem::Error::NoItemsFound => "it has no such block",
        _ => "a block can't be parsed",
    }
}

fn other_format(bytes: &[u8], content: Content) -> Option<(&'static str, &'static str)> {
    let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    let is_key = content == Content::Key;
    // A sequence of DER with a length of one or two bytes, or an open one.
    let in_sequence = match bytes {
        _ if has(BEGIN) => None,
        [0x30, 0x82, _, _, rest @ ..] | [0x30, 0x81, _, rest @ ..] | [0x30, _, rest @ ..] => {
            Some(rest)
        }
        _ => None,
    };
    Some(match in_sequence {
        Some([2, 1, 3, ..]) if is_key => {
            ("a PFX file (PKCS #12)", "openssl pkcs12 -nocerts -nodes")
        }
        Some([2, 1, 3, ..]) => ("a PFX file (PKCS #12)", "openssl pkcs12 -nokeys"),
        Some([6, 9, ..]) => (
            "a P7B file (PKCS #7)",
            "openssl pkcs7 -inform DER -print_certs",
        ),
        Some(_) if is_key => ("in the format DER", "openssl pkey -inform DER"),
        Some(_) => ("in the format DER", "openssl x509 -inform DER"),
        None if matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) => {
            ("in UTF-16", "iconv -f UTF-16 -t UTF-8")
        }
        None if is_key
            && (has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED")) =>
        {
            ("an encrypted key", "openssl pkey")
        }
        None if !is_key && has(b"BEGIN PKCS7") => {
            ("a P7B file (PKCS #7)", "openssl pkcs7 -print_certs")
        }
        None => return None,
    })
}

const BEGIN: &[u8] = b"-----BEGIN ";
