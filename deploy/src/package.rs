//! `cargo xtask package` and `install`: packages for this machine's distribution, from `deploy/files.txt`.

pub(crate) mod materials;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, programs};
use crate::repository::Signing;
use crate::steps::{self, empty_folder, run, say};
use crate::{git, machine};

/// The options of `cargo xtask package`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The Cargo profile of the programs. Only `release` is meant for real farms.
    #[arg(long, default_value = "release")]
    profile: String,
    /// Don't build. Take the programs in this directory, and don't compress Debian packages.
    #[arg(long, value_name = "DIR", conflicts_with = "profile")]
    programs: Option<PathBuf>,
    /// The kind of packages [default: deb on Debian and Ubuntu, otherwise rpm].
    #[arg(long)]
    format: Option<Format>,
    /// Don't fetch and include noVNC. Brokers then use the copy of their system.
    #[arg(long)]
    without_novnc: bool,
    #[command(flatten)]
    signing: Option<Signing>,
}

/// A kind of packages.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Format {
    Deb,
    Rpm,
}

impl Format {
    fn of_this_machine() -> Self {
        if Path::new("/etc/debian_version").exists() {
            Self::Deb
        } else {
            Self::Rpm
        }
    }

    /// Returns the script that builds such packages.
    pub(crate) fn script(self) -> &'static str {
        match self {
            Self::Deb => "deploy/debian/build.sh",
            Self::Rpm => "deploy/rpm/build.sh",
        }
    }

    /// Fails if this machine lacks a program that builds such packages, or their repository.
    fn check_tools(self, with_repository: bool) -> Result<()> {
        let (for_packages, for_repository): (_, &[_]) = match self {
            Self::Deb => (
                ("dh", "debhelper"),
                &[("apt-ftparchive", "apt-utils"), ("gpg", "gnupg")],
            ),
            Self::Rpm => (
                ("rpmbuild", "rpm-build"),
                &[("createrepo_c", "createrepo_c"), ("rpmsign", "rpm-sign")],
            ),
        };
        let for_repository = for_repository.iter().filter(|_| with_repository);
        for (program, package) in for_repository.chain([&for_packages]) {
            ensure!(
                machine::has_program(program),
                "{program} is missing; install the package {package}"
            );
        }
        Ok(())
    }
}

/// Writes packages to the folder `package`, beside the folder of the programs.
pub(crate) fn package(options: &Options) -> Result<()> {
    let format = options.format.unwrap_or_else(Format::of_this_machine);
    format.check_tools(options.signing.is_some())?;
    let signer = options.signing.as_ref().map(Signing::read).transpose()?;
    let programs = match &options.programs {
        Some(programs) => fs::canonicalize(programs)
            .with_context(|| format!("there is no directory {}", programs.display()))?,
        None => output_folder(&options.profile)?,
    };
    // Before the long build, since the download can fail.
    if !options.without_novnc {
        fetch_novnc(&programs).context("to build without it, add --without-novnc")?;
    } else if programs.join(NOVNC).exists() {
        fs::remove_dir_all(programs.join(NOVNC))
            .context("can't remove an earlier copy of noVNC")?;
    }
    write_licences(&programs, &[std::env::consts::ARCH])?;
    if options.programs.is_none() {
        build(&options.profile)?;
    }
    let folder = programs.with_file_name("package");
    empty_folder(&folder)?;

    let mut script = Command::new("sh");
    script.args(["-e", format.script(), std::env::consts::ARCH]);
    script.args([&programs, &folder]);
    // Without git, the packages get the plain version.
    script.args(git::build_id(&steps::root()));
    if options.programs.is_some() {
        script.env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    }
    run("packages", &script)?;
    if let Some(signer) = signer {
        signer.create_repository(Command::new("sh"), Path::new("."), &folder)?;
    }
    say(&format!("The packages are in {}", folder.display()));
    Ok(())
}

/// Puts noVNC beside the programs, where the scripts that build packages find it. They need no network.
pub(crate) fn fetch_novnc(programs: &Path) -> Result<()> {
    let mut fetch = Command::new("sh");
    fetch.args(["-e", "deploy/novnc.sh"]);
    run("noVNC", fetch.arg(programs.join(NOVNC)))
}

/// Puts the licences of the crates beside the programs, where the scripts that build packages find them.
pub(crate) fn write_licences(programs: &Path, cpus: &[&str]) -> Result<()> {
    let file = programs.join(LICENCES);
    fs::create_dir_all(programs).with_context(|| format!("can't create {}", programs.display()))?;
    fs::write(&file, materials::licences(cpus)?)
        .with_context(|| format!("can't write {}", file.display()))
}

/// Builds the packaged programs with a profile of Cargo. Returns their folder.
pub(crate) fn build(profile: &str) -> Result<PathBuf> {
    ensure!(
        machine::can_link_pam()?,
        "libpam is missing; install it first (Debian: libpam0g-dev, Enterprise Linux: pam-devel)"
    );
    let mut build = cargo::cargo(&["build", "--workspace", "--profile", profile]);
    build.args(program_names().into_iter().flat_map(|name| ["--bin", name]));
    // A source archive has no commit, but its builder can set the variable.
    if let Some(commit) = git::commit_of_programs(&steps::root()) {
        build.env("X2GOBROKER_COMMIT", commit);
    }
    run("build", &build)?;
    output_folder(profile)
}

/// Returns the names of the programs in the packages.
pub(crate) fn program_names() -> BTreeSet<&'static str> {
    let sources = include_str!("../files.txt").split(' ');
    sources
        .filter_map(|source| source.strip_prefix("programs/"))
        .collect()
}

fn output_folder(profile: &str) -> Result<PathBuf> {
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(programs()?.with_file_name(folder))
}

/// Installs the programs in a folder and all other files below `root`, for packages of other distributions.
pub(crate) fn install(programs: &Path, root: &Path) -> Result<()> {
    let programs = fs::canonicalize(programs)
        .with_context(|| format!("there is no directory {}", programs.display()))?;
    let root = std::path::absolute(root).context("the current directory does not exist")?;
    write_licences(&programs, &[std::env::consts::ARCH])?;
    let mut install = Command::new("sh");
    install.args(["-e", "deploy/install.sh"]);
    run("installation", install.arg(&root).arg(programs))?;
    say(&format!("The files are in {}", root.display()));
    Ok(())
}

const NOVNC: &str = "novnc";
const LICENCES: &str = "third-party-licences.txt";

#[cfg(test)]
mod tests;
