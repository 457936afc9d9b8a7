//! `cargo xtask bench`.

use anyhow::Result;

use crate::cargo::{build, cargo, programs};
use crate::machine;
use crate::steps::{run, say};

/// Runs all benches, also after one has missed a limit.
pub(crate) fn bench() -> Result<()> {
    let exclude = machine::unbuildable()?;
    if !exclude.is_empty() {
        say("SKIPPED: the authservice, because libpam is missing (Debian: libpam0g-dev)");
    }
    build(&[&["--release", "--bins", "--bench", "*"], exclude].concat())?;
    let mut benches = cargo(&["bench", "--workspace", "--bench", "*", "--no-fail-fast"]);
    benches.env("X2GOBROKER_BIN_DIR", programs()?.with_file_name("release"));
    let measured = run("benches", benches.args(exclude));
    let mut simulation = cargo(&["test", "--workspace", "--release", "--test", "sim"]);
    simulation
        .args(exclude)
        .args(["--", "--ignored", "--nocapture", "--test-threads=1"]);
    measured.and(run("simulations of placement", &simulation))
}
