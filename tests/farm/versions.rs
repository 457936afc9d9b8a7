//! The packages of this version, and those of the last released one.

use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries::{binary, cargo, folder, own_folder, without_crate_variables};
use tests::process::{command, run};

use crate::repository;

/// Builds the packages of this version. Returns their files.
pub(crate) fn build() -> Vec<PathBuf> {
    let programs = folder().unwrap();
    let mut build = command(binary("xtask").unwrap());
    run(build.args(["package", "--programs"]).arg(&programs)).unwrap();
    packages_in(&programs.with_file_name("package"))
}

/// Returns the packages for the hosts of a lab from the release under test.
pub(crate) fn candidate() -> Vec<PathBuf> {
    let mut packages = packages_in(&repository::of_the_release().join("apt"));
    packages.retain(|file| file.to_string_lossy().ends_with("_amd64.deb"));
    packages
}

/// Builds a program as it is shipped, for measurements. Returns its file.
pub(crate) fn optimised(package: &str, program: &str) -> PathBuf {
    let build = ["build", "--quiet", "--release", "-p", package];
    run(cargo().args(build).args(["--bin", program])).unwrap();
    let folder = own_folder().unwrap().with_file_name("release");
    folder.join(program)
}

/// Builds the packages of the released version, unless they exist. Returns their files.
pub(crate) fn released() -> Vec<PathBuf> {
    let folder = own_folder().unwrap().with_file_name("released");
    let folder = folder.join(RELEASED);
    let packages = folder.join("packages");
    if !packages.exists() {
        let mut build = command("sh");
        without_crate_variables(&mut build);
        build.args(["-ec", BUILD, "build", RELEASED]).arg(&folder);
        build.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
        run(&mut build).unwrap();
    }
    packages_in(&packages)
}

/// Returns a program of the released version.
pub(crate) fn released_program(name: &str) -> PathBuf {
    released();
    let folder = own_folder().unwrap().with_file_name("released");
    folder.join(RELEASED).join("target/debug").join(name)
}

/// Returns the package files in a folder.
fn packages_in(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).unwrap();
    files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "deb"))
        .collect()
}

/// The commit of the last released version.
const RELEASED: &str = "5f1e0168";

/// The sources get the current time, so that cargo never takes programs of this version for theirs.
const BUILD: &str = r#"
    mkdir -p "$2"
    git archive "$1" | tar --extract --touch --directory "$2"
    cd "$2"
    export CARGO_TARGET_DIR=target
    "${CARGO:-cargo}" build --quiet --workspace --bins
    target/debug/xtask package --programs target/debug
    rm -rf new
    mkdir new
    mv target/package/*.deb new
    mv new packages"#;
