//! `cargo xtask test`: the daily checks, and with `--farm` the tests with real software.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::Result;

use crate::cargo::{build, cargo, has_nextest, in_background, programs, runner};
use crate::release::passed::Passed;
use crate::steps::{run, say, together};
use crate::{demo, farm, lint, machine};

/// The options of the command.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Also run the tests that need root and real software, such as X2Go, sshd and PostgreSQL, and the
    /// linters for JavaScript, Python and shell. That software is installed below `target`. This machine only gets
    /// the packages libpam0g-dev, mmdebstrap, npm and python3-venv.
    #[arg(long)]
    farm: bool,
    /// With --farm, add the tests in tests/farm/slow.txt, more seeds of the simulation, and more tests on Debian 13.
    #[arg(long, requires = "farm", conflicts_with_all = ["names", "scripts"])]
    all: bool,
    /// With --farm, fail if this machine lacks a package, instead of installing it.
    #[arg(long)]
    no_install: bool,
    /// With --farm, run only the linters for JavaScript, Python and shell.
    #[arg(long, requires = "farm", conflicts_with = "names")]
    scripts: bool,
    /// Run only the tests whose names contain one of these texts, and no other checks.
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[arg(skip)]
    passed: Option<Passed>,
}

/// Tests are marked as ignored if they need root or real software.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kinds {
    Ordinary,
    Ignored,
    Both,
}

pub(crate) fn test(options: &Options) -> Result<()> {
    let started = Instant::now();
    if options.farm {
        farm::prepare_machine(!options.no_install)?;
    }
    if options.scripts {
        return lint::check_scripts();
    }
    build_all(options)?;
    if !options.names.is_empty() {
        let kinds = if options.farm {
            Kinds::Both
        } else {
            Kinds::Ordinary
        };
        return run_tests("tests", options, kinds, |tests| tests.args(&options.names));
    }

    // Most tests wait most of the time, so the source code is checked meanwhile.
    let test_and_check_scripts = || {
        run_tests("tests", options, Kinds::Ordinary, |tests| {
            tests.envs(options.all.then_some(("X2GOBROKER_SEEDS", ALL_SEEDS)))
        })?;
        page_tests(options)?;
        if options.farm {
            lint::check_scripts()?;
        }
        Ok(())
    };
    together(test_and_check_scripts, || {
        check_source(machine::unbuildable()?)
    })?;
    // Alone, because X2Go has time limits that a desktop misses beside compilers and simulations.
    if options.farm {
        farm_tests(options)?;
    }
    demo::check()?;
    let seconds = started.elapsed().as_secs();
    say(&format!("PASSED in {seconds} s. Left out:"));
    for line in left_out(options)? {
        say(&format!("  - {line}"));
    }
    Ok(())
}

/// Runs all tests that have not passed yet, also the long ones. Some of them install from this repository, whose
/// programs are in the folder `shipped`.
pub(crate) fn before_release(repository: &Path, shipped: &Path, passed: Passed) -> Result<()> {
    let mut simulation = cargo(&["test", "--release", "-p", "tests", "--test", "sim"]);
    simulation.args(runner(passed.runner()));
    simulation.args(["--", "--ignored", LARGE_SIMULATION]);
    let mut memory = cargo(&["test", "--release", "-p", "tests", "--test", "robust"]);
    memory
        .env("X2GOBROKER_BIN_DIR", shipped)
        .args(runner(passed.runner()))
        .arg("compromised_server::");
    let options = Options {
        farm: true,
        all: true,
        passed: Some(passed),
        ..Options::default()
    };
    say("Tests that have passed in an earlier run pass at once.");
    farm::prepare_machine(true)?;
    build_all(&options)?;
    // These come first, because CI has not run them.
    run_tests("tests before a release", &options, Kinds::Both, |tests| {
        tests.env("X2GOBROKER_RELEASE", repository);
        tests.args(["--skip", LARGE_SIMULATION, ON_REQUEST])
    })?;
    run("simulation of 5,000 servers", &simulation)?;
    run("memory of the shipped agent", &memory)?;
    test(&options)
}

/// Runs the measurements that need the systems of the farm tests.
pub(crate) fn farm_benches(name: &str) -> Result<()> {
    let options = Options {
        farm: true,
        ..Options::default()
    };
    farm::prepare_machine(true)?;
    build_all(&options)?;
    run_tests("benches", &options, Kinds::Ignored, |benches| {
        benches.args(["--nocapture", &format!("{FARM_BENCHES}{name}")])
    })
}

fn build_all(options: &Options) -> Result<()> {
    let targets = [&["--bins", "--tests"], machine::unbuildable()?].concat();
    if !options.farm {
        return build(&targets);
    }
    together(|| build(&targets), farm::create_systems)?;
    farm::check_c_library()
}

fn farm_tests(options: &Options) -> Result<()> {
    let mut skipped = vec![ON_REQUEST, FARM_BENCHES];
    if !farm::has_xpra_6()? {
        skipped.push("xpra_6::");
    }
    if !options.all {
        skipped.extend(SLOW.lines().filter(|line| line.contains("::")));
        skipped.extend(MOVED_TO_DEBIAN_13);
    }
    let skipped = Vec::from_iter(skipped.into_iter().flat_map(|name| ["--skip", name]));
    run_tests(
        "tests with real software",
        options,
        Kinds::Ignored,
        |tests| tests.args(&skipped),
    )?;
    run_tests("tests on Debian 13", options, Kinds::Ignored, |tests| {
        tests.env("X2GOBROKER_FARM_SYSTEM", farm::DEBIAN_13);
        tests.args(ON_DEBIAN_13).args(MOVED_TO_DEBIAN_13).args(
            options
                .all
                .then_some(SLOW_ON_DEBIAN_13)
                .into_iter()
                .flatten(),
        )
    })
}

/// Runs the tests that `select` names. It prefers `cargo nextest`, which runs each test in its own process and
/// stops tests that hang.
fn run_tests(
    name: &str,
    options: &Options,
    kinds: Kinds,
    select: impl Fn(&mut Command) -> &mut Command,
) -> Result<()> {
    let run_with = |cargo_args: &[&str], test_args: &[&str]| {
        let mut tests = cargo(cargo_args);
        tests.args(["--workspace", "--no-fail-fast"]);
        tests.args(machine::unbuildable()?);
        if options.farm {
            let once = options.passed.iter().flat_map(Passed::runner);
            tests.args(runner(farm::runner()?.into_iter().chain(once)));
        }
        tests.env("X2GOBROKER_BIN_DIR", programs()?);
        run(name, select(tests.arg("--").args(test_args)))
    };
    if has_nextest()? {
        let ignored = match kinds {
            Kinds::Ordinary => None,
            Kinds::Ignored => Some("--ignored"),
            Kinds::Both => Some("--include-ignored"),
        };
        return run_with(&["nextest", "run"], ignored.as_slice());
    }
    say("cargo-nextest is not installed; using cargo test, one test at a time");
    let test = ["test", "--lib", "--bins", "--tests"];
    if kinds != Kinds::Ignored {
        run_with(&test, &["--test-threads=1"])?;
    }
    if kinds != Kinds::Ordinary {
        run_with(&test, &["--test-threads=1", "--ignored"])?;
    }
    Ok(())
}

/// Checks formatting, lints and documentation. The lints also show that benches and fuzz targets compile.
fn check_source(exclude: &[&str]) -> Result<()> {
    // First, since it needs no lock: cargo holds one until the tests start.
    run("format", &in_background(&["fmt", "--all", "--check"]))?;

    let mut lints = in_background(&["clippy", "--workspace", "--all-targets", "--quiet"]);
    lints.args(["--features", "fuzz/targets"]).args(exclude);
    run("lints", lints.args(["--", "--deny", "warnings"]))?;

    let mut docs = in_background(&["doc", "--workspace", "--no-deps", "--quiet"]);
    docs.arg("--document-private-items").args(exclude);
    run("documentation", docs.env("RUSTDOCFLAGS", "--deny warnings"))?;

    let mut examples = in_background(&["test", "--workspace", "--doc", "--quiet"]);
    run("examples in the documentation", examples.args(exclude))
}

/// Runs the unit tests of the pages' modules. With `--farm`, Node.js has come with npm.
fn page_tests(options: &Options) -> Result<()> {
    if !options.farm && !has_node() {
        return Ok(());
    }
    let mut tests = Command::new("sh");
    run(
        "tests of the pages",
        tests.args(["-c", "node --test tests/page/*.mjs"]),
    )
}

fn has_node() -> bool {
    let is_recent = "process.exit(parseInt(process.versions.node) >= 18 ? 0 : 1)";
    let checked = Command::new("node").args(["--eval", is_recent]).output();
    checked.is_ok_and(|checked| checked.status.success())
}

/// Returns what did not run, each with the way to run it.
fn left_out(options: &Options) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    if !machine::can_link_pam()? {
        lines.push("the authservice: install libpam (Debian: libpam0g-dev)".to_owned());
    }
    if !has_node() {
        lines.push("tests of the pages: install Node.js 18 or later".to_owned());
    }
    if !options.farm {
        let line = "tests that need root or real X2Go software: as root, cargo xtask test --farm";
        lines.push(line.to_owned());
        let line =
            "linters for JavaScript, Python and shell: as root, cargo xtask test --farm --scripts";
        lines.push(line.to_owned());
    } else if !farm::has_xpra_6()? {
        lines.push("tests with xpra 6: install micromamba".to_owned());
    }
    if !options.all {
        lines.push("slow tests: as root, cargo xtask test --farm --all".to_owned());
    }
    lines.push("long tests for a release: as root, cargo xtask release".to_owned());
    lines.push("benches, which were only compiled: cargo xtask bench".to_owned());
    lines.push("fuzz targets, which were only compiled: see CONTRIBUTING.md".to_owned());
    Ok(lines)
}

/// Part of the names of ignored tests that run only on request, see `tests/farm/before_release.rs`.
const ON_REQUEST: &str = "before_release::";
/// One of these, which takes minutes even in a release build.
const LARGE_SIMULATION: &str = "lecture_on_5000_servers";
/// See `tests/farm/benches.rs`.
const FARM_BENCHES: &str = "benches::";
const SLOW: &str = include_str!("../../tests/farm/slow.txt");
/// Enough to check the rate of successful logins.
const ALL_SEEDS: &str = "100";
/// Farm tests that run a second time, on hosts with Debian 13: sessions, browsers, temporary keys and systemd units.
const ON_DEBIAN_13: [&str; 4] = [
    "browser_desktop::keys::arrows_arrive_after_a_resume",
    "sshd_settings::sshd_finds_temporary_keys_after_the_set_up_and_keeps_those_of_a_directory",
    "units::systemd_analyze_accepts_the_units_and_the_drop_in",
    "xpra_logins::logins_follow_pam_and_report_why_they_fail",
];
/// Browser tests that run on Debian 13 with PipeWire, and only with `--all` on Debian 12 with PulseAudio, too.
const MOVED_TO_DEBIAN_13: [&str; 4] = [
    "browser_desktop::desktop_moves_between_a_browser_and_x2go_client",
    "browser_desktop::reloads::reloads_and_further_tabs_lead_to_the_same_desktop",
    "browser_desktop::sound::all_programs_are_heard_and_outlast_a_suspension",
    "same_desktop::login_node_of_a_cluster",
];
/// Those that `--all` adds.
const SLOW_ON_DEBIAN_13: [&str; 5] = [
    "browser_desktop::sound::",
    "same_desktop::",
    "x2goserver_starts::",
    "autologin::clients_start_and_take_over_sessions_without_a_password",
    "units::daemon_can_run_the_setuid_agent_only_with_the_drop_in",
];
