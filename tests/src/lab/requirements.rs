//! Check of whether this machine can run a lab.

use std::path::Path;

use anyhow::ensure;

use crate::process::{command, run};

/// Checks whether this machine can run a lab. The error lists what to install or change.
pub(super) fn check() -> anyhow::Result<()> {
    let mut reasons = Vec::new();
    if run(command("id").arg("-u"))
        .map(|id| id.trim() != "0")
        .unwrap_or(true)
    {
        reasons.push("root privileges are required".to_owned());
    }
    let missing = missing_packages();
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

/// Without dpkg, all packages count as missing.
fn missing_packages() -> Vec<&'static str> {
    // `create-system.sh` has made this system. The demo's system has no clients on purpose.
    if Path::new("/recipe-checksum").exists() {
        return Vec::new();
    }
    let query = ["-W", "-f", "${db:Status-Status} ${Package}\n"];
    let known = run(command("dpkg-query").args(query)).unwrap_or_default();
    let installed: Vec<&str> = known
        .lines()
        .filter_map(|line| line.strip_prefix("installed "))
        .collect();
    let needed = PACKAGES.split_whitespace();
    needed.filter(|name| !installed.contains(name)).collect()
}

const PACKAGES: &str = include_str!("../../farm/systems/packages.txt");
