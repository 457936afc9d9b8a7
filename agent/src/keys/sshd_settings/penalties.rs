//! Exempts the brokers from the penalties of OpenSSH 9.8 and later.
//!
//! All logins for browsers come from the brokers. Without the exemption, a few that fail would lock out all others.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use runtime::files::{PUBLIC, read_optional, write_file};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::printed::{Scope, print_as_root, value_of};
use super::written::Written;

/// Returns the addresses of the brokers that the CA lists, or else those of the seeds.
pub(super) async fn brokers(identity: &Path, seeds: &[String]) -> BTreeSet<IpAddr> {
    let listed = pki::listed_brokers(identity);
    let mut addresses = BTreeSet::from_iter(listed.iter().map(|broker| broker.address));
    let mut names = Vec::from_iter(listed.iter().map(pki::ListedBroker::seed));
    if names.is_empty() {
        names = seeds.to_vec();
    }
    for name in names {
        let found = timeout(LOOKUP_TIMEOUT, lookup_host(name)).await;
        addresses.extend(
            found
                .into_iter()
                .flatten()
                .flatten()
                .map(|found| found.ip()),
        );
    }
    addresses
}

/// Returns whether the exemption was set up, and the operator has not removed it.
pub(super) fn is_set_up() -> bool {
    Path::new(FILE).exists()
}

/// Adds the brokers to the operator's own list, if sshd has penalties. Returns whether the settings have changed.
pub(super) async fn exempt(brokers: &BTreeSet<IpAddr>) -> Result<bool> {
    let Some(in_force) = list_in_force().await? else {
        return Ok(false);
    };
    let file = Path::new(FILE);
    let written = Written::read(file);
    let line = written.of_operator(KEYWORD);
    let theirs = entries(
        line.and_then(|(_, line)| value_of(line, KEYWORD))
            .unwrap_or_default(),
    );
    let wanted = with_brokers(&theirs, brokers);
    let (before, text) = (read_optional(file)?, text_of(&wanted));
    // Otherwise, the operator's list is in a file that is not followed, and ours would hide it.
    if !before.is_empty() || in_force == theirs {
        if text == before {
            return Ok(false);
        }
        let is_written = write_file(file, text, PUBLIC).is_ok();
        if is_written && list_in_force().await.is_ok_and(|list| list == Some(wanted)) {
            return Ok(true);
        }
        if is_written {
            fs::remove_file(file).with_context(|| format!("can't remove {FILE}"))?;
        }
    }
    let missing = with_brokers(&in_force, brokers).split_off(in_force.len());
    if missing.is_empty() {
        return Ok(false);
    }
    bail!(
        "{FILE} can't extend the {KEYWORD} of sshd; for desktops in browsers, add {} to it yourself",
        missing.join(",")
    )
}

/// Returns None if sshd does not know the keyword.
async fn list_in_force() -> Result<Option<Vec<String>>> {
    let printed = print_as_root(Scope::General).await?;
    let value = printed.lines().find_map(|line| value_of(line, KEYWORD));
    Ok(value.map(entries))
}

fn entries(value: &str) -> Vec<String> {
    let list = value.split_whitespace().next().unwrap_or_default();
    let entries = list.trim_matches('"').split(',');
    let entries = entries.filter(|entry| !["", "none"].contains(entry));
    entries.map(str::to_owned).collect()
}

fn with_brokers(list: &[String], brokers: &BTreeSet<IpAddr>) -> Vec<String> {
    let added = brokers.iter().map(IpAddr::to_string);
    let added = added.filter(|address| !list.contains(address));
    list.iter().cloned().chain(added).collect()
}

fn text_of(list: &[String]) -> String {
    if list.is_empty() {
        return TITLE.to_owned();
    }
    format!("{TITLE}{KEYWORD} {}\n", list.join(","))
}

/// sshd uses the first value that it reads.
pub(super) const FILE: &str = "/etc/ssh/sshd_config.d/01-x2gobroker-brokers.conf";
const KEYWORD: &str = "PerSourcePenaltyExemptList";
const TITLE: &str = "# Written by x2gobroker-agentd --set-up-sshd: the brokers, which log in for all browsers, and the entries\n\
                     # of your own list. While the agent runs, this file follows both. To end that, remove it.\n";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{TITLE, entries, text_of, with_brokers};

    #[test]
    fn entries_of_the_operator_stay_and_come_first() {
        let brokers = ["10.0.0.1", "fd00::1"].map(|address| address.parse().unwrap());
        for (theirs, expected) in [
            ("", "10.0.0.1,fd00::1"),
            ("none", "10.0.0.1,fd00::1"),
            ("192.0.2.0/24 # office", "192.0.2.0/24,10.0.0.1,fd00::1"),
            ("\"fd00::1,10.1.0.0/16\"", "fd00::1,10.1.0.0/16,10.0.0.1"),
        ] {
            let text = text_of(&with_brokers(&entries(theirs), &brokers.into()));
            assert_eq!(
                text,
                format!("{TITLE}PerSourcePenaltyExemptList {expected}\n")
            );
        }
        assert_eq!(text_of(&[]), TITLE);
    }
}
