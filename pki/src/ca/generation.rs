//! The generation of a CA, which tells it from other copies with the same key.
//!
//! The first CA has generation 0. That of a promoted one is the Unix time of its promotion, so that of two spares
//! that know nothing of each other, the later one wins. Each certificate contains the generation of its CA.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use runtime::files::{self, FileError, PRIVATE};

/// The CA has seen a certificate of a higher generation, and does nothing any more.
#[derive(Debug, thiserror::Error)]
#[error(
    "a promoted spare has superseded this CA; use x2gobroker-ca on that host, repeat there what you have revoked here \
     since the promotion, and run here: systemctl disable x2gobroker-ca"
)]
pub struct Superseded;

/// Returns the generation of the CA in `dir`, unless it is [`Superseded`].
pub(super) fn of_active(dir: &Path) -> Result<u64> {
    ensure!(!is_superseded(dir)?, Superseded);
    read(dir)
}

pub(super) fn read(dir: &Path) -> Result<u64> {
    let path = dir.join(GENERATION);
    if !files::exists(&path)? {
        return Ok(0);
    }
    let generation = files::read_text(&path)?.trim().parse();
    generation.with_context(|| format!("{} is damaged", path.display()))
}

pub(super) fn write(dir: &Path, generation: u64) -> Result<(), FileError> {
    files::write_file(&dir.join(GENERATION), format!("{generation}\n"), PRIVATE)
}

pub(super) fn is_superseded(dir: &Path) -> Result<bool, FileError> {
    files::exists(&dir.join(SUPERSEDED))
}

/// Ends the CA in `dir` for good. Returns [`Superseded`].
pub(super) fn give_way(dir: &Path, successor: u64) -> anyhow::Error {
    match files::write_file(&dir.join(SUPERSEDED), format!("{successor}\n"), PRIVATE) {
        Ok(()) => Superseded.into(),
        Err(error) => anyhow::Error::new(error).context(Superseded),
    }
}

pub(super) const GENERATION: &str = "generation";
const SUPERSEDED: &str = "superseded";
