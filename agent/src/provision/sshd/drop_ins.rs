//! Our two files in sshd's directory, and the plans that take them away. These also work while sshd rejects its settings.

use anyhow::Result;
use provision::{Change, Host, Journal, OnFailure, Plan, Transaction};
use runtime::files::PUBLIC;

use super::drop_in::DropIn;
use crate::keys::sshd_settings::printed::OWN_FILE;

pub(crate) struct DropIns {
    pub(super) keys: DropIn,
    pub(super) brokers: DropIn,
    /// What the removal of the package has set aside, for each of [`Self::files`].
    aside: [String; 2],
    /// Whether a run was interrupted between a change and the reload.
    pub(crate) needs_reload: bool,
}

impl DropIns {
    pub(crate) fn read(host: &Host) -> Result<Self> {
        Ok(Self {
            keys: DropIn::read(host, OWN_FILE, &KEYS_KEYWORDS)?,
            brokers: DropIn::read(host, BROKERS_FILE, &[EXEMPT_LIST])?,
            aside: [host.text(aside(OWN_FILE))?, host.text(aside(BROKERS_FILE))?],
            needs_reload: Journal::read(host)?.is_unfinished(RELOAD),
        })
    }

    pub(crate) fn plan_removal(&self) -> Plan {
        let changes = self.files().map(|file| file.replace_own_lines(""));
        self.with_reload(changes.into_iter().flatten().collect())
    }

    /// Like [`Self::plan_removal`], but keeps our lines for a later installation.
    pub(crate) fn plan_setting_aside(&self) -> Plan {
        let mut changes = Vec::new();
        for file in self.files() {
            if let Some(removal) = file.replace_own_lines("") {
                let saving = Change::write(aside(file.path), file.own_lines.as_str(), PUBLIC);
                changes.extend([saving, removal]);
            }
        }
        self.with_reload(changes)
    }

    /// [`Self::plan_reload`] must follow.
    pub(crate) fn plan_putting_back(&self) -> Plan {
        let mut changes = Vec::new();
        for (file, lines) in self.files().into_iter().zip(&self.aside) {
            if !lines.is_empty() {
                changes.extend(file.replace_own_lines(&format!("{}\n", lines.trim_end())));
                changes.push(Change::Remove(aside(file.path).into()));
            }
        }
        before_reload(changes)
    }

    pub(crate) fn plan_reload(&self) -> Plan {
        self.with_reload(Vec::new())
    }

    /// The files stay changed if the reload fails.
    fn with_reload(&self, changes: Vec<Change>) -> Plan {
        let needs_reload = self.needs_reload || !changes.is_empty();
        let mut plan = before_reload(changes);
        if needs_reload {
            plan.add(Transaction {
                changes: vec![Change::ReloadSshd { edited_at: None }],
                on_failure: OnFailure::ContinueWith(
                    "sshd is not reloaded. Correct this, and restart it".to_owned(),
                ),
                ..Transaction::default()
            });
            plan.apply([Change::finish(RELOAD)], "");
        }
        plan
    }

    pub(super) fn files(&self) -> [&DropIn; 2] {
        [&self.keys, &self.brokers]
    }
}

fn before_reload(changes: Vec<Change>) -> Plan {
    let mut plan = Plan::default();
    if !changes.is_empty() {
        plan.apply([Change::begin(RELOAD)].into_iter().chain(changes), "");
    }
    plan
}

fn aside(file: &str) -> String {
    format!("{file}.removed")
}

/// sshd uses the first value that it reads.
pub(super) const BROKERS_FILE: &str = "/etc/ssh/sshd_config.d/01-x2gobroker-brokers.conf";
pub(super) const FILES: [&str; 2] = [OWN_FILE, BROKERS_FILE];
pub(super) const EXEMPT_LIST: &str = "PerSourcePenaltyExemptList";
pub(super) const KEYWORDS: [&str; 3] = ["AuthorizedKeysFile", "AuthorizedKeysCommand", EXEMPT_LIST];
pub(super) const KEYS_KEYWORDS: [&str; 3] = [
    "AuthorizedKeysFile",
    "AuthorizedKeysCommand",
    "AuthorizedKeysCommandUser",
];
/// The task in the journal.
pub(super) const RELOAD: &str = "reload-sshd";
