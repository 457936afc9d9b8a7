//! The system of a lab's hosts: the one in which the test runs, or Debian 13 if the environment variable
//! `X2GOBROKER_FARM_SYSTEM` is `debian-13`.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::binaries;
use crate::process::{command, run};

/// Returns the root folder of the hosts' system.
pub(super) fn root() -> anyhow::Result<PathBuf> {
    match env::var("X2GOBROKER_FARM_SYSTEM") {
        Err(_) => Ok(PathBuf::from("/")),
        Ok(name) if name == DEBIAN_13 => debian_13(),
        Ok(name) => bail!("X2GOBROKER_FARM_SYSTEM must be {DEBIAN_13}, not {name}"),
    }
}

/// Returns the root folder of Debian 13. The first test that needs the folder creates it, and later test
/// runs use it again.
pub(super) fn debian_13() -> anyhow::Result<PathBuf> {
    let root = binaries::own_folder()?.join(DEBIAN_13);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("farm/create-system.sh");
    run(command("sh").arg("-e").arg(script).arg(&root))?;
    Ok(root)
}

/// The name of the root folder, which is in the folder with the programs of this crate.
pub(super) const DEBIAN_13: &str = "debian-13";
