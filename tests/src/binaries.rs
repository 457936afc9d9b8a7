//! Paths of the programs under test. Builds them if necessary.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, bail, ensure};

use crate::process::command;

/// Returns the path of a program under test, such as `x2gobroker-agentd`.
///
/// The program comes from `X2GOBROKER_BIN_DIR` if this is set. Otherwise the first call runs
/// `cargo build` with the profile of the running test.
pub fn binary(name: &str) -> anyhow::Result<PathBuf> {
    let folder = folder()?;
    let path = folder.join(name);
    ensure!(
        path.is_file(),
        "the program {name} is missing in {}",
        folder.display()
    );
    Ok(path)
}

/// Returns the folder with the programs under test, see [`binary`].
pub fn folder() -> anyhow::Result<PathBuf> {
    static FOLDER: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    FOLDER
        .get_or_init(|| match std::env::var_os("X2GOBROKER_BIN_DIR") {
            Some(folder) => Ok(PathBuf::from(folder)),
            None => build(&[]).map_err(|error| format!("{error:#}")),
        })
        .clone()
        .map_err(anyhow::Error::msg)
}

/// Builds the authservice, in the same folder as the other programs.
/// It needs libpam (Debian: libpam0g-dev), unlike the other programs.
pub fn add_authservice() -> anyhow::Result<()> {
    match std::env::var_os("X2GOBROKER_BIN_DIR") {
        Some(_) => binary("x2gobroker-authservice").map(drop),
        None => build(&["--workspace"]).map(drop),
    }
}

/// Builds programs in the folder of the running test, and returns the folder. Without a `selection`, cargo builds
/// all but the authservice. Single packages would get other features of their dependencies.
fn build(selection: &[&str]) -> anyhow::Result<PathBuf> {
    let folder = own_folder()?;
    let profile = match folder.file_name().and_then(|name| name.to_str()) {
        Some("debug") => "dev",
        Some(profile) => profile,
        None => bail!("{} is not a target folder of cargo", folder.display()),
    };
    let target = folder
        .parent()
        .context("the profile folder has no parent")?;
    let status = cargo()
        .args(["build", "--quiet", "--bins"])
        .args(selection)
        .args(["--profile", profile])
        .arg("--target-dir")
        .arg(target)
        .current_dir(workspace())
        .status()
        .context("starting cargo")?;
    ensure!(
        status.success(),
        "building the programs under test failed: {status}"
    );
    Ok(folder)
}

/// Returns the folder of the running program's build profile, for example `…/target/debug`. It
/// also contains the programs of this crate, such as `lab`.
pub fn own_folder() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe().context("finding the running program")?;
    let folder = program.parent().context("the program path has no parent")?;
    // Tests and benches are in build/PACKAGE/HASH/out.
    let depth = match folder.file_name().and_then(|name| name.to_str()) {
        Some("out") => 4,
        Some("examples") => 1,
        _ => 0,
    };
    Ok(folder.ancestors().nth(depth).unwrap_or(folder).to_owned())
}

/// Returns a command for the cargo that runs the tests.
pub fn cargo() -> Command {
    let mut cargo = command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    without_crate_variables(&mut cargo);
    cargo
}

/// Removes the variables that cargo sets about this crate. Build scripts that read them (such as ring's)
/// would run again and cause a rebuild of all dependent crates.
pub fn without_crate_variables(command: &mut Command) {
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|name| name.to_str().is_some_and(is_crate_variable)) {
        command.env_remove(name);
    }
}

/// Returns whether cargo sets this variable for the crate that it runs. See
/// <https://doc.rust-lang.org/cargo/reference/environment-variables.html>.
fn is_crate_variable(name: &str) -> bool {
    [
        "CARGO_PKG_",
        "CARGO_MANIFEST_",
        "CARGO_BIN_",
        "CARGO_CRATE_",
    ]
    .iter()
    .any(|start| name.starts_with(start))
}

fn workspace() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here)
}

#[cfg(test)]
mod tests {
    #[test]
    fn own_folder_is_that_of_the_profile() {
        let folder = super::own_folder().unwrap();
        assert!(folder.join(".cargo-lock").exists(), "{}", folder.display());
    }
}
