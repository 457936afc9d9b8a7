//! Reads private keys, and refuses those with too open permissions.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::unistd::geteuid;
use runtime::files::{FileError, cannot, directory_of, read};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::{self, PemObject};

use super::pem::{Content, reason, repaired};

/// The allowed permissions of a key file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyAccess {
    /// Only the owner may access the file.
    OwnerOnly,
    /// Others may also read the file, which causes a warning. For keys that other programs use, too.
    OthersMayRead,
    /// Like `OwnerOnly`, but root may use the key of another user in a directory of that user.
    ForRoot,
}

/// Reads all private keys of a PEM file, in order. An error if there is none, or if its permissions are
/// too open.
pub(crate) fn read_keys(
    path: &Path,
    access: KeyAccess,
) -> Result<Vec<PrivateKeyDer<'static>>, FileError> {
    let check = |found: &Metadata| {
        let mode = found.mode() & 0o7777;
        let owner = found.uid();
        let own_uid = geteuid().as_raw();
        let wanted_owner = if access == KeyAccess::ForRoot && own_uid == 0 {
            owner_of_directory(path, owner)?
        } else {
            own_uid
        };
        check_key(path, mode, owner, wanted_owner, access)?;
        if mode & 0o004 != 0 {
            let path = path.display();
            tracing::warn!("all users can read the private key {path}; run: chmod o= {path}");
        }
        Ok(())
    };
    let bytes = repaired(path, &read(path, check)?, Content::Key)?;
    let unusable = |error: pem::Error| {
        let text = format!("{} is not a PEM file of a private key", path.display());
        FileError::because(text, reason(&error))
    };
    let keys: Vec<_> = PrivateKeyDer::pem_slice_iter(&bytes)
        .collect::<Result<_, _>>()
        .map_err(unusable)?;
    if keys.is_empty() {
        return Err(unusable(pem::Error::NoItemsFound));
    }
    Ok(keys)
}

/// Reads the unencrypted private keys in a file of certificates, as far as it can be parsed.
pub(crate) fn read_any_keys(path: &Path) -> Vec<PrivateKeyDer<'static>> {
    let bytes = read(path, |_| Ok(()))
        .and_then(|bytes| repaired(path, &bytes, Content::Certificates))
        .unwrap_or_default();
    PrivateKeyDer::pem_slice_iter(&bytes).flatten().collect()
}

/// Returns the owner of the directory, who must also own the key. Otherwise, this user could link to
/// the keys of others, and root would copy them.
fn owner_of_directory(path: &Path, owner: u32) -> Result<u32, FileError> {
    let directory_owner = directory_of(path)
        .metadata()
        .map_err(cannot("read", path))?
        .uid();
    if directory_owner == owner {
        return Ok(owner);
    }
    Err(FileError::new(format!(
        "{} belongs to user id {owner}, but its directory to user id {directory_owner}",
        path.display()
    )))
}

fn check_key(
    path: &Path,
    mode: u32,
    owner: u32,
    wanted_owner: u32,
    access: KeyAccess,
) -> Result<(), FileError> {
    let (forbidden, wanted) = match access {
        KeyAccess::OwnerOnly | KeyAccess::ForRoot => (0o077, "600"),
        KeyAccess::OthersMayRead => (0o022, "640"),
    };
    let path = path.display();
    if owner != 0 && owner != wanted_owner {
        Err(FileError::new(format!(
            "{path} belongs to user id {owner}; a private key must belong to user id {wanted_owner} \
             (the user of this process) or to root"
        )))
    } else if mode & forbidden != 0 {
        Err(FileError::new(format!(
            "{path} has mode {mode:04o}: other users can read this private key or change it; \
             run: chmod {wanted} {path}"
        )))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt, chown, symlink};
    use std::path::Path;

    use super::{KeyAccess, check_key, read_keys};

    #[test]
    fn keys_with_too_open_permissions_are_refused() {
        use KeyAccess::{OthersMayRead, OwnerOnly};
        let too_open = |mode, wanted| {
            format!(
                "/k has mode {mode}: other users can read this private key or change it; \
                 run: chmod {wanted} /k"
            )
        };
        let foreign = "/k belongs to user id 7; a private key must belong to user id 1000 \
                       (the user of this process) or to root";
        let table = [
            (0o600, 1000, OwnerOnly, "used".to_owned()),
            (0o400, 1000, OwnerOnly, "used".to_owned()),
            (0o700, 0, OwnerOnly, "used".to_owned()),
            (0o640, 0, OwnerOnly, too_open("0640", "600")),
            (0o620, 0, OwnerOnly, too_open("0620", "600")),
            (0o604, 1000, OwnerOnly, too_open("0604", "600")),
            (0o601, 1000, OwnerOnly, too_open("0601", "600")),
            (0o600, 7, OwnerOnly, foreign.to_owned()),
            (0o600, 0, OthersMayRead, "used".to_owned()),
            (0o640, 0, OthersMayRead, "used".to_owned()),
            (0o440, 1000, OthersMayRead, "used".to_owned()),
            (0o644, 0, OthersMayRead, "used".to_owned()),
            (0o755, 0, OthersMayRead, "used".to_owned()),
            (0o660, 0, OthersMayRead, too_open("0660", "640")),
            (0o646, 0, OthersMayRead, too_open("0646", "640")),
            (0o640, 7, OthersMayRead, foreign.to_owned()),
        ];
        for (mode, owner, access, expected) in table {
            let found = match check_key(Path::new("/k"), mode, owner, 1000, access) {
                Ok(()) => "used".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(found, expected, "mode {mode:o} owner {owner} {access:?}");
        }
    }

    #[test]
    fn root_does_not_follow_links_of_a_service_to_keys_of_others() {
        let here = tempfile::tempdir().unwrap();
        let theirs = here.path().join("theirs");
        let service = here.path().join("service");
        let key = rcgen::KeyPair::generate().unwrap();
        fs::write(&theirs, key.serialize_pem()).unwrap();
        fs::set_permissions(&theirs, Permissions::from_mode(0o600)).unwrap();
        fs::create_dir(&service).unwrap();
        let link = service.join("leaf.key");
        symlink(&theirs, &link).unwrap();
        if chown(&service, Some(12345), None).is_err() {
            return; // Only root can change the owner.
        }
        let refused = read_keys(&link, KeyAccess::ForRoot).unwrap_err();
        let expected = "belongs to user id 0, but its directory to user id 12345";
        assert!(refused.to_string().ends_with(expected), "{refused}");
        chown(&theirs, Some(12345), None).unwrap();
        assert_eq!(read_keys(&link, KeyAccess::ForRoot).unwrap().len(), 1);
        // A service that runs as root must not share its key with another one.
        let refused = read_keys(&link, KeyAccess::OwnerOnly).unwrap_err();
        let expected = "belongs to user id 12345; a private key must belong to user id 0";
        assert!(refused.to_string().contains(expected), "{refused}");
    }
}
