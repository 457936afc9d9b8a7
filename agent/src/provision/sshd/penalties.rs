//! Exempts the brokers from the penalties of OpenSSH 9.8 and later.
//!
//! All logins for browsers come from the brokers. Without the exemption, a few that fail would lock out all others.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, ensure};

use super::drop_ins::{BROKERS_FILE, EXEMPT_LIST};
use super::facts::SshdFacts;

/// Returns the lines for our file, which add the brokers to the operator's own list. Empty if none are needed.
pub(super) fn exemption(facts: &SshdFacts) -> Result<String> {
    let Some(theirs) = facts.settings.value(EXEMPT_LIST).map(entries) else {
        return Ok(String::new());
    };
    let mut wanted = with_brokers(&theirs, &facts.brokers);
    // Otherwise, our file would hide later changes of the operator's list.
    let is_followed = !facts.drop_ins.brokers.own_lines.is_empty()
        || theirs == entries(&facts.followed_exemptions);
    if is_followed && facts.decided.contains(&EXEMPT_LIST) {
        return Ok(text_of(&wanted));
    }
    let missing = wanted.split_off(theirs.len());
    ensure!(
        missing.is_empty(),
        "{BROKERS_FILE} can't extend the {EXEMPT_LIST} of sshd; for desktops in browsers, add {} to it yourself",
        missing.join(",")
    );
    Ok(if facts.decided.is_empty() {
        facts.drop_ins.brokers.own_lines.clone()
    } else {
        String::new()
    })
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
    format!("{TITLE}{EXEMPT_LIST} {}\n", list.join(","))
}

const TITLE: &str = "# Written by x2gobroker-agentd --set-up-sshd: the brokers, which log in for all browsers, and the entries\n\
                     # of your own list. While the agent runs, this file follows both. To end that, remove it.\n";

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
