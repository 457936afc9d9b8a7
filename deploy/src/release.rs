//! `cargo xtask release`: signed packages and repositories for all supported systems.
//!
//! The steps run in a system with fixed tools and paths, see `deploy/release`, so the same commit and key give the
//! same bytes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{cargo, programs};
use crate::package::{Format, fetch_novnc, materials, program_names, write_licences};
use crate::repository::{Signer, Signing};
use crate::steps::{empty_folder, root, run, say};
use crate::{git, machine, test};

/// The options of the command.
#[derive(Debug, clap::Args)]
#[command(mut_arg("key", |key| key.required_unless_present("tests_only")))]
pub(crate) struct Options {
    #[command(flatten)]
    signing: Option<Signing>,
    /// Leave out checks, for example to compare the bytes of a published release.
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    skip: Vec<Check>,
    /// Build packages only for x86-64.
    #[arg(long)]
    without_arm64: bool,
    /// Go on with the tests, using the packages of the last run. Use it while you correct tests.
    ///
    /// This gives no release. For that, run the command again without this option.
    #[arg(long, conflicts_with = "skip")]
    tests_only: bool,
}

/// A check that can be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Check {
    /// Known vulnerabilities of the dependencies. This downloads the RustSec database from GitHub.
    Advisories,
    /// Accepted, but without effect: the oldest supported Rust builds the release itself.
    #[value(hide = true)]
    OldestRust,
    /// All tests, which take hours.
    Tests,
}

pub(crate) fn release(options: &Options) -> Result<()> {
    check_machine()?;
    let build = Build::of_last_commit()?;
    if options.tests_only {
        build.test()?;
        say("All tests have passed. For the release, run the command without --tests-only.");
        return Ok(());
    }
    let signing = options.signing.as_ref();
    let signer = signing.context("a release needs --key and --url")?.read()?;
    let cpus: &[&str] = if options.without_arm64 {
        &[X86_64]
    } else {
        &[X86_64, ARM64]
    };
    build.create_system()?;
    build.copy_rust(cpus)?;
    build.check_dependencies("licenses")?;
    if !options.skip.contains(&Check::Advisories) {
        build.check_dependencies("advisories")?;
    }
    build.copy_sources()?;
    let repository = build.folder().join(REPOSITORY);
    empty_folder(&repository)?;
    // Before the long steps, an empty repository shows that the key and its passphrase work.
    build.sign(&signer)?;
    empty_folder(&repository)?;

    for cpu in cpus {
        build.compile_and_package(cpu)?;
    }
    build.describe(&repository, cpus)?;
    build.sign(&signer)?;
    let mut lint = build.shell();
    run(
        "checks of the packages",
        lint.args(["-e", "source/deploy/release/check-packages.sh", REPOSITORY]),
    )?;
    if !options.skip.contains(&Check::Tests) {
        build.test().context("to continue, run the command again")?;
    }

    // Only a release that has passed its checks gets this name.
    let release = build.dist.join(build.name());
    empty_folder(&release)?;
    fs::rename(&repository, &release)
        .with_context(|| format!("can't create {}", release.display()))?;
    say(&format!("The release is in {}", release.display()));
    for check in options.skip.iter().filter(|it| **it != Check::OldestRust) {
        say(&format!("NOT CHECKED: {check:?}"));
    }
    if options.without_arm64 {
        say("NOT BUILT: packages for arm64");
    }
    Ok(())
}

fn check_machine() -> Result<()> {
    ensure!(
        machine::is_root()?,
        "this needs root, for namespaces and mounts"
    );
    ensure!(
        std::env::consts::ARCH == "x86_64",
        "the compilers for releases run only on x86-64"
    );
    for program in ["mmdebstrap", "micromamba", "rustup"] {
        ensure!(
            machine::has_program(program),
            "{program} is missing; install it"
        );
    }
    Ok(())
}

/// The build of a commit.
struct Build {
    /// `target/dist`.
    dist: PathBuf,
    commit: String,
    commit_of_programs: String,
    commit_time: String,
    id: String,
}

impl Build {
    fn of_last_commit() -> Result<Self> {
        let no_clone = "a release needs a clone of the repository, and git";
        let commit = git::commit(&root()).context(no_clone)?;
        ensure!(
            !commit.ends_with("-dirty"),
            "commit or undo your changes first; see git status"
        );
        Ok(Self {
            dist: programs()?.with_file_name("dist"),
            commit,
            commit_of_programs: git::commit_of_programs(&root()).context(no_clone)?,
            commit_time: git::commit_time(&root()).context(no_clone)?,
            id: git::build_id(&root()).context(no_clone)?,
        })
    }

    fn version(&self) -> String {
        format!("{}+{}", env!("CARGO_PKG_VERSION"), self.commit)
    }

    fn name(&self) -> String {
        format!("x2gobroker-{}", self.version())
    }

    fn system(&self) -> PathBuf {
        self.dist.join("system")
    }

    /// Returns the folder in which [`Self::shell`] starts.
    fn folder(&self) -> PathBuf {
        self.dist.join("build")
    }

    /// Returns a command for `sh` in the system.
    fn shell(&self) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-e", "deploy/release/enter-system.sh"]);
        shell.args([self.system(), self.folder()]);
        shell.arg(format!("SOURCE_DATE_EPOCH={}", self.commit_time));
        shell.arg(format!("X2GOBROKER_COMMIT={}", self.commit_of_programs));
        shell.arg("sh");
        shell
    }

    fn create_system(&self) -> Result<()> {
        fs::create_dir_all(self.folder())
            .with_context(|| format!("can't create {}", self.folder().display()))?;
        let mut create = Command::new("sh");
        create.args(["-e", "deploy/release/create-system.sh"]);
        run("system for releases", create.arg(self.system()))
    }

    fn copy_rust(&self, cpus: &[&str]) -> Result<()> {
        let mut copy = Command::new("sh");
        copy.args(["-e", "deploy/release/copy-rust.sh"]);
        copy.arg(self.system()).arg(RUST).args(cpus);
        run(&format!("Rust {RUST}"), &copy)
    }

    /// Runs a check of cargo-deny. Not in the system, because it needs the network.
    fn check_dependencies(&self, check: &str) -> Result<()> {
        let mut deny = Command::new(self.system().join("opt/toolchain/bin/cargo-deny"));
        deny.args([
            "--locked",
            "--workspace",
            "check",
            "--config",
            "deploy/release/deny.toml",
        ]);
        run(&format!("{check} of the dependencies"), deny.arg(check))
    }

    /// Copies the files of the commit and all crates that it needs, unless an earlier run has done so.
    fn copy_sources(&self) -> Result<()> {
        let (source, archive) = (
            self.folder().join("source"),
            self.folder().join("source.tar"),
        );
        let done = source.join(format!(".{}", self.commit));
        if done.exists() {
            return Ok(());
        }
        empty_folder(&source)?;
        let prefix = format!("--prefix={}/", self.name());
        let mut git = Command::new("git");
        git.args([
            "-c",
            "tar.umask=022",
            "archive",
            &prefix,
            "HEAD",
            "--output",
        ]);
        run("archive of the sources", git.arg(&archive))?;
        // With the current time, so that cargo never keeps programs of another commit.
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--touch", "--strip-components=1", "--file"]);
        run("sources", tar.arg(archive).current_dir(source))?;
        self.copy_dependencies()?;
        fs::write(&done, "").with_context(|| format!("can't write {}", done.display()))
    }

    /// Keeps the crates of an earlier run with the same `Cargo.lock`. New copies would be compiled again.
    fn copy_dependencies(&self) -> Result<()> {
        let wanted = fs::read(root().join("Cargo.lock")).context("can't read Cargo.lock")?;
        let mut vendor = cargo(&["vendor", "--quiet", "--locked", "--versioned-dirs"]);
        vendor.arg(self.folder().join("vendor"));
        unless_recorded(&self.folder().join("vendor.lock"), &wanted, || {
            run("sources of the dependencies", &vendor)
        })
    }

    fn compile_and_package(&self, cpu: &str) -> Result<()> {
        let step = |name: &str, script: &str, arguments: &[&str]| {
            let mut shell = self.shell();
            shell.args(["-e", &format!("source/{script}"), cpu]);
            run(&format!("{name} for {cpu}"), shell.args(arguments))
        };
        let programs = programs_for(cpu);
        let names = Vec::from_iter(program_names());
        fetch_novnc(&self.folder().join(&programs))?;
        write_licences(&self.folder().join(&programs), &[cpu])?;
        let record = self.folder().join(&programs).join(COMMIT);
        unless_recorded(&record, self.commit_of_programs.as_bytes(), || {
            step("programs", "deploy/release/compile.sh", &names)
        })?;
        step(
            "start with glibc 2.28",
            "deploy/release/check-programs.sh",
            &[&[programs.as_str()], names.as_slice()].concat(),
        )?;
        for format in [Format::Deb, Format::Rpm] {
            step(
                &format!("{format:?} packages"),
                format.script(),
                &[&programs, REPOSITORY, &self.id],
            )?;
        }
        Ok(())
    }

    fn test(&self) -> Result<()> {
        let repository = self.folder().join(REPOSITORY);
        ensure!(
            repository.join("x2gobroker.tar.gz").exists(),
            "no unfinished release has left packages; run the command without --tests-only"
        );
        let shipped = self.folder().join(programs_for(std::env::consts::ARCH));
        test::before_release(&repository, &shipped, &identity(&repository, &shipped)?)
    }

    /// Adds the sources, also as a Debian package, the bill of materials, and the licences of the dependencies.
    fn describe(&self, repository: &Path, cpus: &[&str]) -> Result<()> {
        let crates = materials::shipped_crates(cpus)?;
        let write = |name: &str, text: String| {
            fs::write(repository.join(name), text).with_context(|| format!("can't write {name}"))
        };
        let novnc = format!("{}/novnc/VERSION", programs_for(X86_64));
        let novnc = fs::read_to_string(self.folder().join(novnc)).context("noVNC is missing")?;
        write(
            "x2gobroker.cdx.json",
            materials::bill(&self.version(), &crates, novnc.trim()),
        )?;
        write_licences(repository, cpus)?;
        let compress = format!("gzip -9 --no-name <source.tar >{REPOSITORY}/x2gobroker.tar.gz");
        run(
            "compression of the sources",
            self.shell().args(["-ec", &compress]),
        )?;
        empty_folder(&repository.join("source"))?;
        let mut package = self.shell();
        package.args([
            "-e",
            "source/deploy/debian/source.sh",
            "source.tar",
            "vendor",
        ]);
        package.args([
            &programs_for(X86_64),
            &format!("{REPOSITORY}/source"),
            &self.id,
        ]);
        run("source package", &package)
    }

    fn sign(&self, signer: &Signer) -> Result<()> {
        signer.create_repository(self.shell(), Path::new("source"), Path::new(REPOSITORY))
    }
}

/// Returns what determines a release, apart from its documents and the build ID of its packages: the commit of its
/// programs, its key, its URL, and whether it has packages for arm64. With `--tests-only`, the workspace can be newer.
fn identity(repository: &Path, shipped: &Path) -> Result<Vec<String>> {
    let read = |file: PathBuf| {
        fs::read_to_string(&file).with_context(|| format!("can't read {}", file.display()))
    };
    let packages = read(repository.join("apt/Packages"))?;
    Ok(vec![
        read(shipped.join(COMMIT))?,
        // It has the key and the URL.
        read(repository.join("install.sh"))?,
        packages.contains("Architecture: arm64").to_string(),
    ])
}

/// Runs a step, unless its last run has succeeded with the same input.
fn unless_recorded(record: &Path, input: &[u8], step: impl FnOnce() -> Result<()>) -> Result<()> {
    if fs::read(record).is_ok_and(|recorded| recorded == input) {
        return Ok(());
    }
    let write =
        |text| fs::write(record, text).with_context(|| format!("can't write {}", record.display()));
    write(&[][..])?;
    step()?;
    write(input)
}

/// Returns where the compiled programs are, below [`Build::folder`].
fn programs_for(cpu: &str) -> String {
    format!("target/{cpu}-unknown-linux-gnu/release")
}

/// An exact version, since another compiler produces other bytes.
const RUST: &str = concat!(env!("CARGO_PKG_RUST_VERSION"), ".1");
// As `uname -m` prints them.
const X86_64: &str = "x86_64";
const ARM64: &str = "aarch64";
/// The folder of the release until it has passed its checks.
const REPOSITORY: &str = "repository";
/// The file beside the compiled programs that names their commit.
const COMMIT: &str = "commit";

#[cfg(test)]
mod tests {
    use clap::Parser;
    use clap::error::ErrorKind::{ArgumentConflict, MissingRequiredArgument};

    use super::{RUST, identity, root, unless_recorded};
    use crate::Cli;

    #[test]
    fn manual_names_the_rust_of_releases() {
        let manual = std::fs::read_to_string(root().join("docs/releases.md")).unwrap();
        let command = format!("rustup toolchain install {RUST} ");
        assert!(manual.contains(&command), "the manual lacks: {command}");
    }

    #[test]
    fn step_runs_again_for_another_input_and_after_a_failure() {
        let record = tempfile::NamedTempFile::new().unwrap();
        let is_skipped =
            |input| unless_recorded(record.path(), input, || anyhow::bail!("ran")).is_ok();
        unless_recorded(record.path(), b"a", || Ok(())).unwrap();
        assert_eq!(
            [&b"a"[..], b"b", b"b", b"a"].map(is_skipped),
            [true, false, false, false]
        );
    }

    #[test]
    fn passes_count_for_later_packages_of_the_same_programs() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        std::fs::create_dir(folder.join("apt")).unwrap();
        let changes = [
            ("apt/Packages", "Version: 1+later", true),
            ("apt/Packages", "Architecture: arm64", false),
            ("commit", "other", false),
            ("install.sh", "other", false),
        ];
        for (file, ..) in changes {
            std::fs::write(folder.join(file), "").unwrap();
        }
        for (file, text, is_same) in changes {
            let before = identity(folder, folder).unwrap();
            std::fs::write(folder.join(file), text).unwrap();
            assert_eq!(
                identity(folder, folder).unwrap() == before,
                is_same,
                "{file}"
            );
        }
    }

    #[test]
    fn only_the_tests_run_without_a_key() {
        for (options, error) in [
            ("--tests-only", None),
            ("--tests-only --key k --url https://example.org", None),
            ("--tests-only --skip tests", Some(ArgumentConflict)),
            ("--skip tests", Some(MissingRequiredArgument)),
            ("--key k --url https://example.org --skip oldest-rust", None),
            ("--key k", Some(MissingRequiredArgument)),
        ] {
            let parsed = Cli::try_parse_from(format!("xtask release {options}").split(' '));
            assert_eq!(parsed.err().map(|it| it.kind()), error, "{options}");
        }
    }
}
