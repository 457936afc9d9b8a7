//! Writes the certificate and the key of a member.

use std::path::Path;

use proto::v1::IssuedCertificate;
use rcgen::KeyPair;
use runtime::files::{self, FileError, PRIVATE, PUBLIC};
use zeroize::Zeroizing;

use crate::certificate::CertificateFacts;
use crate::certificate::create::{is_key_of, new_key};
use crate::store::{self, KeyAccess, LEAF_CERTIFICATE, LEAF_KEY, ROOTS};

/// Writes the files of a member. They are usable at each step: until the certificate is replaced, the file
/// with the new key also has the key of the current certificate.
pub(crate) fn write_member(
    out: &Path,
    issued: &IssuedCertificate,
    key: &KeyPair,
) -> Result<(), FileError> {
    files::write_file(&out.join(ROOTS), &issued.roots, PUBLIC)?;
    write_key(out, "", key)?;
    files::write_file(&out.join(LEAF_CERTIFICATE), &issued.chain, PUBLIC)
}

/// Returns the key for a request of a member to the CA service. `title` is a line that names the request, and
/// is stored with the key. So a repeated request has the same key, and the CA service counts both as one.
pub(crate) fn next_key(out: &Path, title: &str) -> anyhow::Result<KeyPair> {
    let text = Zeroizing::new(files::read_optional(&out.join(LEAF_KEY))?);
    if let Some(Ok(key)) = text.strip_prefix(title).map(KeyPair::from_pem) {
        return Ok(key);
    }
    let key = new_key()?;
    write_key(out, title, &key)?;
    Ok(key)
}

/// Writes the title, the next key of a member, and the key of the current certificate.
fn write_key(out: &Path, title: &str, next: &KeyPair) -> Result<(), FileError> {
    let next = Zeroizing::new(next.serialize_pem());
    let current = match key_in_use(out) {
        Some(key) => Zeroizing::new(key.serialize_pem()),
        None => Zeroizing::default(),
    };
    // Text that grows would leave copies of the keys in freed memory.
    let text = Zeroizing::new([title, &next, &current].concat());
    files::write_file(&out.join(LEAF_KEY), text, PRIVATE)
}

/// Returns the key of the certificate in `out`, if there is one.
fn key_in_use(out: &Path) -> Option<KeyPair> {
    let facts = CertificateFacts::of_file(&out.join(LEAF_CERTIFICATE)).ok()?;
    let keys = store::read_keys(&out.join(LEAF_KEY), KeyAccess::ForRoot).ok()?;
    let key = keys.iter().find(|key| is_key_of(key, &facts.public_key))?;
    KeyPair::try_from(key).ok()
}
