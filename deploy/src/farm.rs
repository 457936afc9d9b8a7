//! The systems with real software for `cargo xtask test --farm`: root folders below `target`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::programs;
use crate::machine;
use crate::package::fetch_novnc;
use crate::steps::{root, run};

/// Checks that this machine can build everything, create the systems and install the linters. Installs the packages that
/// this needs, if allowed. None has a service.
pub(crate) fn prepare_machine(may_install: bool) -> Result<()> {
    ensure!(
        machine::is_root()?,
        "--farm needs root, for namespaces and mounts; run it as root, or leave the option out"
    );
    let needed = [
        ("libpam0g-dev", machine::can_link_pam()?),
        ("mmdebstrap", machine::has_program("mmdebstrap")),
        ("npm", machine::has_program("npm")),
        ("python3-venv", machine::has_python_venv()),
    ];
    provide(&needed, may_install)
}

/// Installs the Debian packages that are not there, if allowed.
pub(crate) fn provide(needed: &[(&str, bool)], may_install: bool) -> Result<()> {
    let missing = needed.iter().filter(|(_, is_there)| !is_there);
    let missing: Vec<&str> = missing.map(|(package, _)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    ensure!(
        may_install && machine::has_program("apt-get"),
        "this needs what these Debian packages contain; install them: {}",
        missing.join(" ")
    );
    machine::install(&missing)
}

/// Creates the systems, unless they are up to date.
pub(crate) fn create_systems() -> Result<()> {
    for (name, script, folder) in [
        ("Debian 12 for the tests", "create-system.sh", DEBIAN_12),
        ("Debian 13 for the tests", "create-system.sh", DEBIAN_13),
        (
            "MATE and XFCE for the tests",
            "create-system.sh",
            "desktops-13",
        ),
        ("xpra 6 for the tests", "xpra-6.sh", XPRA_6),
    ] {
        let mut create = Command::new("sh");
        create.args(["-e", &format!("tests/farm/{script}")]);
        run(name, create.arg(programs()?.join(folder)))?;
    }
    fetch_novnc(&programs()?)
}

/// Checks that programs built on this machine start in the system of the tests.
pub(crate) fn check_c_library() -> Result<()> {
    let system = programs()?.join(DEBIAN_12);
    let own = std::env::current_exe().context("can't find this program")?;
    std::fs::copy(own, system.join("xtask"))
        .with_context(|| format!("can't copy this program to {}", system.display()))?;
    let mut start = Command::new("chroot");
    let started = start.arg(system).args(["/xtask", "--help"]).output();
    let started = started.context("can't start chroot")?;
    ensure!(
        started.status.success(),
        "programs built on this machine don't start on Debian 12; run --farm on a system whose C library is \
         no newer, for example in a privileged container with Debian 12: {}",
        String::from_utf8_lossy(&started.stderr).trim()
    );
    Ok(())
}

/// Returns the command that runs ignored tests in Debian 12.
pub(crate) fn runner() -> Result<[PathBuf; 4]> {
    let script = root().join("tests/farm/enter-system.sh");
    let system = programs()?.join(DEBIAN_12);
    Ok(["sh".into(), "-e".into(), script, system])
}

/// Returns whether xpra 6 is installed, which needs micromamba.
pub(crate) fn has_xpra_6() -> Result<bool> {
    Ok(programs()?.join(XPRA_6).exists())
}

/// The system in which the tests run.
const DEBIAN_12: &str = "debian-12";
/// The other system for hosts of a lab, see `tests/src/lab/system.rs`.
pub(crate) const DEBIAN_13: &str = "debian-13";
/// The name of the folder with xpra 6, see `tests/farm/xpra_6.rs`.
const XPRA_6: &str = "xpra-6";
