//! The packages and programs of this version and of the last released one. `cargo xtask` compiles them before the tests.

use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries::own_folder;
use tests::lab::Lab;
use tests::process::{command, run};

use crate::packaged_hosts::share;
use crate::repository;

/// The commit of the last released version. Its programs have it in their version, whose number can equal ours.
/// For apt, our packages are newer even then, because only their version has the time of a commit.
pub(crate) const RELEASED: &str = include_str!("released.txt").trim_ascii();

/// Gives the hosts of a lab the packages under test. Returns their folder there.
pub(crate) fn share_new(lab: &Lab) -> String {
    let mut packages = packages_in(&repository::under_test().join("apt"));
    if repository::release_under_test().is_some() {
        packages.retain(|file| !file.to_string_lossy().ends_with("_arm64.deb"));
    }
    share(lab, "new", &packages)
}

/// Gives the hosts of a lab a program as it is shipped, for measurements. Returns its file there.
pub(crate) fn share_optimised(lab: &Lab, program: &str) -> String {
    let Some(release) = repository::release_under_test() else {
        return share_program(lab, &built("release"), program);
    };
    let mut unpack = command("sh");
    unpack.args(["-ec", UNPACK, "unpack", program]);
    run(unpack.arg(release).current_dir(lab.shared())).unwrap();
    format!("{}/{program}", Lab::SHARED)
}

/// Like [`share_optimised`], for a debug build of the released version.
pub(crate) fn share_released_program(lab: &Lab, program: &str) -> String {
    share_program(lab, &released_build(), program)
}

/// Like [`share_new`], for the released version.
pub(crate) fn share_released(lab: &Lab) -> String {
    share(lab, "released", &packages_in(&released_build()))
}

fn share_program(lab: &Lab, folder: &Path, program: &str) -> String {
    fs::copy(folder.join(program), lab.shared().join(program)).unwrap();
    format!("{}/{program}", Lab::SHARED)
}

fn released_build() -> PathBuf {
    built(&format!("released/{RELEASED}/dev"))
}

/// Returns a folder below `target`.
fn built(path: &str) -> PathBuf {
    let folder = own_folder().unwrap().with_file_name(path);
    assert!(
        folder.is_dir(),
        "target/{path} is missing; run this test with `cargo xtask test --farm NAME`"
    );
    folder
}

/// Returns the package files in a folder.
fn packages_in(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).unwrap();
    files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "deb"))
        .collect()
}

const UNPACK: &str = r#"
    for package in "$2"/apt/*_amd64.deb; do dpkg-deb --extract "$package" unpacked; done
    cp "$(find unpacked/usr/sbin unpacked/usr/lib -type f -name "$1")" ."#;
