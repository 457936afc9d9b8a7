//! Our two files in sshd's directory, and the plans that take them away. These also work while sshd rejects its settings.

use anyhow::Result;
use pki::provision::{Change, Host, Journal, OnFailure, Plan, Transaction};
use runtime::files::PUBLIC;

use crate::keys::sshd_settings::printed::{OWN_FILE, value_of};

/// The texts of missing files are empty.
pub(crate) struct DropIns {
    pub(super) keys: String,
    pub(super) brokers: String,
    /// What the removal of the package has set aside, for each of [`FILES`].
    aside: [String; 2],
    /// Whether a run was interrupted between a change and the reload.
    pub(crate) needs_reload: bool,
}

impl DropIns {
    pub(crate) fn read(host: &Host) -> Result<Self> {
        Ok(Self {
            keys: host.text(OWN_FILE)?,
            brokers: host.text(BROKERS_FILE)?,
            aside: [host.text(aside(OWN_FILE))?, host.text(aside(BROKERS_FILE))?],
            needs_reload: Journal::read(host)?.is_unfinished(RELOAD),
        })
    }

    /// Other settings that the operator has added to these files stay.
    pub(crate) fn plan_removal(&self) -> Plan {
        let changes = self
            .texts()
            .filter_map(|(file, text)| replace(file, text, &foreign_lines(text)));
        self.with_reload(changes.collect())
    }

    pub(crate) fn plan_setting_aside(&self) -> Plan {
        self.with_reload(
            self.texts()
                .flat_map(|(file, text)| rename(file, &aside(file), text))
                .collect(),
        )
    }

    /// [`Self::plan_reload`] must follow.
    pub(crate) fn plan_putting_back(&self) -> Plan {
        let files = FILES.into_iter().zip(&self.aside);
        before_reload(
            files
                .flat_map(|(file, text)| rename(&aside(file), file, text))
                .collect(),
        )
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

    fn texts(&self) -> impl Iterator<Item = (&'static str, &String)> {
        FILES.into_iter().zip([&self.keys, &self.brokers])
    }
}

/// An empty text removes the file. None if nothing changes.
pub(super) fn replace(file: &str, before: &str, after: &str) -> Option<Change> {
    (before != after).then(|| match after {
        "" => Change::Remove(file.into()),
        text => Change::write(file, text, PUBLIC),
    })
}

fn rename(from: &str, to: &str, text: &str) -> Vec<Change> {
    replace(to, "", text)
        .into_iter()
        .chain(replace(from, text, ""))
        .collect()
}

fn before_reload(changes: Vec<Change>) -> Plan {
    let mut plan = Plan::default();
    if !changes.is_empty() {
        plan.apply([Change::begin(RELOAD)].into_iter().chain(changes), "");
    }
    plan
}

fn foreign_lines(text: &str) -> String {
    let mut is_in_block = false;
    let is_foreign = |line: &&str| {
        is_in_block |= value_of(line, "match").is_some();
        let mut ours = KEYWORDS.into_iter().chain(["AuthorizedKeysCommandUser"]);
        is_in_block
            || !(line.trim().is_empty()
                || line.starts_with('#')
                || ours.any(|keyword| value_of(line, keyword).is_some()))
    };
    text.split_inclusive('\n').filter(is_foreign).collect()
}

fn aside(file: &str) -> String {
    format!("{file}.removed")
}

/// sshd uses the first value that it reads.
pub(super) const BROKERS_FILE: &str = "/etc/ssh/sshd_config.d/01-x2gobroker-brokers.conf";
pub(super) const FILES: [&str; 2] = [OWN_FILE, BROKERS_FILE];
pub(super) const EXEMPT_LIST: &str = "PerSourcePenaltyExemptList";
pub(super) const KEYWORDS: [&str; 3] = ["AuthorizedKeysFile", "AuthorizedKeysCommand", EXEMPT_LIST];
/// The task in the journal.
pub(super) const RELOAD: &str = "reload-sshd";
