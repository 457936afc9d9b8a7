//! Keeps root's SSH between brokers working when one of them gets other host keys.

use std::io;

use anyhow::{Context as _, Result};
use provision::{Change, Host, Plan, SETUP_PROGRAM};
use serde::{Deserialize, Serialize};

use crate::output::warn;
use crate::ssh;

/// Each key is its type and its data.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeyChange {
    pub(crate) old: String,
    pub(crate) new: String,
}

/// Tells other brokers about the changes. Their roots trust this one anyway, since it can log in there.
pub(crate) fn announce(changes: &[KeyChange], destinations: &[String]) -> Result<()> {
    let input = serde_json::to_string(changes)?;
    for destination in destinations {
        if let Err(error) = ssh::send_to(
            None,
            destination,
            &[SETUP_PROGRAM, "--accept-host-keys"],
            &input,
        ) {
            warn(format!(
                "{error:#}\nIf root there knows this host's old keys, remove them with ssh-keygen -R"
            ));
        }
    }
    Ok(())
}

/// Reads the changes from standard input.
pub(crate) fn plan_acceptance(host: &Host) -> Result<Plan> {
    let changes: Vec<KeyChange> = serde_json::from_str(&ssh::read_limited(io::stdin().lock())?)
        .context("the input is damaged")?;
    let mut plan = Plan::default();
    let own = host.text(OF_ROOT)?;
    let added = new_lines(&format!("{own}\n{}", host.text(OF_SYSTEM)?), &changes);
    if !added.is_empty() {
        let text = String::from_iter(
            own.lines()
                .chain(added.iter().map(String::as_str))
                .flat_map(|line| [line, "\n"]),
        );
        let change = match host.file(OF_ROOT)? {
            Some(file) => Change::edit(&file, text),
            None => Some(Change::write(OF_ROOT, text, runtime::files::PRIVATE)),
        };
        plan.apply(
            change,
            format!("Added the new keys to {OF_ROOT} on {}\n", host.name()?),
        );
    }
    Ok(plan)
}

/// Repeats each line of an old key with the new one, which also covers hashed names and aliases.
fn new_lines(known: &str, changes: &[KeyChange]) -> Vec<String> {
    let mut added = Vec::new();
    let entries = known.lines().filter(|line| !line.starts_with(['#', '@']));
    for (names, key) in entries.filter_map(|line| line.split_once(' ')) {
        for change in changes.iter().filter(|change| key.starts_with(&change.old)) {
            let line = format!("{names} {}", change.new);
            if !known.lines().any(|other| other.starts_with(&line)) && !added.contains(&line) {
                added.push(line);
            }
        }
    }
    added
}

const OF_ROOT: &str = "/root/.ssh/known_hosts";
const OF_SYSTEM: &str = "/etc/ssh/ssh_known_hosts";
