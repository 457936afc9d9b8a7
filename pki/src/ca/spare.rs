//! The copy of the CA that a broker host keeps for a promotion.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use proto::{Code, Problem};
use runtime::files::{self, PRIVATE, PUBLIC};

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

    /// Returns the path, content and mode of each file. Other accounts can see only which root a spare has.
    pub fn files(&self, copy: &CaCopy) -> [(PathBuf, String, u32); 2] {
        [
            (self.0.join(COPY), copy.to_text(), PRIVATE),
            (self.0.join(ROOT_ID), copy.newest_root(), PUBLIC),
        ]
    }

    pub fn read(&self) -> Result<CaCopy> {
        ensure!(
            self.exists(),
            "this host has no spare CA, or has already promoted it; run this command on a broker that was set up with --spare-ca, or restore a \
             backup of the CA here and add --restored"
        );
        let path = self.0.join(COPY);
        CaCopy::parse(&files::read_optional_up_to(&path, CaCopy::MAX_BYTES)?)
            .with_context(|| path.display().to_string())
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
