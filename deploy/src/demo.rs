//! `cargo xtask demo`.

use std::process::Command;

use anyhow::Result;

use crate::cargo::{build, programs};
use crate::steps::run;

/// Builds the programs and runs the demo. With `once`, it exits after its last step.
pub(crate) fn demo(once: bool) -> Result<()> {
    build(&["--bins", "--exclude", "authservice"])?;
    let mut demo = command()?;
    run("demo", demo.args(once.then_some("--once")))
}

/// Returns the command for the demo, which must be built.
pub(crate) fn command() -> Result<Command> {
    let mut command = Command::new(programs()?.join("demo"));
    command.env("X2GOBROKER_BIN_DIR", programs()?);
    Ok(command)
}
