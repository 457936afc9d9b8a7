//! What `cargo xtask test --farm` prepares below `target`: systems with real software, and other builds of the programs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cache::{Cache, Key};
use crate::cargo::{build, programs, without_crate_variables};
use crate::machine;
use crate::package::fetch_novnc;
use crate::steps::{root, run};

/// Which command runs a test. Up to [`Self::Release`], each command also runs the tiers before its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    Ci,
    All,
    /// Needs a signed release.
    Release,
    Bench,
    /// Needs Debian testing, which changes daily, and must not stop a release.
    Preview,
}

/// Checks that this machine can build everything, create the systems and install the linters. Installs the packages that
/// this needs, if allowed. None has a service.
pub(crate) fn prepare_machine(may_install: bool) -> Result<()> {
    ensure!(
        machine::is_root()?,
        "--farm needs root, for namespaces and mounts; run it as root, or leave the option out"
    );
    ensure!(
        machine::has_node() && machine::has_program("npm"),
        "--farm needs Node.js {} or later, with npm; see https://nodejs.org",
        machine::NODE
    );
    let needed = [
        ("libpam0g-dev", machine::can_link_pam()?),
        ("mmdebstrap", machine::has_program("mmdebstrap")),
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

/// Creates the systems of a tier, unless they are up to date.
pub(crate) fn create_systems(tier: Tier, cache: Option<&Cache>) -> Result<()> {
    let create = |script: &str, name: &str| {
        let folder = programs()?.join(name);
        let mut command = Command::new("sh");
        command
            .args(["-e", &format!("tests/farm/{script}")])
            .arg(&folder);
        let create = || run(&format!("{name} for the tests"), &command);
        let Some(cache) = cache else { return create() };
        let key = Key::new(name, &recipe(&root().join("tests/farm"), script, name)?);
        cache.restore_or_create(&key, &folder, create)
    };
    let highest = if tier > Tier::Release { Tier::Ci } else { tier };
    let is_needed = |lowest: Tier| lowest <= highest || lowest == tier;
    for (name, _) in SYSTEMS.iter().filter(|(_, lowest)| is_needed(*lowest)) {
        create("create-system.sh", name)?;
    }
    create("xpra-6.sh", XPRA_6)?;
    if cache.is_some() {
        // Tests download packages, and the system may come from another network. A machine without this file needs none.
        let _ = fs::copy(
            "/etc/resolv.conf",
            programs()?.join(DEBIAN_12).join("etc/resolv.conf"),
        );
    }
    fetch_novnc(&programs()?)
}

/// Returns the script that creates a system, its recipe if it has one, and the files that the recipe names as `./FILE`.
fn recipe(scripts: &Path, script: &str, system: &str) -> Result<Vec<String>> {
    let read = |file: PathBuf| {
        fs::read_to_string(&file).with_context(|| format!("can't read {}", file.display()))
    };
    let mut texts = vec![read(scripts.join(script))?];
    let recipes = scripts.join("systems");
    let file = recipes.join(format!("{system}.sh"));
    if file.exists() {
        let recipe = read(file)?;
        let words = recipe.split(|c: char| c.is_whitespace() || "()\"'<".contains(c));
        for name in words.filter_map(|word| word.strip_prefix("./")) {
            texts.push(read(recipes.join(name))?);
        }
        texts.push(recipe);
    }
    Ok(texts)
}

/// Builds the released version and the optimised programs, as far as a tier needs them. See `tests/farm/versions.rs`.
pub(crate) fn build_other_programs(tier: Tier) -> Result<()> {
    let agent = "--bin=x2gobroker-agentd";
    match tier {
        Tier::Ci | Tier::Preview => return Ok(()),
        Tier::All => build(&["--release", agent])?,
        Tier::Release => {}
        Tier::Bench => {
            return build(&[
                "--release",
                agent,
                "--bin=x2gobroker-daemon",
                "--bin=x2gobroker-screen",
            ]);
        }
    }
    let [shell, enter @ ..] = runner()?;
    let mut released = without_crate_variables(Command::new(shell));
    released
        .args(enter)
        .args(["sh", "-e", "tests/farm/build-released.sh"]);
    released.arg(programs()?.with_file_name("released"));
    run("released version", &released)
}

/// Checks that programs built on this machine start in the system of the tests.
pub(crate) fn check_c_library() -> Result<()> {
    let system = programs()?.join(DEBIAN_12);
    // Not `current_exe`: the build may have replaced that file.
    fs::copy(programs()?.join("xtask"), system.join("xtask"))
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
/// The recipes in `tests/farm/systems`, each with the lowest tier that needs it.
const SYSTEMS: [(&str, Tier); 17] = [
    (DEBIAN_12, Tier::Ci),
    ("debian-13", Tier::Ci),
    ("desktops-13", Tier::Ci),
    ("readme-13", Tier::Ci),
    ("bare-12", Tier::All),
    ("bare-13", Tier::All),
    ("browsers-13", Tier::All),
    ("desktops-12", Tier::All),
    ("directory-12", Tier::All),
    ("gnome-13", Tier::All),
    ("legacy-12", Tier::All),
    ("programs-13", Tier::All),
    ("ready-12", Tier::All),
    ("slurm-13", Tier::All),
    ("enterprise-linux", Tier::Release),
    ("gnome-testing", Tier::Preview),
    ("readme-testing", Tier::Preview),
];
/// The name of the folder with xpra 6, see `tests/farm/xpra_6.rs`.
const XPRA_6: &str = "xpra-6";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::{SYSTEMS, recipe, root};

    #[test]
    fn changed_file_changes_the_recipes_that_use_it() {
        let copy = tempfile::tempdir().unwrap();
        let mut cp = Command::new("cp");
        cp.current_dir(root().join("tests/farm"));
        cp.args(["-r", "create-system.sh", "systems"])
            .arg(copy.path());
        assert!(cp.status().unwrap().success());
        let names = SYSTEMS.map(|(name, _)| name);
        let current = |name| recipe(copy.path(), "create-system.sh", name).unwrap();
        for (file, expected) in [
            ("create-system.sh", &names[..]),
            ("systems/readme-13.sh", &["readme-13"]),
            ("systems/tools.txt", &["debian-12"]),
            ("systems/packages.txt", &["debian-12", "debian-13"]),
            (
                "systems/desktops.txt",
                &[
                    "desktops-13",
                    "desktops-12",
                    "gnome-13",
                    "programs-13",
                    "slurm-13",
                ],
            ),
        ] {
            let before = names.map(current);
            let file = copy.path().join(file);
            fs::write(&file, fs::read_to_string(&file).unwrap() + "more\n").unwrap();
            let changed = names
                .iter()
                .zip(before)
                .filter(|(name, before)| current(name) != *before);
            assert_eq!(
                Vec::from_iter(changed.map(|(name, _)| *name)),
                expected,
                "{file:?}"
            );
        }
    }
}
