//! The root and the issuing CA of a farm, with those that precede and follow them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use runtime::files::{self, PRIVATE, PUBLIC};
use runtime::{DAY, after, hex, rfc3339, sha256};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, UnixTime};

use crate::certificate::CertificateFacts;
use crate::certificate::create::{BACK_DATING, NewCa};
use crate::name::FarmName;
use crate::store::{ISSUING_CERTIFICATE, ISSUING_KEY, ROOT_CERTIFICATE};

/// A CA of the farm, without its key. Certificates are PEM.
pub(super) struct CaFiles {
    pub(super) dir: PathBuf,
    pub(super) farm: FarmName,
    pub(super) root: String,
    pub(super) issuing: String,
    not_before: UnixTime,
    pub(super) not_after: UnixTime,
}

/// The CAs that members trust.
pub(super) struct TrustedCas {
    /// The one that signs now.
    pub(super) signing: CaFiles,
    /// Its predecessor, while that has valid leaves.
    predecessor: Option<CaFiles>,
    pub(super) successor: Option<CaFiles>,
}

impl CaFiles {
    fn read(dir: PathBuf) -> Result<Self> {
        let path = dir.join(ISSUING_CERTIFICATE);
        let facts = CertificateFacts::of_file(&path)?;
        Ok(Self {
            farm: FarmName::parse(&facts.organisation)?,
            root: files::read_text(&dir.join(ROOT_CERTIFICATE))?,
            issuing: files::read_text(&path)?,
            not_before: facts.not_before,
            not_after: facts.not_after,
            dir,
        })
    }

    /// When it signs its first leaf.
    pub(super) fn begin(&self) -> UnixTime {
        after(self.not_before, BACK_DATING)
    }
}

impl TrustedCas {
    /// Reads the CAs in `dir`. The last one that has begun is the one that signs.
    pub(super) fn read(dir: &Path, now: UnixTime) -> Result<Self> {
        let mut predecessor = None;
        let mut successor = None;
        let mut signing = CaFiles::read(dir.to_owned())?;
        for next_dir in successors(dir)? {
            let next = CaFiles::read(next_dir)?;
            if next.begin() <= now {
                predecessor = Some(std::mem::replace(&mut signing, next));
            } else {
                successor = Some(next);
            }
        }
        ensure!(
            (signing.not_before..=signing.not_after).contains(&now),
            "the issuing CA {} is valid from {} to {}, but not now",
            signing.dir.join(ISSUING_CERTIFICATE).display(),
            rfc3339(signing.not_before),
            rfc3339(signing.not_after)
        );
        if now > after(signing.begin(), OVERLAP) {
            predecessor = None;
        }
        Ok(Self {
            signing,
            predecessor,
            successor,
        })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &CaFiles> {
        let others = self.predecessor.iter().chain(&self.successor);
        std::iter::once(&self.signing).chain(others)
    }

    /// Returns the [`root_id`] of the last CA that was created.
    pub(super) fn newest_root(&self) -> String {
        root_id(&self.successor.as_ref().unwrap_or(&self.signing).root)
    }

    /// The latest end of new leaves.
    pub(super) fn leaf_limit(&self) -> UnixTime {
        let end = self.signing.not_after;
        match &self.successor {
            Some(successor) => after(successor.begin(), OVERLAP).min(end),
            None => end,
        }
    }
}

/// Returns a digest of a root in PEM format.
pub(super) fn root_id(root: &str) -> String {
    let root = CertificateDer::from_pem_slice(root.as_bytes());
    root.map(|root| hex(&sha256::<16>(&root)))
        .unwrap_or_default()
}

/// Returns the existing directories of successors, oldest first.
pub(super) fn successors(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    loop {
        let next = successor_dir(dir, all.len());
        if !files::exists(&next.join(ISSUING_CERTIFICATE))? {
            return Ok(all);
        }
        all.push(next);
    }
}

/// Returns the directory for one more successor. The first one is the second CA of the farm, so `ca-2`.
pub(super) fn successor_dir(dir: &Path, n_successors: usize) -> PathBuf {
    dir.join(format!("ca-{}", n_successors + 2))
}

/// Writes a new root and issuing CA that begin at `begin`. The caller holds the lock.
pub(super) fn write_ca(dir: &Path, farm: &FarmName, begin: UnixTime) -> Result<()> {
    let new = NewCa::create(farm, begin)?;
    files::write_file(&dir.join(ROOT_CERTIFICATE), new.root, PUBLIC)?;
    files::write_file(&dir.join(ISSUING_KEY), new.issuing_key, PRIVATE)?;
    // Last, since a directory with this file holds a CA.
    files::write_file(&dir.join(ISSUING_CERTIFICATE), new.issuing, PUBLIC)?;
    Ok(())
}

/// The default validity period of a leaf that is issued by hand: 90 days.
pub(super) const DEFAULT_LEAF_VALIDITY: Duration = Duration::from_secs(90 * DAY.as_secs());
/// For how long a CA's leaves can be valid after its successor has begun.
const OVERLAP: Duration = DEFAULT_LEAF_VALIDITY;
