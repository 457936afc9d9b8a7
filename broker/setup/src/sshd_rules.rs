//! Saves sshd's rules for users, with which the daemon checks the way over SSH.

use std::fmt::Write as _;
use std::fs;

use anyhow::Result;
use broker::config::{SSHD_RULES_FILE, sshd_rules};
use provision::Host;
use provision::sshd::{read_settings, socket_addresses};
use runtime::files::write_file;

/// There is no file while the rules are unknown, or this host has no sshd.
pub(crate) async fn save(host: &Host) -> Result<()> {
    let included = fs::read_dir(host.path("/etc/ssh/sshd_config.d"));
    let paths = included
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let paths = paths
        .filter(|path| path.extension().is_some_and(|ending| ending == "conf"))
        .chain([host.path("/etc/ssh/sshd_config")]);
    let texts = paths.filter_map(|path| Some(String::from_utf8_lossy_owned(fs::read(path).ok()?)));
    let texts = Vec::from_iter(texts);
    let general = read_settings(host, &[]).await.ok();
    let file = host.path(SSHD_RULES_FILE);
    if let Some(mut rules) = general.and_then(|general| sshd_rules(&general, &texts)) {
        for address in socket_addresses(host).await {
            writeln!(rules, "ListenAddress {address}")?;
        }
        // The unit has the daemon's group.
        write_file(&file, rules, 0o640)?;
    } else {
        let _or_missing = fs::remove_file(file);
    }
    Ok(())
}
