//! Names of the files with certificates and keys, and reading them.

mod keys;
mod pem;

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use runtime::files::{FileError, cannot, read};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

pub(crate) use keys::{KeyAccess, read_any_keys, read_keys};

/// The default directory of a CA.
pub const DEFAULT_CA_DIR: &str = "/var/lib/x2gobroker-ca";
/// The default directory of a CA in the first version.
pub const FIRST_CA_DIR: &str = "/etc/x2go/ca";
/// The default directory for the files of members, with a subdirectory for each role.
pub const DEFAULT_NODE_DIR: &str = "/etc/x2go/pki";

/// The member's leaf, followed by the issuing CA.
pub const LEAF_CERTIFICATE: &str = "leaf.crt";
/// The private key of the member's leaf.
pub const LEAF_KEY: &str = "leaf.key";
/// The roots that the member trusts.
pub const ROOTS: &str = "roots.pem";
/// The serial numbers of the farm's revoked leaves, one in each line.
pub(crate) const REVOCATIONS: &str = "revoked";
/// The address of the CA service that renews the leaf of this member, as `HOST:PORT`.
pub(crate) const CA_ADDRESS: &str = "ca-address";

pub const ROOT_CERTIFICATE: &str = "root.crt";
pub const ISSUING_CERTIFICATE: &str = "issuing.crt";
pub(crate) const ISSUING_KEY: &str = "issuing.key";

/// Reads all certificates of a PEM file, in order. An error if there is none.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    parse_certificates(path, &read(path, |_| Ok(()))?)
}

/// Like [`read_certificates`], for the content of a file.
pub(crate) fn parse_certificates(
    path: &Path,
    content: &[u8],
) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let bytes = pem::repaired(path, content, pem::Content::Certificates)?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    let path = path.display();
    match parsed {
        Ok(certificates) if certificates.is_empty() => {
            Err(FileError::new(format!("{path} holds no certificate")))
        }
        Ok(certificates) => Ok(certificates),
        Err(error) => {
            let text = format!("{path} is not a PEM file of certificates");
            Err(FileError::because(text, pem::reason(&error)))
        }
    }
}

/// Returns whether a text in PEM format has one of these certificates.
pub(crate) fn contains_any(text: &str, certificates: &[CertificateDer<'_>]) -> bool {
    CertificateDer::pem_slice_iter(text.as_bytes())
        .flatten()
        .any(|found| certificates.contains(&found))
}

/// Reads the first certificate of a PEM file.
pub(crate) fn read_certificate(path: &Path) -> Result<CertificateDer<'static>, FileError> {
    // `read_certificates` returns at least one.
    Ok(read_certificates(path)?.swap_remove(0))
}

/// Moves an absolute path below `root`, which is `/` except in tests.
pub fn below(root: &Path, path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    path.strip_prefix("/")
        .map_or_else(|_| path.to_owned(), |rest| root.join(rest))
}

/// Returns the directory of the CA on this host. A CA of the first version is found where it is.
pub fn ca_dir(root: &Path) -> PathBuf {
    let has_ca = |dir: &Path| dir.join(ISSUING_CERTIFICATE).try_exists();
    let default = below(root, DEFAULT_CA_DIR);
    let first = below(root, FIRST_CA_DIR);
    // A directory that can't be read is returned, too, so that the next error names it.
    match has_ca(&default) {
        Ok(false) if has_ca(&first).unwrap_or(true) => first,
        _ => default,
    }
}

/// Locks the files of a CA until the returned file is dropped. Waits while another process or task has the
/// lock.
pub fn lock(dir: &Path) -> Result<File, FileError> {
    let path = dir.join(".lock");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(cannot("write", &path))?;
    file.lock().map_err(cannot("write", &path))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use runtime::chain_text;

    use super::{KeyAccess, read_certificates, read_keys};

    #[test]
    fn errors_do_not_quote_a_key_that_has_lost_its_line_breaks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        for (text, reason) in [
            (key.trim().replace('\n', " "), "a block has no END line"),
            (key.replace('\n', "\\n"), "a BEGIN line is malformed"),
        ] {
            fs::write(&file, text).unwrap();
            for error in [
                read_keys(file.path(), KeyAccess::OwnerOnly).unwrap_err(),
                read_certificates(file.path()).unwrap_err(),
            ] {
                assert_eq!(chain_text(&error), format!("{error}: {reason}"));
            }
        }
    }

    #[test]
    fn files_without_certificates_have_specific_errors() {
        let here = tempfile::tempdir().unwrap();
        let path = here.path().join("x.crt");
        let begin = "-----BEGIN CERTIFICATE-----";
        let wrong = format!("{begin}\n@@\n{}", begin.replace("BEGIN", "END"));
        let missing = read_certificates(&path).unwrap_err().to_string();
        assert_eq!(missing, format!("can't read {}", path.display()));
        for (text, expected) in [
            ("", "holds no certificate"),
            ("hello\n", "holds no certificate"),
            (
                &format!("{begin}\nAAAA"),
                "is not a PEM file of certificates",
            ),
            (&wrong, "is not a PEM file of certificates"),
            (&"x".repeat(4_200_000), "is larger than 4 MB"),
        ] {
            fs::write(&path, text).unwrap();
            let found = read_certificates(&path).unwrap_err().to_string();
            assert_eq!(found, format!("{} {expected}", path.display()));
        }
    }
}
