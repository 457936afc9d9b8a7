//! Private keys in the certificate files of web servers, which all users can read and clients get.
//!
//! A key stays compromised after its file is repaired. So a list keeps the SHA-256 digest of its public key, and
//! the problem lasts until the server has another key.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use proto::{Code, Problem};
use runtime::files::{self, FileError};
use runtime::{hex, sha256};

use crate::store;
use crate::tls::read_chain;
use crate::tls_config::provider;

/// The list of the exposed keys of this host.
pub const EXPOSED_KEYS: &str = "/etc/x2go/broker/ssl/exposed-keys";

/// Returns whether a file contains a private key, even an encrypted or damaged one.
pub fn contains_private_key(path: &Path) -> Result<bool, FileError> {
    let bytes = files::read(path, |_| Ok(()))?;
    let contains = |mark: &[u8]| bytes.windows(mark.len()).any(|window| window == mark);
    Ok(KEY_MARKS.into_iter().any(contains))
}

/// Returns whether all users may read a file, and it contains a private key.
pub fn exposes_private_key(path: &Path) -> Result<bool, FileError> {
    let is_public = path.metadata().is_ok_and(|file| file.mode() & 0o004 != 0);
    Ok(is_public && contains_private_key(path)?)
}

/// Returns the list, with the keys in a certificate file added. The certificate's key is always among them: an encrypted key
/// does not reveal its certificate.
pub fn with_exposed_keys(certificate: &Path, list: &Path) -> Result<String, FileError> {
    let mut digests = Vec::from_iter(digest_of_certified_key(certificate));
    for key in store::read_any_keys(certificate) {
        let key = provider().key_provider.load_private_key(key).ok();
        let public_key = key.as_ref().and_then(|key| key.public_key());
        digests.extend(public_key.map(|public_key| digest(&public_key)));
    }
    let mut text = files::read_optional(list)?;
    if text.is_empty() {
        text = HEADING.to_owned();
    }
    for digest in digests {
        if !text.contains(&digest) {
            text = format!("{}\n{digest}\n", text.trim_end());
        }
    }
    Ok(text)
}

/// Returns a problem if a certificate file exposes a key, or if its key is in the list. Other checks report unusable
/// files.
pub fn exposed_key_problem(certificate: &Path, list: &Path) -> Option<Problem> {
    let text = if exposes_private_key(certificate).ok()? {
        "this file contains a private key, which all users can read"
    } else {
        let listed = files::read_optional(list).ok()?;
        if !listed.contains(&digest_of_certified_key(certificate)?) {
            return None;
        }
        "the private key of this certificate was in a file that all users could read"
    };
    Some(Problem::new(Code::WebKeyExposed, text).in_file(certificate))
}

pub(crate) fn digest_of_certified_key(certificate: &Path) -> Option<String> {
    let (_, facts) = read_chain(certificate).ok()?;
    Some(digest(&facts.key_info))
}

fn digest(public_key_info: &[u8]) -> String {
    hex(&sha256::<32>(public_key_info))
}

/// The end of the PEM labels of all key types, and the heading that `openssl pkey -text` prints.
const KEY_MARKS: [&[u8]; 2] = [b"PRIVATE KEY-----", b"Private-Key:"];

const HEADING: &str =
    "# SHA-256 digests of public keys whose private keys were exposed. See x2gobroker-setup(8).\n";
