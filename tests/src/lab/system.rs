//! The systems of a lab's hosts.

use std::cell::Cell;
use std::env;
use std::path::PathBuf;

use anyhow::ensure;

use crate::binaries;

/// The system of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum System {
    /// The test itself runs in this system. It has xpra, PulseAudio, and the packages in `tools.txt`.
    Debian12,
    /// It has PipeWire, and an x2goserver that the tuning protects against slow starts.
    Debian13,
}

impl System {
    /// Returns the name for [`prepared_system`].
    pub fn name(self) -> &'static str {
        match self {
            Self::Debian12 => "debian-12",
            Self::Debian13 => "debian-13",
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Debian12 => Self::Debian13,
            Self::Debian13 => Self::Debian12,
        }
    }

    pub(super) fn root(self) -> anyhow::Result<PathBuf> {
        match self {
            Self::Debian12 => Ok(PathBuf::from("/")),
            Self::Debian13 => prepared_system(self.name()),
        }
    }
}

thread_local! {
    static IS_SWAPPED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a test with Debian 12 and 13 swapped in the labs that this thread starts.
pub fn with_swapped_systems(test: fn()) {
    IS_SWAPPED.set(true);
    test();
    IS_SWAPPED.set(false);
}

pub(super) fn are_swapped() -> bool {
    IS_SWAPPED.get() || env::var_os("X2GOBROKER_SWAP_SYSTEMS").is_some()
}

/// Returns the root folder of a system that has a recipe in `tests/farm/systems`.
pub fn prepared_system(name: &str) -> anyhow::Result<PathBuf> {
    let root = binaries::own_folder()?.join(name);
    ensure!(
        root.is_dir(),
        "the system {name} is missing; run this test with `cargo xtask test --farm NAME`, which creates the systems that \
         deploy/src/farm.rs lists"
    );
    Ok(root)
}
