//! The plans that make sshd find temporary keys, in addition to the keys of the operator's own settings.

mod drop_in;
mod drop_ins;
mod facts;
mod penalties;
mod trial;

use anyhow::{Result, ensure};
use proto::KeyFile;
use provision::{Change, Plan, Transaction};

use crate::keys::KeysMode;
use crate::keys::socket::HELPER_ACCOUNT;
use crate::keys::sshd_settings::printed::{KeySettings, OWN_FILE, added_files, can_be_named};
use crate::keys::sshd_settings::unnamed_file;
use drop_in::DropIn;
pub(super) use drop_ins::DropIns;
use drop_ins::RELOAD;
pub(super) use facts::{SshdFacts, needs_following};

/// Changes to our two files, which take effect with one reload.
#[derive(Default)]
struct Update {
    files: Transaction,
    /// Our lines for keys afterwards.
    keys_text: String,
    notes: String,
    /// Why sshd won't find all temporary keys even so.
    problem: Option<String>,
}

/// Also exempts the brokers from sshd's penalties.
///
/// `key_files` come from root. sshd reads them for every account, so neither the agent nor a broker may choose one.
pub(super) fn plan_set_up(
    facts: &SshdFacts,
    mode: KeysMode,
    key_files: &[KeyFile],
) -> Result<Plan> {
    ensure!(
        key_files.is_empty() || mode != KeysMode::Off,
        "--key-file has no effect with keys = \"off\" in the agent's configuration"
    );
    Ok(Update::for_set_up(facts, mode, key_files).into_plan(facts))
}

/// Sets sshd up for the key command, together with the change of the agent's configuration. None if sshd has another
/// command, or would not run ours.
pub(super) fn plan_switch_to_command(
    facts: &SshdFacts,
    config: Change,
    report: &str,
) -> Option<Plan> {
    let mut update = Update::for_set_up(facts, KeysMode::Command, &[KeyFile::default()]);
    let is_free =
        KeySettings::from(&facts.settings).command.is_empty() && !facts.has_block_with_command;
    update.files.changes.push(config);
    update.files.report += report;
    (is_free && update.problem.is_none()).then(|| update.into_plan(facts))
}

/// Adapts the files that exist to the operator's settings and to the brokers.
pub(super) fn plan_following(facts: &SshdFacts, mode: KeysMode) -> Plan {
    let mut update = Update::default();
    if facts.hides_setting {
        update.set_keys(facts, mode, &[]);
    }
    if !facts.drop_ins.brokers.own_lines.is_empty()
        && let Err(error) = update.exempt_brokers(facts)
    {
        update.problem.get_or_insert(error.to_string());
    }
    if !update.files.changes.is_empty() {
        // The operator decides when sshd gets an edit, but may be faster than this program.
        update.files.changes.push(Change::ReloadSshd {
            edited_at: facts.edited_at,
        });
    }
    let mut plan = Plan::default();
    plan.add(update.files);
    if let Some(problem) = update.problem {
        plan.fail(problem);
    }
    plan
}

impl Update {
    fn for_set_up(facts: &SshdFacts, mode: KeysMode, key_files: &[KeyFile]) -> Self {
        let mut update = Self::default();
        update.set_keys(facts, mode, key_files);
        if mode == KeysMode::Off || update.problem.is_some() {
            return update;
        }
        if let Err(error) = update.exempt_brokers(facts) {
            update.notes += &format!("Note: {error}\n");
        }
        update.notes.extend(facts.note_on_factors.clone());
        if mode == KeysMode::Files {
            // sshd uses the first value.
            let afterwards = KeySettings::parse(&format!("{}{}", update.keys_text, facts.settings));
            update.problem = facts
                .requested
                .iter()
                .find(|file| !afterwards.reads(file))
                .map(advice_for_unread);
        }
        update
    }

    /// Keeps the key files that earlier runs have added.
    fn set_keys(&mut self, facts: &SshdFacts, mode: KeysMode, key_files: &[KeyFile]) {
        let before = &facts.drop_ins.keys.own_lines;
        let mut files: Vec<KeyFile> = added_files(before).flat_map(KeyFile::parse).collect();
        for file in key_files
            .iter()
            .cloned()
            .chain((mode == KeysMode::Files).then(KeyFile::default))
        {
            if !files.contains(&file) {
                files.push(file);
            }
        }
        let (wanted, unnamed): (Vec<_>, Vec<_>) = files
            .into_iter()
            .partition(|file| can_be_named(file.as_str()));
        self.problem = unnamed
            .first()
            .filter(|_| mode == KeysMode::Files)
            .map(advice_for_unread);
        let keys_text = match KeySettings::from(&facts.settings).additions(mode, &wanted) {
            // sshd may read our file in a way that the facts don't show.
            Ok(lines) if lines.is_empty() && facts.decided.is_empty() => before.clone(),
            Ok(lines) if lines.is_empty() => lines,
            Ok(lines) => text_for_keys(facts, mode, &lines).unwrap_or_else(|error| {
                self.problem = Some(error.to_string());
                before.clone()
            }),
            // The operator's settings allow no addition, so no line of ours may weaken them.
            Err(error) => {
                self.problem = Some(error.to_string());
                String::new()
            }
        };
        self.set_lines(
            &facts.drop_ins.keys,
            &keys_text,
            "users can log in with temporary keys",
        );
        self.keys_text = keys_text;
    }

    fn exempt_brokers(&mut self, facts: &SshdFacts) -> Result<()> {
        let text = penalties::exemption(facts);
        let lines = text.as_deref().unwrap_or_default();
        self.set_lines(
            &facts.drop_ins.brokers,
            lines,
            "sshd never locks out a broker",
        );
        text.map(drop)
    }

    fn set_lines(&mut self, file: &DropIn, lines: &str, purpose: &str) {
        let Some(change) = file.replace_own_lines(lines) else {
            return;
        };
        let path = file.path;
        self.files.report += &match change {
            Change::Remove(_) => format!("Removed {path}\n"),
            _ if lines.is_empty() => format!("Removed our lines from {path}; yours stay\n"),
            _ => format!("Wrote {path}, so that {purpose}\n"),
        };
        self.files.changes.push(change);
    }

    fn into_plan(mut self, facts: &SshdFacts) -> Plan {
        let changes = &mut self.files.changes;
        if !changes.is_empty() || facts.drop_ins.needs_reload {
            changes.insert(0, Change::begin(RELOAD));
            changes.extend([
                Change::ReloadSshd { edited_at: None },
                Change::finish(RELOAD),
            ]);
            if !facts.has_unit {
                self.problem = Some(
                    "the settings of sshd have changed, but it can't be reloaded; do it now"
                        .to_owned(),
                );
            }
        }
        let mut plan = Plan::default();
        plan.add(self.files);
        plan.say(self.notes);
        if let Some(problem) = self.problem {
            plan.fail(problem);
        }
        plan
    }
}

/// Fails if these lines would not work in our file.
fn text_for_keys(facts: &SshdFacts, mode: KeysMode, lines: &str) -> Result<String> {
    ensure!(
        mode != KeysMode::Command || facts.has_helper_account,
        "there is no account {HELPER_ACCOUNT}; run: systemd-sysusers"
    );
    ensure!(
        facts.can_decide(lines),
        "sshd does not read {OWN_FILE}; write these lines at the top of /etc/ssh/sshd_config, and reload sshd:\n{}",
        lines.trim_end()
    );
    Ok(format!("{TITLE}{}{lines}", facts.written.sources(lines)))
}

fn advice_for_unread(file: &KeyFile) -> String {
    if !can_be_named(file.as_str()) {
        return format!("{:#}", unnamed_file(file));
    }
    format!(
        "the agent reports temporary keys in {file}, which sshd does not read. If you have configured this file on \
         the brokers, run: x2gobrokerctl set-up-sshd --key-file FILE. Otherwise, don't add it: anyone who can \
         write it could log in"
    )
}

const TITLE: &str = "# Written by x2gobroker-agentd --set-up-sshd, for temporary keys of the X2Go session \
                     broker.\n# sshd uses these values, not those of later files. While the agent runs, this file follows your changes to those.\n";
