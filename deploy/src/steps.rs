//! The steps of each command. A command stops at the first failed step.

use std::ffi::OsString;
use std::io::Write as _;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail};

use crate::packages;

/// Prints a status line to standard error.
pub(crate) fn say(line: &str) {
    let mut out = std::io::stderr().lock();
    // Without standard error there is nowhere to report the error.
    let _ = writeln!(out, "{line}");
}

pub(crate) fn demo(once: bool) -> Result<()> {
    build(&["--bins", "--exclude", "authservice"])?;
    run_demo(once)
}

fn run_demo(once: bool) -> Result<()> {
    let mut command = Command::new(programs()?.join("demo"));
    command.env("X2GOBROKER_BIN_DIR", programs()?);
    if once {
        command.arg("--once");
    }
    run("demo", &command)
}

pub(crate) fn test(install: bool) -> Result<()> {
    // The authservice links libpam. All other packages are installed during the build.
    packages::provide(&["libpam0g-dev"], install)?;
    let exclude = without_pam()?;
    let farm = std::thread::scope(|scope| {
        let farm = scope.spawn(|| provide_farm(install));
        build(&[&["--bins", "--tests"], &exclude[..]].concat())?;
        farm.join().unwrap_or_else(|panic| resume_unwind(panic))
    })?;
    let mut tests = test_command(&exclude)?;
    if farm {
        tests.args(["--include-ignored", "--skip", ON_REQUEST]);
        if !programs()?.join(XPRA_6).exists() {
            tests.args(["--skip", "xpra_6::"]);
        }
    }
    tests.env("X2GOBROKER_BIN_DIR", programs()?);
    // Most tests wait most of the time, so the source code is checked meanwhile.
    std::thread::scope(|scope| {
        let source = scope.spawn(|| check_source(&exclude));
        let tests = run("tests", &tests);
        let source = source.join().unwrap_or_else(|panic| resume_unwind(panic));
        // The caller prints only the first error.
        if let (Err(_), Err(error)) = (&tests, &source) {
            say(&format!("FAILED: {error:#}"));
        }
        tests.and(source)
    })?;
    if farm {
        let mut on_debian_13 = test_command(&exclude)?;
        on_debian_13.arg("--include-ignored").args(ON_DEBIAN_13);
        on_debian_13.env("X2GOBROKER_BIN_DIR", programs()?);
        on_debian_13.env("X2GOBROKER_FARM_SYSTEM", DEBIAN_13);
        run("tests on Debian 13", &on_debian_13)?;
    }
    run_demo(true)?;
    say(match farm {
        true => "PASSED. CONTRIBUTING.md names the few tests that run only before a release",
        false => "PASSED without the ignored tests; a line above with SKIPPED says why",
    });
    Ok(())
}

/// Installs the packages that ignored tests need, most of them for farm tests, and creates the Debian 13
/// system and xpra 6, which some of them use. Returns whether these tests can run.
fn provide_farm(install: bool) -> Result<bool> {
    let list = root().join("tests/farm/packages.txt");
    let list = std::fs::read_to_string(&list)
        .with_context(|| format!("can't read the package list {}", list.display()))?;
    let wanted: Vec<&str> = list.lines().collect();
    let missing = match packages::provide(&wanted, install)? {
        None if packages::is_root()? => {
            for (name, script, folder) in [
                ("Debian 13 for the farm tests", "debian-13.sh", DEBIAN_13),
                ("xpra 6 for the farm tests", "xpra-6.sh", XPRA_6),
            ] {
                let mut create = Command::new("sh");
                create.args(["-e", &format!("tests/farm/{script}")]);
                run(name, create.arg(programs()?.join(folder)))?;
            }
            return Ok(true);
        }
        None => "they need root, for example for network namespaces".to_owned(),
        Some(why) => format!("they need real X2Go software: {why}"),
    };
    say(&format!("SKIPPED: the ignored tests, because {missing}"));
    Ok(false)
}

/// Checks formatting, lints and documentation, with low priority.
fn check_source(exclude: &[&str]) -> Result<()> {
    let check = |name: &str, args: &[&str]| {
        let mut command = without_crate_variables(Command::new("nice"));
        command.arg("-n19").arg(cargo_path()).args(args);
        command.env("RUSTDOCFLAGS", "--deny warnings");
        run(name, &command)
    };
    // First, since it needs no lock: cargo holds one until the tests start.
    check("format", &["fmt", "--all", "--check"])?;
    let lints = ["clippy", "--workspace", "--all-targets", "--quiet"];
    check(
        "lints",
        &[&lints[..], exclude, &["--", "--deny", "warnings"]].concat(),
    )?;
    let docs = ["doc", "--workspace", "--no-deps", "--quiet"];
    check(
        "documentation",
        &[&docs[..], &["--document-private-items"]].concat(),
    )?;
    let examples = ["test", "--workspace", "--doc", "--quiet"];
    check(
        "examples in the documentation",
        &[&examples[..], exclude].concat(),
    )
}

pub(crate) fn bench() -> Result<()> {
    let exclude = without_pam()?;
    build(&[&["--release", "--bins", "--bench", "*"], &exclude[..]].concat())?;
    let benches = ["bench", "--workspace", "--bench", "*"];
    step("benches", &[&benches, &exclude[..]].concat())
}

/// Returns cargo options that exclude the authservice if libpam is missing.
fn without_pam() -> Result<Vec<&'static str>> {
    if packages::can_link_pam()? {
        return Ok(Vec::new());
    }
    say("SKIPPED: the authservice, because libpam is missing (Debian: libpam0g-dev)");
    Ok(vec!["--exclude", "authservice"])
}

/// Returns the command that runs the tests: `cargo nextest` if installed, because it runs each test
/// in its own process and stops tests that hang; otherwise `cargo test`. More options of tests can follow.
fn test_command(exclude: &[&str]) -> Result<Command> {
    let mut command = cargo();
    let nextest = cargo()
        .args(["nextest", "--version"])
        .output()
        .context("can't start cargo")?;
    if nextest.status.success() {
        command.args(["nextest", "run", "--workspace", "--no-fail-fast"]);
        command.args(exclude).arg("--");
    } else {
        say("cargo-nextest is not installed; using cargo test, one test at a time");
        command.args([
            "test",
            "--workspace",
            "--lib",
            "--bins",
            "--tests",
            "--no-fail-fast",
        ]);
        command.args(exclude);
        command.args(["--", "--test-threads=1"]);
    }
    Ok(command)
}

/// Builds targets of the whole workspace. Each cargo command selects all packages, because another
/// selection has other features and would compile most dependencies again.
pub(crate) fn build(targets: &[&str]) -> Result<()> {
    step("build", &[&["build", "--workspace"], targets].concat())
}

/// Returns the folder of the programs that were built with the profile of this program.
pub(crate) fn programs() -> Result<PathBuf> {
    let own = std::env::current_exe().context("can't find the directory of the programs")?;
    Ok(own.parent().unwrap_or(&own).to_path_buf())
}

fn step(name: &str, args: &[&str]) -> Result<()> {
    let mut command = cargo();
    command.args(args);
    run(name, &command)
}

/// Runs a command in the workspace, or in the folder that it names, and prints how long it took.
pub(crate) fn run(name: &str, command: &Command) -> Result<()> {
    say(&format!("==> {name}"));
    let started = Instant::now();
    let status = tied(command)
        .status()
        .with_context(|| format!("can't start {}", command.get_program().display()))?;
    if !status.success() {
        let args: Vec<_> = command
            .get_args()
            .map(|arg| arg.to_string_lossy())
            .collect();
        let program = command.get_program().display();
        bail!("{name}: {program} {} failed ({status})", args.join(" "));
    }
    say(&format!("    {name}: {} s", started.elapsed().as_secs()));
    Ok(())
}

/// Returns the same command, which the kernel terminates when this program ends, even by a signal.
fn tied(command: &Command) -> Command {
    let mut tied = Command::new("setpriv");
    tied.args(["--pdeathsig", "TERM", "--"]);
    tied.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => tied.env(name, value),
            None => tied.env_remove(name),
        };
    }
    let folder = command.get_current_dir().map(Path::to_path_buf);
    tied.current_dir(folder.unwrap_or_else(root));
    tied
}

fn cargo() -> Command {
    without_crate_variables(Command::new(cargo_path()))
}

fn cargo_path() -> OsString {
    std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"))
}

/// Removes the variables that cargo sets about the xtask crate. Build scripts that read them (such as
/// ring's) would run again and cause a rebuild of all dependent crates.
fn without_crate_variables(mut command: Command) -> Command {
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

pub(crate) fn root() -> PathBuf {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR"));
    deploy.parent().unwrap_or(deploy).to_path_buf()
}

/// Part of the names of ignored tests that run only on request, see `tests/farm/before_release.rs`.
const ON_REQUEST: &str = "before_release::";
/// The name of the system, see `tests/src/lab/system.rs`.
const DEBIAN_13: &str = "debian-13";
/// The name of the folder with xpra 6, see `tests/farm/xpra_6.rs`.
const XPRA_6: &str = "xpra-6";
/// Farm tests that run a second time, on hosts with Debian 13: sessions, temporary keys and systemd units.
const ON_DEBIAN_13: [&str; 5] = [
    "autologin::clients_start_and_take_over_sessions_without_a_password",
    "sshd_settings::sshd_finds_temporary_keys_after_the_set_up_and_keeps_those_of_a_directory",
    "units::systemd_analyze_accepts_the_units_and_the_drop_in",
    "units::daemon_can_run_the_setuid_agent_only_with_the_drop_in",
    "xpra_logins::logins_follow_pam_and_report_why_they_fail",
];
