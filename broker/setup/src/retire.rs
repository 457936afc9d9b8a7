//! The broker's part of `x2gobroker-retire`. The site's configuration stays, but not the secrets that brokers share.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use broker::config::{REVISIONS_FILE, keepalived};
use broker::config_keys::DEFAULT_STATE_DIRECTORY;
use logins::sign_on::SETTINGS_FILE;
use provision::systemd::{self, BROKER_UNIT, UnitAction};
use provision::{AGENT_PROGRAM, Change, Host, Plan};
use runtime::AgentAccount;
use runtime::files::directory_of;

use crate::accounts::{self, AccountFacts};
use crate::backup::PREVIOUS_FILES;
use crate::facts::{ADDRESS_FILE, BROKER_SOCKET, configuration};
use crate::history::HISTORY_FILE;
use crate::host_keys::{HostKeyFacts, RECEIVED_KEYS, SHARING_MARKER};
use crate::https::HttpsFiles;
use crate::push_key::{PRIVATE_KEY, PUBLIC_KEY, PushKeyFacts};

pub(crate) struct RetireFacts {
    units: Vec<&'static str>,
    https: HttpsFiles,
    host_keys: HostKeyFacts,
    push_key: PushKeyFacts,
    /// The HTTPS key that the configuration names.
    key: Option<PathBuf>,
    /// Further files that exist.
    files: Vec<PathBuf>,
    personal_files: BTreeSet<PathBuf>,
    accounts: Option<AccountFacts>,
    /// Those in keepalived's configuration, unless it serves only the broker, and is among `units`.
    floating_addresses: Vec<String>,
}

impl RetireFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let has_agent = host.exists(AGENT_PROGRAM) && systemd::is_booted(host);
        let config = configuration(host).ok();
        let own_parts = config.as_ref().map_or(&[][..], |config| &config.own_parts);
        let mut floating_addresses = keepalived::read(host.root(), own_parts).addresses;
        let mut units = UNITS.to_vec();
        // Once the other brokers have a new peer, this host would hear none of them, and take all addresses.
        if host.exists(KEEPALIVED_DROP_IN) {
            units.insert(0, "keepalived.service");
            floating_addresses.clear();
        }
        let state_directories: BTreeSet<_> = (config.iter())
            .map(|config| config.mesh.state_directory.as_path())
            .chain([DEFAULT_STATE_DIRECTORY.as_ref()])
            .collect();
        let personal_files = state_directories
            .into_iter()
            .flat_map(|directory| personal_files(host, directory))
            .collect();
        let https = config.and_then(|config| config.http.https);
        Ok(Self {
            units: systemd::in_use(host, &units).await?,
            floating_addresses,
            https: HttpsFiles::read(host).await?,
            host_keys: match HostKeyFacts::read(host).await {
                Err(_) if !host.exists(SHARING_MARKER) => HostKeyFacts::default(),
                read => read?,
            },
            push_key: PushKeyFacts::read(host).await?,
            key: https.map(|https| https.key).filter(|key| host.exists(key)),
            files: [
                SETTINGS_FILE,
                PREVIOUS_FILES,
                ADDRESS_FILE,
                HISTORY_FILE,
                REVISIONS_FILE,
                PRIVATE_KEY,
                PUBLIC_KEY,
                RECEIVED_KEYS,
                SHARING_MARKER,
            ]
            .into_iter()
            .map(PathBuf::from)
            .filter(|file| host.exists(file))
            .collect(),
            personal_files,
            accounts: if has_agent {
                Some(AccountFacts::read(host).await?)
            } else {
                None
            },
        })
    }
}

/// Returns the files with names of users, which only a running broker keeps up to date. It writes some as it stops, so they
/// need not exist yet. A named broker adds its name as an extension.
fn personal_files(host: &Host, directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(host.path(directory)) else {
        return Vec::new();
    };
    let existing = entries
        .flatten()
        .map(|entry| directory.join(entry.file_name()));
    let is_personal = |path: &PathBuf| {
        let prefix = path.file_prefix().unwrap_or_default();
        PERSONAL_FILES.iter().any(|name| prefix == *name)
    };
    let plain = PERSONAL_FILES.iter().map(|name| directory.join(name));
    plain.chain(existing.filter(is_personal)).collect()
}

pub(crate) fn plan(facts: RetireFacts) -> Plan {
    let mut plan = Plan::default();
    for unit in facts.units {
        plan.apply(
            [Change::units(UnitAction::Disable, &[unit])],
            format!("Disabled {unit}\n"),
        );
    }
    if !facts.floating_addresses.is_empty() {
        plan.warn(format!(
            "keepalived can still take {} from the other brokers; disable it, or remove the addresses from keepalived.conf",
            facts.floating_addresses.join(", ")
        ));
    }
    if let Some(mut accounts) = facts
        .accounts
        .filter(|accounts| !accounts.is_complete(AgentAccount::Shared))
    {
        accounts.running.clear();
        plan.append(accounts::plan(&accounts, AgentAccount::Shared));
    }
    plan.append(facts.https.plan_removal(facts.key.as_deref()));
    plan.append(facts.host_keys.plan_restoring());
    plan.append_optional(
        Ok(facts.push_key.plan_removal()),
        "The key for pushes stays authorized",
    );
    for file in facts.files {
        let done = format!("Deleted {}\n", file.display());
        plan.apply([Change::Delete(file)], done);
    }
    if !facts.personal_files.is_empty() {
        plan.apply(
            facts.personal_files.into_iter().map(Change::Delete),
            "Deleted the broker's data about users\n",
        );
    }
    let revisions = directory_of(REVISIONS_FILE.as_ref());
    plan.apply([Change::RemoveIfEmpty(revisions.into())], "");
    plan
}

/// In the state directory. The package's purge has the same list.
const PERSONAL_FILES: [&str; 7] = [
    "browser-tabs",
    "ended-logins",
    "group-members",
    "history",
    "known-addresses",
    "sessions",
    "used-authids",
];
/// The manual has the admin install it if keepalived serves nothing else.
const KEEPALIVED_DROP_IN: &str = "/etc/systemd/system/keepalived.service.d/x2gobroker.conf";
/// In the order in which they stop. The broker's last clients still need the authservice.
const UNITS: [&str; 6] = [
    BROKER_SOCKET,
    BROKER_UNIT,
    "x2gobroker-gateway.service",
    "x2gobroker-loadchecker.socket",
    "x2gobroker-loadchecker.service",
    "x2gobroker-authservice.service",
];

#[cfg(test)]
mod tests {
    use super::PERSONAL_FILES;

    #[test]
    fn purge_deletes_the_same_personal_files() {
        let script = include_str!("../../../deploy/debian/x2gobroker-daemon.postrm");
        assert!(script.contains(&format!("for name in {}; do", PERSONAL_FILES.join(" "))));
    }
}
