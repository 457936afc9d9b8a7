//! The copy of the CA that a broker host keeps for a promotion.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use proto::{Code, Problem};
use runtime::files::{self, FileError, PRIVATE, PUBLIC, cannot};

use super::copy::CaCopy;
use crate::roster::newest_root;

/// The directory of a spare. It is no directory of a CA, so nothing can start it by accident.
#[derive(Debug)]
pub struct SpareCa(PathBuf);

impl SpareCa {
    pub fn of_this_host() -> Self {
        Self::below(Path::new("/"))
    }

    /// `root` is `/`, except in tests.
    pub fn below(root: &Path) -> Self {
        Self(root.join("var/lib/x2gobroker-spare-ca"))
    }

    pub fn directory(&self) -> &Path {
        &self.0
    }

    pub fn exists(&self) -> bool {
        self.0.join(COPY).exists()
    }

    /// Replaces the spare. Other accounts can see only which root it has.
    pub fn store(&self, copy: &CaCopy) -> Result<(), FileError> {
        files::make_directory(&self.0)?;
        fs::set_permissions(&self.0, Permissions::from_mode(0o755))
            .map_err(cannot("write", &self.0))?;
        files::write_file(&self.0.join(COPY), copy.to_text(), PRIVATE)?;
        files::write_file(&self.0.join(ROOT_ID), copy.newest_root(), PUBLIC)
    }

    pub(crate) fn read(&self) -> Result<CaCopy> {
        ensure!(
            self.exists(),
            "this host has no spare CA, or has already promoted it; run this command on a broker that was set up with --spare-ca, or restore a \
             backup of the CA here and add --restored"
        );
        let path = self.0.join(COPY);
        CaCopy::parse(&files::read_optional_up_to(&path, CaCopy::MAX_BYTES)?)
            .with_context(|| path.display().to_string())
    }

    pub(crate) fn remove(&self) -> Result<(), FileError> {
        if files::exists(&self.0)? {
            fs::remove_dir_all(&self.0).map_err(cannot("remove", &self.0))?;
        }
        Ok(())
    }

    /// Returns a problem if the CA has told the broker with this certificate directory of another root.
    pub fn problem(&self, identity: &Path) -> Option<Problem> {
        let own = files::read_text(&self.0.join(ROOT_ID)).ok()?;
        let text = "the CA was rotated after this spare was copied, so the spare lacks the new key";
        (newest_root(identity)? != own)
            .then(|| Problem::new(Code::SpareCaOutdated, text).in_file(&self.0))
    }
}

const COPY: &str = "ca.pem";
const ROOT_ID: &str = "root-id";
