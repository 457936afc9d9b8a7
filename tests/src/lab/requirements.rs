//! Check of whether this machine can run a lab.

use anyhow::ensure;

use crate::process::{command, run};

/// Returns the names of the Debian packages that a lab needs.
fn packages() -> impl Iterator<Item = &'static str> {
    PACKAGES
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
}

/// Checks whether this machine can run a lab. The error lists what to install or change.
pub(super) fn check() -> anyhow::Result<()> {
    let mut reasons = Vec::new();
    if run(command("id").arg("-u"))
        .map(|id| id.trim() != "0")
        .unwrap_or(true)
    {
        reasons.push("root privileges are required".to_owned());
    }
    let missing: Vec<&str> = packages()
        .filter(|package| !is_installed(package))
        .collect();
    if !missing.is_empty() {
        reasons.push(format!(
            "run this test with `cargo xtask test --farm NAME`, or install these packages: {}",
            missing.join(" ")
        ));
    }
    // Without root or the tools, this check would fail for the wrong reason.
    if reasons.is_empty()
        && let Err(error) =
            run(command("unshare").args(["-m", "-u", "-i", "-n", "-p", "-f", "true"]))
    {
        reasons.push(format!("can't create namespaces: {error:#}"));
    }
    ensure!(reasons.is_empty(), "{}", reasons.join("; "));
    Ok(())
}

fn is_installed(package: &str) -> bool {
    let query = run(command("dpkg-query").args(["-W", "-f", "${db:Status-Status}", package]));
    query.is_ok_and(|status| status == "installed")
}

const PACKAGES: &str = include_str!("../../farm/packages.txt");
