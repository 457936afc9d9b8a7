//! Builds the Debian packages with debhelper(7), from `deploy/debian` and `deploy/files.txt`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, programs};
use crate::machine;
use crate::steps::{self, run, say};

/// Builds the programs with a profile of Cargo. Returns their folder.
pub(crate) fn build(profile: &str) -> Result<PathBuf> {
    ensure!(
        machine::can_link_pam()?,
        "libpam is missing; install it first (Debian: libpam0g-dev)"
    );
    let mut build = cargo::cargo(&["build", "--workspace", "--bins", "--profile", profile]);
    // A source archive has no commit, but its builder can set the variable.
    if let Some(commit) = commit(&steps::root()) {
        build.env("X2GOBROKER_COMMIT", commit);
    }
    run("build", &build)?;
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(programs()?.with_file_name(folder))
}

/// Builds packages of the programs in a folder, and writes them to the folder `package` beside it.
pub(crate) fn package(programs: &Path, compress: bool) -> Result<()> {
    let programs = fs::canonicalize(programs)
        .with_context(|| format!("there is no directory {}", programs.display()))?;
    let folder = programs.with_file_name("package");
    let source = folder.join("x2gobroker");
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("can't empty {}", folder.display()))?;
    }
    fs::create_dir_all(&source).with_context(|| format!("can't create {}", source.display()))?;
    symlink(programs, source.join("programs")).context("can't link the programs")?;

    let mut copy = Command::new("cp");
    copy.args(["--recursive", "deploy/.", "LICENSE"])
        .arg(&source);
    run("copy of deploy", &copy)?;
    set_version(&source.join("debian/changelog"))?;
    let mut rules = Command::new("debian/rules");
    rules.arg("binary").current_dir(&source);
    rules.env("DEB_BUILD_OPTIONS", "parallel=2");
    if !compress {
        rules.env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    }
    run("packages", &rules).context("this needs the Debian package debhelper")?;
    say(&format!("The packages are in {}", folder.display()));
    Ok(())
}

/// Installs the programs in a folder and all other files below `root`, for packages of other distributions.
pub(crate) fn install(programs: &Path, root: &Path) -> Result<()> {
    let programs = fs::canonicalize(programs)
        .with_context(|| format!("there is no directory {}", programs.display()))?;
    let root = std::path::absolute(root).context("the current directory does not exist")?;
    let mut install = Command::new("sh");
    install.args(["-e", "deploy/install.sh"]);
    run("installation", install.arg(&root).arg(programs))?;
    say(&format!("The files are in {}", root.display()));
    Ok(())
}

/// Adds time and ID of the last commit to the version of the packages. Otherwise, neither apt nor Ansible
/// would replace packages of an earlier build.
fn set_version(changelog: &Path) -> Result<()> {
    let log = [
        "log",
        "-1",
        "--format=+%cd.%h",
        "--date=format-local:%Y%m%d.%H%M%S",
    ];
    // Without git, the packages get the plain version.
    let Some(commit) = git(&steps::root(), &log) else {
        return Ok(());
    };
    let version = env!("CARGO_PKG_VERSION");
    let text = fs::read_to_string(changelog)
        .with_context(|| format!("can't read {}", changelog.display()))?;
    let text = text.replacen(version, &format!("{version}{commit}"), 1);
    fs::write(changelog, text).with_context(|| format!("can't write {}", changelog.display()))
}

/// Returns the ID of the last commit, with `-dirty` if tracked files differ from it.
fn commit(sources: &Path) -> Option<String> {
    git(
        sources,
        &[
            "describe",
            "--always",
            "--dirty",
            "--abbrev=8",
            "--exclude=*",
        ],
    )
}

/// Returns what git prints about these sources.
fn git(sources: &Path, arguments: &[&str]) -> Option<String> {
    // A source archive has no history. If it is in a folder of another repository, git would use that.
    if !sources.join(".git").exists() {
        return None;
    }
    let mut git = Command::new("git");
    git.args(arguments).env("TZ", "UTC").current_dir(sources);
    let done = git.output().ok().filter(|done| done.status.success())?;
    Some(String::from_utf8_lossy(&done.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests;
