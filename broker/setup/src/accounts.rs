//! Gives the agent of a broker host an account of its own, or takes that back.
//!
//! The agent's account can act as every user, and the broker faces the internet. The agent is the one that moves,
//! because operators have files, scripts and groups for the broker's account.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use proto::sshd::SshdSettings;
use provision::systemd::{UnitAction, UnitState};
use provision::{
    AGENT_CONFIG, AGENT_PROGRAM, Change, GroupEntry, Host, Journal, OnFailure, Plan, Transaction,
    groups_of, sshd,
};
use runtime::AgentAccount::{self, Own, Shared};
use runtime::files::{PUBLIC, directory_of};

use crate::facts::{origin, require, require_systemd};

pub(crate) struct AccountFacts {
    current: AgentAccount,
    /// The files that only separate accounts need: the path, our text, and the present text.
    files: Vec<(PathBuf, String, String)>,
    shared_groups: Vec<GroupEntry>,
    /// None if the agent's own account does not exist.
    own_groups: Option<Vec<GroupEntry>>,
    /// The group that sees all processes in spite of `hidepid`.
    proc_group: Option<u32>,
    /// The units that run, or that an interrupted run has stopped.
    pub(crate) running: Vec<&'static str>,
    was_interrupted: bool,
}

impl AccountFacts {
    pub(crate) async fn read(host: &Host) -> Result<Self> {
        require_systemd(host)?;
        require(host, AGENT_PROGRAM, "x2gobroker-agent")?;
        let journal = Journal::read(host)?;
        let mut running = Vec::new();
        for unit in RESTARTED {
            if journal.is_unfinished(unit) || UnitState::read(host, unit).await?.is_started() {
                running.push(unit);
            }
        }
        let drop_in = |(unit, text)| {
            (
                format!(
                    "/etc/systemd/system/x2gobroker-{unit}.d/{}",
                    AgentAccount::DROP_IN
                ),
                text,
            )
        };
        let mut files = Vec::new();
        for (path, text) in [(SYSUSERS.to_owned(), ACCOUNTS)]
            .into_iter()
            .chain(DROP_INS.map(drop_in))
        {
            let present = host.text(&path)?;
            files.push((path.into(), format!("{HEADER}{text}"), present));
        }
        let options = host
            .run("findmnt", &["--noheadings", "--output=OPTIONS", "/proc"])
            .await?;
        Ok(Self {
            current: host.agent_account(),
            files,
            shared_groups: groups_of(host, Shared.name()).await?,
            own_groups: match passwd_entry(host, Own).await {
                Some(_) => Some(groups_of(host, Own.name()).await?),
                None => None,
            },
            proc_group: options
                .split([',', '\n'])
                .find_map(|option| option.strip_prefix("gid=")?.parse().ok()),
            running,
            was_interrupted: RESTARTED
                .into_iter()
                .chain([SWITCH])
                .any(|task| journal.is_unfinished(task)),
        })
    }

    /// Returns whether the services already run as they should with this account.
    pub(crate) fn is_complete(&self, to: AgentAccount) -> bool {
        !self.was_interrupted
            && self.file_changes(to).is_empty()
            && self.missing_proc_group(to).is_none()
            && self
                .groups(other(to))
                .iter()
                .all(|group| group.name != DATABASE_GROUP)
    }

    fn groups(&self, account: AgentAccount) -> &[GroupEntry] {
        match account {
            Shared => &self.shared_groups,
            Own => self.own_groups.as_deref().unwrap_or_default(),
        }
    }

    fn missing_proc_group(&self, to: AgentAccount) -> Option<u32> {
        let has = |account| {
            self.groups(account)
                .iter()
                .any(|group| Some(group.id) == self.proc_group)
        };
        self.proc_group.filter(|_| has(other(to)) && !has(to))
    }

    fn file_changes(&self, to: AgentAccount) -> Vec<Change> {
        let change = |(path, ours, present): &(PathBuf, String, String)| match to {
            Own => (present != ours).then(|| Change::write(path, ours.as_str(), PUBLIC)),
            Shared => present
                .starts_with(HEADER)
                .then(|| Change::Remove(path.clone())),
        };
        self.files.iter().filter_map(change).collect()
    }
}

/// Makes the agent run as this account, and takes the agent's rights from the other one.
pub(crate) fn plan(facts: &AccountFacts, to: AgentAccount) -> Plan {
    let mut plan = Plan::default();
    let report = format!("The agent of this host runs as the user {}\n", to.name());
    if to == Shared && facts.own_groups.is_none() && !facts.was_interrupted {
        plan.apply(facts.file_changes(to), "");
        plan.say("The broker and the agent already share an account\n");
    } else if facts.is_complete(to) {
        // The operator may have added a file.
        plan.apply(transfer_rights(to), report);
    } else {
        plan.add(Transaction {
            report,
            ..switch(facts, to)
        });
    }
    plan
}

fn switch(facts: &AccountFacts, to: AgentAccount) -> Transaction {
    let tasks = || [SWITCH].into_iter().chain(facts.running.iter().copied());
    let stop = || {
        facts
            .running
            .iter()
            .map(|unit| Change::units(UnitAction::Stop, &[unit]))
    };
    let start = || {
        [
            Change::ReloadSystemd,
            Change::units(UnitAction::Start, &facts.running),
        ]
    };
    let mut changes: Vec<_> = tasks()
        .map(Change::begin)
        .chain(stop())
        .chain(facts.file_changes(to))
        .collect();
    if to == Shared {
        changes.extend(
            facts
                .files
                .iter()
                .map(|(path, ..)| Change::RemoveIfEmpty(directory_of(path).into())),
        );
    }
    if to == Own || facts.own_groups.is_some() {
        changes.extend(transfer_rights(to));
    }
    let add = |id: u32| Change::AddToGroup {
        user: to.name().to_owned(),
        group: id.to_string(),
    };
    changes.extend(facts.missing_proc_group(to).map(add));
    changes.extend(start().into_iter().chain(tasks().map(Change::finish)));
    Transaction {
        changes,
        recovery: stop()
            .chain(transfer_rights(facts.current))
            .chain(start())
            .collect(),
        on_failure: OnFailure::StopWith(
            "the change was undone; see journalctl -u x2gobroker-agentd".to_owned(),
        ),
        ..Transaction::default()
    }
}

fn transfer_rights(account: AgentAccount) -> Vec<Change> {
    let [from, to] = [other(account), account].map(|account| account.name().to_owned());
    let mut changes = vec![
        Change::CreateAccounts("x2gobroker-agent.conf".to_owned()),
        Change::RemoveFromGroup {
            user: from.clone(),
            group: DATABASE_GROUP.to_owned(),
        },
    ];
    let transfer = |path: &str| Change::TransferFiles {
        path: path.into(),
        from: from.clone(),
        to: to.clone(),
    };
    changes.extend([AGENT_CONFIG, PASSWORD, IDENTITY, STATE].map(transfer));
    changes.push(Change::RestrictProgram {
        path: HELPER.to_owned(),
        group: to,
    });
    changes
}

fn other(account: AgentAccount) -> AgentAccount {
    if account == Own { Shared } else { Own }
}

/// Fails if something on this host needs the shared account.
pub(crate) async fn check_separable(host: &Host) -> Result<()> {
    let check = async {
        ensure!(
            !origin(host)?.uses_local_agent(),
            "with the query mode LOCAL, the broker runs the setuid program itself; use MESH"
        );
        check_sshd(host).await?;
        check_paths(host).await?;
        let accounts = host.text(SYSUSERS)?;
        ensure!(
            accounts.is_empty() || accounts.starts_with(HEADER),
            "your file {SYSUSERS} would be replaced"
        );
        let existing = passwd_entry(host, Own).await;
        ensure!(
            existing.is_none_or(|[.., shell]| shell.ends_with("nologin")),
            "the user {} exists, and has a shell",
            Own.name()
        );
        Ok(())
    };
    check
        .await
        .context("the agent can't have an account of its own")
}

async fn check_sshd(host: &Host) -> Result<()> {
    let name = Shared.name();
    let [uid, home, _] = passwd_entry(host, Shared)
        .await
        .with_context(|| format!("there is no user {name}"))?;
    let login = format!("user={name},host=localhost,addr=127.0.0.1");
    // An sshd that has never run can't tell.
    let printed = host.run(sshd::PROGRAM, &["-T", "-C", &login]).await;
    let settings = SshdSettings::parse(&printed.unwrap_or_default());
    ensure!(
        settings.value("AuthorizedKeysCommandUser") != Some(name),
        "sshd asks for keys as {name}; set AuthorizedKeysCommandUser x2gobroker-keys"
    );
    let patterns = settings
        .value("AuthorizedKeysFile")
        .unwrap_or(".ssh/authorized_keys");
    for pattern in patterns.split(' ') {
        let file = pattern
            .replace("%h/", "")
            .replace("%u", name)
            .replace("%U", &uid);
        let file = Path::new(&home).join(file);
        let is_key = |line: &str| !line.is_empty() && !line.starts_with('#');
        ensure!(
            !host.text(&file)?.lines().map(str::trim).any(is_key),
            "a legacy broker may call this server over SSH, with a key in {}; if none does, remove the keys",
            file.display()
        );
    }
    Ok(())
}

/// Root can't give away other paths: the broker may use them too.
async fn check_paths(host: &Host) -> Result<()> {
    if !host.exists(AGENT_CONFIG) {
        return Ok(());
    }
    let settings: toml::Table = host.run(AGENT_PROGRAM, &["--show-config"]).await?.parse()?;
    for (key, usual) in [
        ("identity", IDENTITY),
        ("state_directory", STATE),
        ("postgres_password_file", PASSWORD),
        ("agent_program", HELPER),
        ("keys_socket", "/run/x2gobroker-agent/keys.sock"),
        ("sessions_socket", "/run/x2gobroker-agent/sessions.sock"),
    ] {
        let value = settings.get(key).and_then(toml::Value::as_str);
        ensure!(
            value == Some(usual),
            "{key} in {AGENT_CONFIG} is not {usual}"
        );
    }
    Ok(())
}

/// Returns the user ID, the home and the shell of an account.
async fn passwd_entry(host: &Host, account: AgentAccount) -> Option<[String; 3]> {
    let line = host.run("getent", &["passwd", account.name()]).await.ok()?;
    let fields: Vec<_> = line.trim_end().split(':').collect();
    let [_, _, uid, _, _, home, shell] = fields[..] else {
        return None;
    };
    Some([uid, home, shell].map(str::to_owned))
}

/// The task in the journal.
const SWITCH: &str = "switch-account";
/// It may read x2goserver's session database.
const DATABASE_GROUP: &str = "x2gouser";
const HEADER: &str =
    "# Written by x2gobroker-setup --separate-accounts. To undo that, use --share-account.\n";

/// Overrides the packaged file, with which each update would add the broker to x2gouser again.
const SYSUSERS: &str = "/etc/sysusers.d/x2gobroker-agent.conf";
const ACCOUNTS: &str = r#"u x2gobroker-agent - "X2Go session broker, agent"
m x2gobroker-agent x2gouser
u x2gobroker-keys - "X2Go session broker, keys for sshd"
m x2gobroker-keys x2gobroker-agent
"#;

/// The last one decides [`AgentAccount::of_this_host`].
const DROP_INS: [(&str, &str); 6] = [
    (
        "sshd-settings.service",
        "[Service]\nGroup=x2gobroker-agent\n",
    ),
    ("task.socket", SOCKET),
    ("xpra.socket", SOCKET),
    ("agentd.service", SERVICE),
    ("xpra@.service", SERVICE),
    ("task@.service", SERVICE),
];
const SERVICE: &str = "[Service]\nUser=x2gobroker-agent\nGroup=x2gobroker-agent\n";
const SOCKET: &str = "[Socket]\nSocketUser=x2gobroker-agent\n";

/// In the order in which they stop. Processes keep their groups until they end, and sockets would start them again.
const RESTARTED: [&str; 7] = [
    "x2gobroker-daemon.socket",
    "x2gobroker-loadchecker.socket",
    "x2gobroker-daemon.service",
    "x2gobroker-loadchecker.service",
    "x2gobroker-agentd.service",
    "x2gobroker-task.socket",
    "x2gobroker-xpra.socket",
];

const PASSWORD: &str = "/etc/x2go/x2gobroker-agentd.pgpass";
const IDENTITY: &str = "/etc/x2go/pki/agent";
const STATE: &str = "/var/lib/x2gobroker-agent";
const HELPER: &str = "/usr/lib/x2go/x2gobroker-agent";
