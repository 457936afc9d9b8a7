//! Our two files in sshd's directory, and the plans that take them away. These also work while sshd rejects its settings.

use anyhow::Result;
use proto::sshd::value_of;
use provision::{Change, Host, Journal, OnFailure, Plan, Transaction};
use runtime::files::PUBLIC;

use crate::keys::sshd_settings::printed::OWN_FILE;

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
        let changes = self.texts().filter_map(|(file, text)| {
            let [_, foreign] = split_lines(text);
            replace(file, text, &foreign)
        });
        self.with_reload(changes.collect())
    }

    /// Like [`Self::plan_removal`], but keeps our lines for a later installation.
    pub(crate) fn plan_setting_aside(&self) -> Plan {
        let changes = self.texts().flat_map(|(file, text)| {
            let [ours, foreign] = split_lines(text);
            [
                replace(&aside(file), "", &ours),
                replace(file, text, &foreign),
            ]
        });
        self.with_reload(changes.flatten().collect())
    }

    /// [`Self::plan_reload`] must follow.
    pub(crate) fn plan_putting_back(&self) -> Plan {
        let files = self.texts().zip(&self.aside);
        let changes =
            files
                .filter(|(_, ours)| !ours.is_empty())
                .flat_map(|((file, text), ours)| {
                    let [_, foreign] = split_lines(text);
                    let whole = format!("{}\n{foreign}", ours.trim_end());
                    [replace(file, text, &whole), replace(&aside(file), ours, "")]
                });
        before_reload(changes.flatten().collect())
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

fn before_reload(changes: Vec<Change>) -> Plan {
    let mut plan = Plan::default();
    if !changes.is_empty() {
        plan.apply([Change::begin(RELOAD)].into_iter().chain(changes), "");
    }
    plan
}

/// Returns our lines, and those that the operator has added.
fn split_lines(text: &str) -> [String; 2] {
    let mut is_in_block = false;
    let is_foreign = |line: &&str| {
        is_in_block |= value_of(line, "match").is_some();
        let mut ours = KEYWORDS.into_iter().chain(["AuthorizedKeysCommandUser"]);
        is_in_block
            || !(line.trim().is_empty()
                || line.starts_with('#')
                || ours.any(|keyword| value_of(line, keyword).is_some()))
    };
    let (foreign, ours) = text.split_inclusive('\n').partition(is_foreign);
    [ours, foreign]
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
