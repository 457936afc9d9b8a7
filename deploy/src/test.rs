//! `cargo xtask test`: the daily checks, and with `--farm` the tests with real software.

mod inputs;
mod part;
mod passed;
mod tiers;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::cache::{Cache, dependencies};
use crate::cargo::{build, cargo, has_nextest, in_background, programs, runner};
use crate::farm::Tier;
use crate::steps::{root, run, say, together};
use crate::{costs, demo, farm, lint, machine};
use part::Part;
use passed::Passed;
use tiers::Systems;

/// The options of the command.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Also run the tests that need root and real software, such as X2Go, sshd and PostgreSQL, and the
    /// linters for JavaScript, Python and shell. That software is installed below `target`. This machine only gets
    /// the packages libpam0g-dev, mmdebstrap, npm and python3-venv.
    #[arg(long)]
    farm: bool,
    /// With --farm, run all tests, which takes hours. A long test that has passed within a week runs again only if something
    /// that it depends on has changed. To repeat all of them, delete `target/passed`.
    #[arg(long, requires = "farm", conflicts_with_all = ["names", "scripts"])]
    all: bool,
    /// With --farm, fail if this machine lacks a package, instead of installing it.
    #[arg(long)]
    no_install: bool,
    /// With --farm, run only the linters for JavaScript, Python and shell.
    #[arg(long, requires = "farm", conflicts_with = "names")]
    scripts: bool,
    /// With --farm, run only one part, and build only what it needs. All parts together are a run without this option.
    #[arg(long, requires = "farm", conflicts_with_all = ["all", "names", "scripts"])]
    part: Option<Part>,
    /// Run the named tests with a release build of the programs, for example to read the figures that they print.
    #[arg(long, requires = "names")]
    optimised: bool,
    /// Run only the tests whose names contain one of these texts, and no other checks.
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    #[arg(skip)]
    passed: Option<Passed>,
    /// The repository of a release, from which tests install.
    #[arg(skip)]
    release: Option<PathBuf>,
}

impl Options {
    fn tier(&self) -> Tier {
        match (&self.release, self.all) {
            (Some(_), _) => Tier::Release,
            (None, true) => Tier::All,
            (None, false) => Tier::Ci,
        }
    }

    fn includes(&self, part: Part) -> bool {
        self.part.is_none_or(|selected| selected == part)
    }

    fn includes_farm_tests(&self) -> bool {
        self.farm && self.part.is_none_or(|part| part.partition().is_some())
    }

    /// Returns the name of the compiled dependencies in the cache.
    fn dependencies(&self) -> &'static str {
        self.part.map_or("dependencies", Part::dependencies)
    }

    fn programs_under_test(&self) -> Result<PathBuf> {
        let mut folder = programs()?;
        if self.optimised {
            folder.set_file_name("release");
        }
        Ok(folder)
    }

    /// Only long tests and benches need more than CI does.
    fn tiers_to_prepare(&self) -> Result<BTreeSet<Tier>> {
        let tests = tiers::find_tests()?;
        let named = tests.iter().filter(|test| {
            [LONG_TESTS, FARM_BENCHES]
                .iter()
                .any(|module| test.name.starts_with(module))
                && self.names.iter().any(|name| test.name.contains(name))
        });
        Ok(named
            .map(tiers::TestFunction::lowest_tier)
            .chain([self.tier()])
            .collect())
    }
}

/// Tests are marked as ignored if they need root or real software.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kinds {
    Ordinary,
    Ignored,
    Both,
}

pub(crate) fn test(mut options: Options) -> Result<()> {
    if options.all {
        options.passed = Some(open_record(&[])?);
    }
    run_and_report(&options)
}

/// `release` is empty for the debug build.
fn open_record(release: &[String]) -> Result<Passed> {
    let record = programs()?.with_file_name("passed");
    Passed::open(&record, &root(), &(machine::toolchain()?, release))
}

fn run_and_report(options: &Options) -> Result<()> {
    let started = Instant::now();
    if options.farm {
        farm::prepare_machine(!options.no_install)?;
    }
    if options.scripts {
        return lint::check_scripts();
    }
    if options.passed.is_some() {
        say("Long tests that have passed with the same inputs pass at once.");
    }
    let list = left_out_list()?;
    fs::write(&list, "").with_context(|| format!("can't write {}", list.display()))?;
    costs::measure(|| run_steps(options))?;
    let unable = fs::read_to_string(&list)?;
    if options.names.is_empty() {
        let seconds = started.elapsed().as_secs();
        say(&format!("PASSED in {seconds} s. Left out:"));
        for line in left_out(options)? {
            say(&format!("  - {line}"));
        }
    } else if !unable.is_empty() {
        say("Left out:");
    }
    for line in unable.lines() {
        say(&format!("  - {line}"));
    }
    Ok(())
}

/// Returns the file in which tests say why they can't run on this machine.
fn left_out_list() -> Result<PathBuf> {
    Ok(programs()?.join("left-out.txt"))
}

fn run_steps(options: &Options) -> Result<()> {
    let cache = Cache::from_environment();
    build_all(options, cache.as_ref())?;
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
        if options.includes(Part::Ordinary) {
            ordinary_tests(options)?;
        }
        if options.farm && options.includes(Part::Lints) {
            lint::check_scripts()?;
        }
        Ok(())
    };
    together(test_and_check_scripts, || {
        if options.includes(Part::Lints) {
            check_source(machine::unbuildable()?)?;
        }
        if options.includes(Part::Ordinary) {
            doc_tests(machine::unbuildable()?)?;
        }
        Ok(())
    })?;
    // Only now does `target` have all that the lints and the documentation need, too.
    if let Some(cache) = &cache {
        dependencies::save(cache, options.dependencies());
    }
    // Alone, because X2Go has time limits that a desktop misses beside compilers and simulations.
    if options.includes_farm_tests() {
        farm_tests(options)?;
    }
    Ok(())
}

/// Runs all tests that have not passed yet, also the long ones. Some of them install from this repository, whose
/// programs are in the folder `shipped`. Only passes with a release of the same `identity` count.
pub(crate) fn before_release(repository: &Path, shipped: &Path, identity: &[String]) -> Result<()> {
    let options = Options {
        farm: true,
        all: true,
        passed: Some(open_record(identity)?),
        release: Some(repository.to_owned()),
        ..Options::default()
    };
    run_and_report(&options)?;
    run_tests(
        "memory of the shipped agent",
        &options,
        Kinds::Ordinary,
        |tests| {
            tests
                .env("X2GOBROKER_BIN_DIR", shipped)
                .arg("compromised_server::")
        },
    )
}

/// Runs the measurements that need the systems of the farm tests.
pub(crate) fn farm_benches(name: &str) -> Result<()> {
    let options = Options {
        farm: true,
        names: vec![format!("{FARM_BENCHES}{name}")],
        ..Options::default()
    };
    farm::prepare_machine(true)?;
    build_all(&options, Cache::from_environment().as_ref())?;
    run_tests("benches", &options, Kinds::Ignored, |benches| {
        benches.arg("--nocapture").args(&options.names)
    })
}

fn build_all(options: &Options, cache: Option<&Cache>) -> Result<()> {
    let targets = [&["--bins", "--tests"], machine::unbuildable()?].concat();
    if options.optimised {
        build(&[&["--release", "--bins"], machine::unbuildable()?].concat())?;
    }
    let build_tests = || {
        if let Some(cache) = cache {
            dependencies::restore(cache, options.dependencies());
        }
        if options.part == Some(Part::Lints) {
            return Ok(());
        }
        build(&targets)
    };
    if !options.includes_farm_tests() {
        return build_tests();
    }
    let tiers = options.tiers_to_prepare()?;
    together(build_tests, || farm::create_systems(Tier::Ci, cache))?;
    farm::check_c_library()?;
    let higher = || tiers.iter().copied().filter(|tier| *tier != Tier::Ci);
    together(
        || higher().try_for_each(farm::build_other_programs),
        || higher().try_for_each(|tier| farm::create_systems(tier, cache)),
    )
}

fn ordinary_tests(options: &Options) -> Result<()> {
    run_tests("tests", options, Kinds::Ordinary, |tests| {
        tests.envs(options.all.then_some(("X2GOBROKER_SEEDS", ALL_SEEDS)))
    })?;
    // It measures delays, so it runs only beside the checks, which have the lowest priority.
    demo::check()?;
    page_tests()
}

fn farm_tests(options: &Options) -> Result<()> {
    let tests = tiers::find_tests()?;
    let on = |systems| {
        tests
            .iter()
            .partition::<Vec<_>, _>(|test| test.runs_in(options.tier(), systems))
    };
    // By exclusion, so that a test that the search does not recognise still runs.
    let (_, others) = on(Systems::Planned);
    let mut skipped: Vec<_> = others.iter().map(|test| test.name.as_str()).collect();
    if !farm::has_xpra_6()? {
        skipped.push("xpra_6::");
    }
    let first = run_tests(
        "tests with real software",
        options,
        Kinds::Ignored,
        |tests| tests.args(skipped.iter().flat_map(|name| ["--skip", name])),
    );
    let (selected, _) = on(Systems::Swapped);
    if selected.is_empty() {
        return first;
    }
    let second = run_tests(
        "tests with swapped systems",
        options,
        Kinds::Ignored,
        |tests| {
            tests.env("X2GOBROKER_SWAP_SYSTEMS", "1");
            tests.args(selected.iter().map(|test| &test.name))
        },
    );
    first.and(second)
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
        let mut wrappers = costs::runner()?.to_vec();
        if options.farm {
            wrappers.extend(farm::runner()?);
            wrappers.extend(options.passed.iter().flat_map(Passed::runner));
        }
        tests.args(runner(wrappers));
        if let Some(repository) = &options.release {
            tests.env("X2GOBROKER_RELEASE", repository);
        }
        tests.env("X2GOBROKER_BIN_DIR", options.programs_under_test()?);
        tests.env("X2GOBROKER_LEFT_OUT", left_out_list()?);
        run(name, select(tests.arg("--").args(test_args)))
    };
    let partition = options.part.and_then(Part::partition);
    if has_nextest()? {
        let mut nextest = vec!["nextest", "run"];
        if let Some(partition) = partition {
            // The few tests with swapped systems can all be in the other part.
            nextest.extend([partition, "--no-tests=warn"]);
        }
        let ignored = match kinds {
            Kinds::Ordinary => None,
            Kinds::Ignored => Some("--ignored"),
            Kinds::Both => Some("--include-ignored"),
        };
        return run_with(&nextest, ignored.as_slice());
    }
    ensure!(partition.is_none(), "this part needs cargo-nextest");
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
    run("documentation", docs.env("RUSTDOCFLAGS", "--deny warnings"))
}

fn doc_tests(exclude: &[&str]) -> Result<()> {
    let mut examples = in_background(&["test", "--workspace", "--doc", "--quiet"]);
    run("examples in the documentation", examples.args(exclude))
}

/// Runs the unit tests of the pages' modules.
fn page_tests() -> Result<()> {
    if !machine::has_node() {
        return Ok(());
    }
    let mut tests = Command::new("sh");
    run(
        "tests of the pages",
        tests.args(["-c", "node --test tests/page/*.mjs"]),
    )
}

/// Returns what did not run, each with the way to run it.
fn left_out(options: &Options) -> Result<Vec<String>> {
    let mut lines = Vec::from_iter(options.passed.as_ref().and_then(Passed::left_out));
    if options.part.is_some() {
        lines.push("the other parts: as root, cargo xtask test --farm".to_owned());
    }
    if !machine::can_link_pam()? {
        lines.push("the authservice: install libpam (Debian: libpam0g-dev)".to_owned());
    }
    if !machine::has_program("zstd") {
        lines.push("tests of the cache: install zstd".to_owned());
    }
    if !machine::has_node() {
        lines.push(format!(
            "tests of the pages: install Node.js {} or later",
            machine::NODE
        ));
    }
    if !options.farm {
        let line = "tests that need root or real X2Go software: as root, cargo xtask test --farm";
        lines.push(line.to_owned());
        let line =
            "linters for JavaScript, Python and shell: as root, cargo xtask test --farm --scripts";
        lines.push(line.to_owned());
    } else if options.includes_farm_tests() && !farm::has_xpra_6()? {
        lines.push("tests with xpra 6: install micromamba".to_owned());
    }
    if !options.all {
        lines.push("tests beyond those of CI: as root, cargo xtask test --farm --all".to_owned());
    }
    if options.release.is_none() {
        lines.push("tests of the signed packages: as root, cargo xtask release".to_owned());
    }
    lines.push("Debian testing: as root, cargo xtask test --farm debian_testing".to_owned());
    lines.push("benches, which were only compiled: cargo xtask bench".to_owned());
    lines.push("fuzz targets, which were only compiled: see CONTRIBUTING.md".to_owned());
    Ok(lines)
}

const LONG_TESTS: &str = "before_release::";
/// See `tests/farm/benches.rs`.
const FARM_BENCHES: &str = "benches::";
const ALL_SEEDS: &str = "100";
