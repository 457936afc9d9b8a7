//! The files of a joined host: certificates, and the addresses of the CA and the brokers.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use proto::v1::{BrokerHost, IssuedCertificate};
use rcgen::KeyPair;
use runtime::Clock;
use runtime::files::{self, FileError};

use crate::ca::{next_key, write_member};
use crate::contact::{ca_host, set_ca_address};
use crate::identity::{Identity, load_identity_as_root};
use crate::join_token::{JoinToken, root_hash};
use crate::name::{NodeName, Role};
use crate::revocation::Revocations;
use crate::roster::store_listed;
use crate::store::{DEFAULT_NODE_DIR, REVOCATIONS, ROOTS, read_certificates};

/// The directory with the certificate of a role on this host.
#[derive(Debug)]
pub struct MemberDir {
    pub(super) role: Role,
    path: PathBuf,
}

impl MemberDir {
    /// Creates the directory below `root`, and gives it to the user and group of the service.
    pub fn create(root: &Path, role: Role, owner: Option<(u32, u32)>) -> anyhow::Result<Self> {
        let base = root.join(DEFAULT_NODE_DIR.trim_start_matches('/'));
        let path = base.join(role.as_str());
        let create = || {
            // Services read files below these, whatever the umask of root is.
            let missing: Vec<&Path> = base.ancestors().take_while(|it| !it.exists()).collect();
            fs::create_dir_all(&base)?;
            for directory in missing.into_iter().chain([base.as_path()]) {
                fs::set_permissions(directory, Permissions::from_mode(0o755))?;
            }
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&path)?;
            if let Some((user, group)) = owner {
                chown(&path, Some(user), Some(group))?;
            }
            Ok::<_, io::Error>(())
        };
        create().with_context(|| format!("can't write {}", path.display()))?;
        Ok(Self { role, path })
    }

    /// Returns the certificate that the host already has, if it is valid and of the farm of this token.
    pub(super) fn identity(
        &self,
        token: &JoinToken,
        node: &NodeName,
        clock: &Clock,
    ) -> Option<Identity> {
        let identity = load_identity_as_root(&self.path, clock).ok()?;
        let subject = identity.subject();
        let is_of_host = subject.role == self.role && subject.node == *node;
        (is_of_host && self.is_in_farm_of(token)).then_some(identity)
    }

    fn is_in_farm_of(&self, token: &JoinToken) -> bool {
        let roots = read_certificates(&self.path.join(ROOTS)).unwrap_or_default();
        roots.iter().any(|root| root_hash(root) == token.root)
    }

    /// Returns the highest generation of the token's CA that this host knows.
    pub(super) fn generation(&self, token: &JoinToken) -> u64 {
        let list = Revocations::read(&self.path).ok();
        list.filter(|_| self.is_in_farm_of(token))
            .map_or(0, |list| list.generation)
    }

    /// Empties the list of revocations if it is from another root, whose generations say nothing about this one.
    pub(super) fn forget_other_farm(&self, token: &JoinToken) -> Result<(), FileError> {
        if self.is_in_farm_of(token) || !files::exists(&self.path.join(REVOCATIONS))? {
            return Ok(());
        }
        Revocations::default().write(&self.path)
    }

    /// Returns the key for the request with this title.
    pub(super) fn key(&self, title: &str) -> anyhow::Result<KeyPair> {
        next_key(&self.path, title)
    }

    /// Writes the certificate with its key.
    pub(super) fn write(&self, issued: &IssuedCertificate, key: &KeyPair) -> Result<(), FileError> {
        write_member(&self.path, issued, key)
    }

    /// Stores the brokers that the CA service at `ca` has listed.
    pub(super) async fn set_brokers(&self, brokers: &[BrokerHost], ca: &str) -> anyhow::Result<()> {
        store_listed(&self.path, brokers, ca).await
    }

    /// Returns the name or address of the CA host that is stored. Empty if there is none.
    pub(super) fn ca_host(&self) -> String {
        ca_host(&self.path)
    }

    /// Stores the address of the CA service for renewals.
    pub(super) fn set_ca(&self, address: &str) -> Result<(), FileError> {
        set_ca_address(&self.path, address)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::{DEFAULT_NODE_DIR, MemberDir, Role};

    #[test]
    fn services_reach_their_files_below_a_directory_that_a_umask_has_closed() {
        let here = tempfile::tempdir().unwrap();
        let base = here.path().join(DEFAULT_NODE_DIR.trim_start_matches('/'));
        fs::create_dir_all(&base).unwrap();
        fs::set_permissions(&base, fs::Permissions::from_mode(0o750)).unwrap();
        MemberDir::create(here.path(), Role::Agent, None).unwrap();
        let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(base.join("agent")), 0o700);
        assert_eq!(mode(base), 0o755);
    }

    #[test]
    fn repeated_request_has_the_same_key() {
        let here = tempfile::tempdir().unwrap();
        let dir = MemberDir::create(here.path(), Role::Agent, None).unwrap();
        let key = |title| dir.key(title).unwrap().serialize_pem();
        let first = key("first\n");
        assert_eq!(key("first\n"), first);
        let second = key("second\n");
        assert_ne!(second, first);
        assert_eq!(key("second\n"), second);
    }
}
