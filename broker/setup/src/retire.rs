//! The broker's part of `x2gobroker-retire`. The site's configuration stays, but not the secrets that brokers share.

use std::path::PathBuf;

use anyhow::Result;
use logins::sign_on::SETTINGS_FILE;
use provision::systemd::{self, BROKER_UNIT, UnitAction};
use provision::{AGENT_PROGRAM, Change, Host, Plan};
use runtime::AgentAccount;

use crate::accounts::{self, AccountFacts};
use crate::facts::{ADDRESS_FILE, BROKER_SOCKET, PREVIOUS_FILES, configuration};
use crate::history::HISTORY_FILE;
use crate::host_keys::{HostKeyFacts, SHARING_MARKER};
use crate::https::HttpsFiles;

pub(crate) struct RetireFacts {
    units: Vec<&'static str>,
    https: HttpsFiles,
    host_keys: HostKeyFacts,
    /// The HTTPS key that the configuration names.
    key: Option<PathBuf>,
    /// Further files of setup that exist.
    files: Vec<&'static str>,
    accounts: Option<AccountFacts>,
}

impl RetireFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        let has_agent = host.exists(AGENT_PROGRAM) && systemd::is_booted(host);
        let https = configuration(host)
            .ok()
            .and_then(|config| config.http.https);
        Ok(Self {
            units: systemd::in_use(host, &UNITS).await?,
            https: HttpsFiles::read(host).await?,
            host_keys: match HostKeyFacts::read(host).await {
                Err(_) if !host.exists(SHARING_MARKER) => HostKeyFacts::default(),
                read => read?,
            },
            key: https.map(|https| https.key).filter(|key| host.exists(key)),
            files: [
                SETTINGS_FILE,
                PREVIOUS_FILES,
                ADDRESS_FILE,
                HISTORY_FILE,
                SHARING_MARKER,
            ]
            .into_iter()
            .filter(|file| host.exists(file))
            .collect(),
            accounts: if has_agent {
                Some(AccountFacts::read(host).await?)
            } else {
                None
            },
        })
    }
}

pub(crate) fn plan(facts: RetireFacts) -> Plan {
    let mut plan = Plan::default();
    for unit in facts.units {
        plan.apply(
            [Change::units(UnitAction::Disable, &[unit])],
            format!("Disabled {unit}\n"),
        );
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
    for file in facts.files {
        plan.apply([Change::Delete(file.into())], format!("Deleted {file}\n"));
    }
    plan
}

/// In the order in which they stop. The broker's last clients still need the authservice.
const UNITS: [&str; 6] = [
    BROKER_SOCKET,
    BROKER_UNIT,
    "x2gobroker-gateway.service",
    "x2gobroker-loadchecker.socket",
    "x2gobroker-loadchecker.service",
    "x2gobroker-authservice.service",
];
