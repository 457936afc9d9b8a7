//! What this machine has: root privileges, disk space, libpam, and Debian packages.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::steps::run;

/// Installs Debian packages, without those that they only recommend.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    let apt_get = |args: &[&str]| {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command.arg("--quiet").args(args);
        command
    };
    run("package lists", &apt_get(&["update"]))?;
    let mut install = apt_get(&["install", "--yes", "--no-install-recommends"]);
    let name = format!("installation of {}", packages.join(" and "));
    run(&name, install.args(packages))
}

/// Returns whether a program is in `PATH`.
pub(crate) fn has_program(name: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(name).is_file())
}

/// Returns whether Python can create a virtual environment with pip. Debian has a separate package for that.
pub(crate) fn has_python_venv() -> bool {
    let import = Command::new("python3")
        .args(["-c", "import ensurepip, venv"])
        .output();
    import.is_ok_and(|done| done.status.success())
}

/// The oldest supported Node.js, as in `deploy/lint/package.json`.
pub(crate) const NODE: u32 = 26;

/// Returns whether `node` is at least version [`NODE`].
pub(crate) fn has_node() -> bool {
    let is_recent = format!("process.exit(parseInt(process.versions.node) >= {NODE} ? 0 : 1)");
    let checked = Command::new("node").args(["--eval", &is_recent]).output();
    checked.is_ok_and(|checked| checked.status.success())
}

/// Returns whether this process is root.
pub(crate) fn is_root() -> Result<bool> {
    let process = std::fs::metadata("/proc/self").context("can't read /proc/self")?;
    Ok(process.uid() == 0)
}

/// Returns the free space in the file system of a folder.
pub(crate) fn free_bytes(folder: &Path) -> Result<u64> {
    let mut df = Command::new("df");
    df.args(["--block-size=1", "--output=avail"]).arg(folder);
    let table = df.output().context("can't start df")?.stdout;
    let table = String::from_utf8_lossy(&table);
    let free = table
        .lines()
        .nth(1)
        .and_then(|line| line.trim().parse().ok());
    free.with_context(|| format!("df shows no free space for {}", folder.display()))
}

/// Returns the versions of the compilers and of the C library.
pub(crate) fn toolchain() -> Result<Vec<String>> {
    let version = |(program, option)| {
        let version = Command::new(program).arg(option).output();
        let version = version.with_context(|| format!("can't start {program}"))?;
        Ok(String::from_utf8_lossy_owned(version.stdout))
    };
    let programs = [("rustc", "-vV"), ("cc", "--version"), ("ldd", "--version")];
    programs.into_iter().map(version).collect()
}

/// Returns whether the C compiler finds libpam.
pub(crate) fn can_link_pam() -> Result<bool> {
    let output = Command::new("cc")
        .arg("-print-file-name=libpam.so")
        .output()
        .context("can't start the C compiler (cc)")?;
    // If the library is missing, cc prints only its name, without a path.
    Ok(String::from_utf8_lossy(&output.stdout).trim().contains('/'))
}

/// Returns the options of cargo that exclude the authservice if libpam is missing.
pub(crate) fn unbuildable() -> Result<&'static [&'static str]> {
    Ok(if can_link_pam()? {
        &[]
    } else {
        &["--exclude", "authservice"]
    })
}
