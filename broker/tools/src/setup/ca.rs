//! The CA on this host, which may have been restored from a backup.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use broker::config::Config;
use pki::{CaCopy, CaLocation, NodeName};
use runtime::files::read_optional;

use super::services::{CA, run};

pub(super) async fn start() -> Result<()> {
    run(
        "systemctl",
        &["enable", "--quiet", "--now", "x2gobroker-ca"],
    )
    .await
    .map(drop)
}

pub(super) async fn export() -> Result<CaCopy> {
    CaCopy::export(Path::new(CA), None).await
}

/// Returns whether this host has the CA of the farm with these roots.
pub(super) async fn is_here(roots: &str) -> Result<bool> {
    Ok(CaLocation::of_this_host()? == CaLocation::Here && export().await?.has_one_of(roots))
}

/// Fails if this host would join other brokers with the packaged session profile, which lacks their ACLs.
pub(super) async fn refuse_packaged_profile(node: &NodeName, config: &Config) -> Result<()> {
    let members = run(CA, &["members"]).await?;
    let brokers = members
        .lines()
        .filter_map(|line| line.strip_prefix("broker ")?.split(',').next());
    let others = BTreeSet::from_iter(brokers.filter(|name| *name != node.as_str()));
    let Some(other) = others.first() else {
        return Ok(());
    };
    let profiles = read_optional(&config.inifile.session_profiles)?;
    ensure!(
        !settings(&profiles).eq(settings(PACKAGED_PROFILES)),
        "nothing was changed: this farm has other brokers, and this host would offer the packaged session profile to all \
         users; run: x2gobroker-setup --from {other}. If all are lost, restore /etc/x2go first, or revoke them"
    );
    Ok(())
}

/// Without the desktop, which admins change before they set up a host.
fn settings(profiles: &str) -> impl Iterator<Item = &str> {
    let lines = profiles.lines().map(str::trim);
    lines.filter(|line| {
        !line.is_empty() && !line.starts_with(['#', ';']) && !line.starts_with("command")
    })
}

const PACKAGED_PROFILES: &str =
    include_str!("../../../../deploy/examples/x2gobroker-sessionprofiles.conf");
