//! Linters and type checkers for JavaScript, Python and shell. `deploy/lint` has their versions and settings.

mod checkers;
mod samples;
mod scripts;

use std::process::Command;

use anyhow::{Result, ensure};

use crate::cargo::programs;
use crate::steps::{run, say};
use checkers::Complaint;

/// Installs the checkers below `target`, tests them with samples, and checks all scripts that are not exempt.
pub(crate) fn check_scripts() -> Result<()> {
    let folder = programs()?.join("linters");
    let mut install = Command::new("sh");
    install.arg("deploy/lint/install.sh").arg(&folder);
    run("installation of the linters", &install)?;

    say("==> scripts");
    samples::check(&folder)?;
    scripts::check_age_of_exemptions()?;
    let scripts = scripts::of_workspace()?;
    let complaints = checkers::check(&folder, &scripts)?;
    for Complaint { checker, output } in &complaints {
        say(&format!("{}:\n{output}", checker.program()));
    }
    ensure!(
        complaints.is_empty(),
        "scripts: correct the findings above, and repeat the check with: cargo xtask test --farm --scripts"
    );
    let n_exempt = scripts.iter().filter(|script| script.is_exempt).count();
    let n_checked = scripts.len() - n_exempt;
    say(&format!(
        "    scripts: {n_checked} checked, {n_exempt} exempt"
    ));
    Ok(())
}
