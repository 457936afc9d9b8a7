//! The packages of this version, and those of the last released one.

use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries::{binary, cargo, folder, own_folder, without_crate_variables};
use tests::lab::Lab;
use tests::process::{command, run};

use crate::packaged_hosts::{lock, share};
use crate::repository;

/// Gives the hosts of a lab the packages of the release under test, or else of the programs under test. Returns
/// their folder there.
pub(crate) fn share_new(lab: &Lab) -> String {
    if let Some(release) = repository::release_under_test() {
        let mut packages = packages_in(&release.join("apt"));
        packages.retain(|file| !file.to_string_lossy().ends_with("_arm64.deb"));
        return share(lab, "new", &packages);
    }
    let programs = folder().unwrap();
    let _building = lock(&programs.with_file_name("package"));
    let packages = programs.with_file_name("test-packages");
    let mut build = command("sh");
    build
        .args(["-ec", PACKAGE])
        .arg(binary("xtask").unwrap())
        .args([&programs, &packages]);
    run(build.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."))).unwrap();
    share(lab, "new", &packages_in(&packages))
}

/// Gives the hosts of a lab a program of a crate as it is shipped, for measurements. Returns its file there.
pub(crate) fn share_optimised(lab: &Lab, of_crate: &str, program: &str) -> String {
    if let Some(release) = repository::release_under_test() {
        let mut unpack = command("sh");
        unpack.args(["-ec", UNPACK, "unpack", program]);
        run(unpack.arg(release).current_dir(lab.shared())).unwrap();
    } else {
        let build = ["build", "--quiet", "--release", "-p", of_crate];
        run(cargo().args(build).args(["--bin", program])).unwrap();
        let folder = own_folder().unwrap().with_file_name("release");
        fs::copy(folder.join(program), lab.shared().join(program)).unwrap();
    }
    format!("{}/{program}", Lab::SHARED)
}

/// Like [`share_optimised`], for the released version, which has other crates.
pub(crate) fn share_released_optimised(lab: &Lab, _of_crate: &str, program: &str) -> String {
    released();
    let folder = own_folder().unwrap().with_file_name("released");
    let folder = folder.join(RELEASED);
    let built = folder.join("target/release").join(program);
    if !built.exists() {
        let build = [
            "build",
            "--quiet",
            "--release",
            "--target-dir=target",
            "--bin",
            program,
        ];
        run(cargo().args(build).current_dir(folder)).unwrap();
    }
    fs::copy(built, lab.shared().join(program)).unwrap();
    format!("{}/{program}", Lab::SHARED)
}

/// Builds the packages of the released version, unless they exist. Returns their files.
pub(crate) fn released() -> Vec<PathBuf> {
    let folder = own_folder().unwrap().with_file_name("released");
    let folder = folder.join(RELEASED);
    let packages = folder.join("packages");
    let _building = lock(&folder);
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
const RELEASED: &str = "d12844eb";

/// Tests share the packages for as long as their sources stay the same. They have their own folder, since building a
/// repository empties the usual one.
const PACKAGE: &str = r#"
    state() { find deploy "$1"/x2go* "$2"/*.deb -type f -printf '%p %T@\n' 2>&1 | cksum; }
    [ "$(state "$@")" != "$(cat "$2.state" 2>&1)" ] || exit 0
    "$0" package --programs "$1"
    rm -rf "$2"
    mv "${1%/*}/package" "$2"
    state "$@" >"$2.state""#;

const UNPACK: &str = r#"
    for package in "$2"/apt/*_amd64.deb; do dpkg-deb --extract "$package" unpacked; done
    cp "$(find unpacked/usr/sbin unpacked/usr/lib -type f -name "$1")" ."#;

/// The sources get the current time, so that cargo never takes programs of this version for theirs.
/// To download noVNC, curl trusts the same CAs as cargo, see `enter-system.sh`.
const BUILD: &str = r#"
    mkdir -p "$2"
    git archive "$1" | tar --extract --touch --directory "$2"
    cd "$2"
    [ -z "$CARGO_HTTP_CAINFO" ] || export CURL_CA_BUNDLE="$CARGO_HTTP_CAINFO"
    export CARGO_TARGET_DIR=target
    "${CARGO:-cargo}" build --quiet --workspace --bins
    target/debug/xtask package --programs target/debug
    rm -rf new
    mkdir new
    mv target/package/*.deb new
    mv new packages"#;
