//! Calls of cargo, and the folders of the workspace.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::steps::run;

/// Returns a command for cargo with these arguments.
pub(crate) fn cargo(args: &[&str]) -> Command {
    let mut command = without_crate_variables(Command::new(cargo_path()));
    command.args(args);
    command
}

/// Like [`cargo`], with the lowest priority.
pub(crate) fn in_background(args: &[&str]) -> Command {
    let mut command = without_crate_variables(Command::new("nice"));
    command.arg("-n19").arg(cargo_path()).args(args);
    command
}

/// Builds targets of the whole workspace. Each cargo command selects all packages, because another
/// selection has other features and would compile most dependencies again.
pub(crate) fn build(targets: &[&str]) -> Result<()> {
    run("build", cargo(&["build", "--workspace"]).args(targets))
}

/// Returns the option with which cargo runs each test program through a command.
pub(crate) fn runner(command: impl IntoIterator<Item = PathBuf>) -> [String; 2] {
    let quoted = |word: PathBuf| format!("'{}'", word.display());
    let words = Vec::from_iter(command.into_iter().map(quoted)).join(", ");
    let setting = format!("target.'cfg(unix)'.runner = [{words}]");
    ["--config".to_owned(), setting]
}

/// Returns whether `cargo nextest` is installed.
pub(crate) fn has_nextest() -> Result<bool> {
    let version = cargo(&["nextest", "--version"]).output();
    Ok(version.context("can't start cargo")?.status.success())
}

/// Returns the folder of the programs that were built with the profile of this program.
pub(crate) fn programs() -> Result<PathBuf> {
    let own = std::env::current_exe().context("can't find the directory of the programs")?;
    Ok(own.parent().unwrap_or(&own).to_path_buf())
}

fn cargo_path() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"))
}

/// Removes the variables that cargo sets about the xtask crate. Build scripts that read them (such as
/// ring's) would run again and cause a rebuild of all dependent crates.
pub(crate) fn without_crate_variables(mut command: Command) -> Command {
    let names = std::env::vars_os().map(|(name, _)| name);
    let is_about_xtask = |name: &OsString| {
        let name = name.to_string_lossy();
        [
            "CARGO_PKG_",
            "CARGO_MANIFEST_",
            "CARGO_BIN_",
            "CARGO_CRATE_",
        ]
        .iter()
        .any(|start| name.starts_with(start))
    };
    for name in names.filter(is_about_xtask) {
        command.env_remove(name);
    }
    command
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use serde_json::Value;

    use super::cargo;
    use crate::steps::root;

    /// Returns the crates of a build, each with its features.
    fn crates(selection: &[&str]) -> BTreeSet<String> {
        let mut tree = cargo(&["tree", "--offline", "--locked"]);
        tree.args(["--prefix", "none", "--format", "{p} {f}"]);
        let done = tree.args(selection).current_dir(root()).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        let lines = String::from_utf8(done.stdout).unwrap();
        let without_mark = |line: &str| line.trim_end_matches(" (*)").to_owned();
        lines.lines().map(without_mark).collect()
    }

    #[test]
    fn tests_reuse_the_crates_of_other_builds() {
        let of_tests = crates(&["--workspace"]);
        for build in [
            &["--edges", "no-dev", "--workspace"][..],
            &["--edges", "no-dev"],
        ] {
            let of_build = crates(build);
            let compiled_twice: Vec<_> = of_build.difference(&of_tests).collect();
            assert!(compiled_twice.is_empty(), "{build:?}: {compiled_twice:?}");
        }
    }

    /// Returns the source of a module and its submodules, which are in `folder`.
    fn source(file: &Path, folder: &Path) -> String {
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{file:?}: {error}"));
        let declarations = text.lines().filter_map(|line| line.split_once("mod "));
        let submodules = declarations
            .filter_map(|(_, name)| name.strip_suffix(';'))
            .map(|name| folder.join(name))
            .map(|module| source(&module.with_extension("rs"), &module));
        String::from_iter(submodules) + &text
    }

    /// Programs that are only a `main` have `test = false`, which saves a link for each.
    #[test]
    fn no_test_is_in_a_target_that_cargo_does_not_test() {
        let mut metadata = cargo(&["metadata", "--no-deps", "--offline", "--format-version=1"]);
        let done = metadata.current_dir(root()).output().unwrap();
        let metadata: Value = serde_json::from_slice(&done.stdout).unwrap();
        let packages = metadata["packages"].as_array().unwrap().iter();
        let targets = packages.flat_map(|package| package["targets"].as_array().unwrap());
        let untested = Vec::from_iter(targets.filter(|target| target["test"] == false));
        assert!(!untested.is_empty());
        for target in untested {
            let file = Path::new(target["src_path"].as_str().unwrap());
            let source = source(file, file.parent().unwrap());
            assert!(
                !source.contains("#[test]") && !source.contains("#[tokio::test"),
                "cargo never runs the tests in {}; move them to the library",
                file.display()
            );
        }
    }
}
