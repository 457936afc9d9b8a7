//! A verified certificate with its key and the trusted roots, and how they are loaded.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runtime::files::FileError;
use runtime::{Clock, after, rfc3339, sha256};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::certificate::create::is_key_of;
use crate::certificate::{CertificateFacts, FactsError};
use crate::name::{NodeName, Role, Subject};
use crate::renewal_schedule::RENEWABLE_FOR;
use crate::revocation::{RemovedServer, Revocations};
use crate::store::{self, KeyAccess, LEAF_CERTIFICATE, LEAF_KEY, ROOTS};
use crate::tls_config::MeshConfigs;

/// A certificate with its key and the trusted roots. Immutable.
pub struct Identity {
    subject: Subject,
    facts: CertificateFacts,
    chain: Vec<CertificateDer<'static>>,
    roots: Vec<CertificateDer<'static>>,
    revocations: Revocations,
    pub(crate) configs: MeshConfigs,
}

/// Loads the identity of a member from its directory. Checks that the chain leads to one of the
/// roots, the leaf is valid now and names one member, and the key fits the leaf.
/// An error names the wrong file and the solution.
pub fn load_identity(dir: &Path, clock: &Clock) -> Result<Identity, FileError> {
    load(dir, KeyAccess::OwnerOnly, clock, Duration::ZERO)
}

/// Like [`load_identity`], but root can also load the identity of a service with another account.
pub fn load_identity_as_root(dir: &Path, clock: &Clock) -> Result<Identity, FileError> {
    load(dir, KeyAccess::ForRoot, clock, Duration::ZERO)
}

/// Like [`load_identity_as_root`], but the certificate may have expired, if the CA service still renews it.
pub(crate) fn load_renewable_identity(dir: &Path, clock: &Clock) -> Result<Identity, FileError> {
    load(dir, KeyAccess::ForRoot, clock, RENEWABLE_FOR)
}

/// Loads a certificate that is valid, or has expired less than `grace` ago.
fn load(
    dir: &Path,
    access: KeyAccess,
    clock: &Clock,
    grace: Duration,
) -> Result<Identity, FileError> {
    let path = dir.join(LEAF_CERTIFICATE);
    let chain = store::read_certificates(&path)?;
    let roots = store::read_certificates(&dir.join(ROOTS))?;
    let mut keys = store::read_keys(&dir.join(LEAF_KEY), access)?;
    let in_file = |error: FactsError| error.in_file(&path);
    let leaf = chain
        .first()
        .ok_or_else(|| in_file(FactsError::NotACertificate))?;
    let facts = CertificateFacts::read(leaf).map_err(in_file)?;
    let subject = facts.subject().map_err(in_file)?;
    let unusable = |reason: &str| {
        let text = format!("the certificate {} {reason}", path.display());
        Err(FileError::new(text))
    };
    let now = clock.now();
    if after(facts.not_after, grace) < now {
        return unusable(&format!(
            "expired at {}; let this host join again with a new token, or issue a new one with \
             x2gobroker-ca issue",
            rfc3339(facts.not_after)
        ));
    }
    if now < facts.not_before {
        let begin = rfc3339(facts.not_before);
        return unusable(&format!(
            "is not valid before {begin}; check the system clock"
        ));
    }
    let mut revocations = Revocations::read(dir)?;
    let generation = facts.issuance.generation;
    revocations.generation = revocations.generation.max(generation);
    if revocations.refuses(&subject, &facts.serial, generation) {
        return unusable(
            "was revoked; to let this host join again, create a token with x2gobroker-ca",
        );
    }
    // After an interrupted renewal, the key is the second one, see `crate::ca::write_member`. If none belongs
    // to the certificate, the first one causes the error below.
    let index = keys
        .iter()
        .position(|key| is_key_of(key, &facts.public_key))
        .unwrap_or_default();
    let key = keys.swap_remove(index);
    let valid_at = now.min(facts.not_after);
    let configs = MeshConfigs::build(subject.role, &chain, &key, &roots, clock, valid_at).map_err(
        |error| {
            let files = format!("{LEAF_CERTIFICATE}, {LEAF_KEY} and {ROOTS}");
            let text = format!("{files} in {} do not fit together", dir.display());
            FileError::because(text, error)
        },
    )?;
    Ok(Identity {
        configs,
        subject,
        facts,
        chain,
        roots,
        revocations,
    })
}

impl Identity {
    /// The member that this identity belongs to.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// The serial number of the leaf in hexadecimal.
    pub fn serial(&self) -> &str {
        &self.facts.serial
    }

    /// Start of the leaf's validity period.
    pub fn not_before(&self) -> UnixTime {
        self.facts.not_before
    }

    /// End of the leaf's validity period.
    pub fn not_after(&self) -> UnixTime {
        self.facts.not_after
    }

    /// Returns whether less than a fifth of the leaf's validity period remains.
    pub fn expires_soon(&self, now: UnixTime) -> bool {
        let begin = self.not_before().as_secs();
        let end = self.not_after().as_secs();
        end.saturating_sub(now.as_secs()) < end.saturating_sub(begin) / 5
    }

    /// The leaf, followed by the issuing CA.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// The trusted roots.
    pub fn roots(&self) -> &[CertificateDer<'static>] {
        &self.roots
    }

    /// Returns when a host was last revoked or replaced in a role, or has given it up.
    pub fn revocation_of(&self, node: &NodeName, role: Role) -> Option<UnixTime> {
        let list = self.revocations.clone().with_exclusions_of_hosts();
        Some(list.exclusions.of_member(node, role)?.time())
    }

    /// Returns the last removals of each X2Go server, also of one that has joined again.
    pub fn removed_servers(&self) -> Vec<RemovedServer> {
        self.revocations.exclusions.removed_servers()
    }

    /// The revoked certificates of the farm.
    pub(crate) fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    /// The TLS configuration for connections from other members.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.configs.server.clone()
    }

    /// The TLS configuration for connections to other members.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.configs.client.clone()
    }

    /// Derives a value from `label` and the name of the farm, which all members have in common.
    ///
    /// The value is not secret. Use it to seed a hash, never for authentication.
    pub fn derive_key(&self, label: &str) -> [u8; 16] {
        sha256(format!("{label}\0{}", self.subject.farm).as_bytes())
    }
}

/// Omits the key.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity")
            .field("subject", &self.subject)
            .field("serial", &self.facts.serial)
            .field("not_after", &rfc3339(self.facts.not_after))
            .finish_non_exhaustive()
    }
}
