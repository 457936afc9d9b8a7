//! `cargo xtask demo`.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{build, programs};
use crate::package::fetch_novnc;
use crate::steps::{root, run, say, together};
use crate::{farm, machine};

/// Builds the programs and runs the demo. With `once`, it exits after its last step.
pub(crate) fn demo(once: bool) -> Result<()> {
    build(&["--bins", "--exclude", "authservice"])?;
    become_demo(command()?.args(once.then_some("--once")))
}

/// Builds the programs and a Debian system, and runs the demo with desktops in that system.
pub(crate) fn with_desktops(once: bool) -> Result<()> {
    ensure!(
        machine::is_root()?,
        "--desktop needs root, for namespaces and mounts; {WITHOUT_DESKTOP}"
    );
    let mut namespaces = Command::new("unshare");
    namespaces.args([
        "--mount",
        "--net",
        "--uts",
        "--ipc",
        "--pid",
        "--fork",
        "--mount-proc",
        "true",
    ]);
    ensure!(
        namespaces
            .output()
            .is_ok_and(|output| output.status.success()),
        "--desktop needs namespaces, which this machine or container does not allow; {WITHOUT_DESKTOP}"
    );
    let needed = [
        ("libpam0g-dev", machine::can_link_pam()?),
        ("mmdebstrap", machine::has_program("mmdebstrap")),
    ];
    farm::provide(&needed, true)?;
    let system = programs()?.join("demo-system");
    let create = || {
        let mut create = Command::new("sh");
        create
            .args(["-e", "tests/farm/create-system.sh"])
            .arg(&system);
        run(
            "Debian with X2Go and MATE, which takes a few minutes the first time",
            &create,
        )
    };
    std::fs::create_dir_all(programs()?).context("can't create the folder for the build")?;
    together(|| build(&["--bins"]), create)?;
    fetch_novnc(&programs()?)?;
    let mut demo = Command::new("sh");
    demo.args(["-e", "tests/farm/enter-system.sh"]).arg(&system);
    demo.arg(programs()?.join("demo"))
        .arg("--desktop")
        .args(once.then_some("--once"));
    become_demo(demo.env("X2GOBROKER_BIN_DIR", programs()?))
}

/// Replaces this process. The demo runs until a signal ends it, which is no failure of a step.
fn become_demo(demo: &mut Command) -> Result<()> {
    say("==> demo");
    Err(demo.current_dir(root()).exec()).context("can't start the demo")
}

/// Runs the demo, which must be built, and compares its output with the excerpt in the README.
pub(crate) fn check() -> Result<()> {
    say("==> demo");
    let output = command()?.arg("--once").output();
    let output = output.context("can't start the demo")?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    ensure!(output.status.success(), "the demo failed:\n{printed}");
    let readme = include_str!("../../README.md");
    let excerpt = readme.split("```text\n").nth(1);
    let excerpt = excerpt.and_then(|rest| rest.split("```").next());
    for line in excerpt.context("README.md has no excerpt")?.lines() {
        ensure!(
            printed.lines().any(|other| words(other).eq(words(line))),
            "README.md shows {line:?}, but the demo printed:\n{printed}"
        );
    }
    Ok(())
}

/// Leaves out the words with figures, which differ between runs.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split_whitespace();
    words.filter(|word| !word.contains(char::is_numeric))
}

fn command() -> Result<Command> {
    let mut command = Command::new(programs()?.join("demo"));
    command.env("X2GOBROKER_BIN_DIR", programs()?);
    Ok(command)
}

const WITHOUT_DESKTOP: &str = "this works without: cargo xtask demo";
