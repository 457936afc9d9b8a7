//! How sshd of this server finds temporary keys: what its settings say, and a setting that makes it
//! read them.
//!
//! Debian's default lacks the file of these keys, and sshd runs only one `AuthorizedKeysCommand`,
//! which FreeIPA uses for the keys in its directory. In both cases, the agent installs keys, but users
//! still type their passwords.

mod demands;
mod penalties;
mod printed;
mod saved;
mod service;
mod transaction;
mod written;

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{anyhow, bail, ensure};
use nix::unistd::{User, geteuid};
use proto::{Code, KeyFile, Problem};
use runtime::AgentAccount;
use runtime::distribution::selinux_enforces;
use runtime::files::{FileState, directory_of, file_state, read_optional};
use runtime::pam_stack::{further_factors, reached_factors};

use super::KeysMode;
use super::requested::requested_files;
use super::socket::HELPER_ACCOUNT;
pub(crate) use demands::Demands;
pub(crate) use printed::Scope;
use printed::{HELPER, OWN_FILE, Settings, added_files, can_be_named};
use transaction::{SetupLock, Transaction, replace_file};
use written::Written;

/// What sshd is set up for.
#[derive(Debug)]
pub(crate) struct SshdSetup {
    pub(crate) mode: KeysMode,
    pub(crate) state_directory: PathBuf,
    /// The directory with the agent's certificate, and with the brokers that the CA lists.
    pub(crate) identity: PathBuf,
    /// The brokers in the configuration, as `HOST:PORT`.
    pub(crate) seeds: Vec<String>,
}

impl SshdSetup {
    /// Makes sshd find temporary keys in addition to those of the operator's present settings, and exempts the brokers
    /// from its penalties. Returns what was done, for the operator. If sshd does not accept the result, nothing changes.
    ///
    /// `key_files` come from root. sshd reads them for every account, so neither the agent nor a broker may choose one.
    pub(crate) async fn set_up(&self, key_files: &[KeyFile]) -> anyhow::Result<String> {
        ensure!(
            key_files.is_empty() || self.mode != KeysMode::Off,
            "--key-file has no effect with keys = \"off\" in the agent's configuration"
        );
        let lock = SetupLock::acquire().await?;
        let transaction = Transaction::begin(&lock)?;
        let mut outcome = update_own_file(self.mode, key_files).await;
        // sshd may have started while our file was withdrawn.
        let may_lack_file = transaction.overlaps_reload() && Path::new(OWN_FILE).exists();
        if self.mode != KeysMode::Off
            && let Ok(report) = &mut outcome
        {
            let exempted = self.exempt_brokers().await;
            *report += &exempted.unwrap_or_else(|error| format!("Note: {error:#}\n"));
        }
        if transaction.has_changes() || may_lack_file {
            transaction.reload().await?;
        } else {
            transaction.keep()?;
        }
        let mut report = outcome?;
        if self.mode != KeysMode::Off {
            let printed = printed::print_as_root(Scope::General).await?;
            if let Some(advice) = self.advice_for_unread_file(&printed) {
                bail!("{report}{advice}");
            }
            // This host may be a broker, too.
            let of_broker = reached_factors("x2gobroker");
            if let Some(text) = Revision::read().demands(&printed).skipped(&of_broker) {
                let remedy = Problem::new(Code::FactorSkipped, "").remedy;
                report += &format!(
                    "Note: {text}. Once keys are in use, x2gobrokerctl doctor checks the brokers. If it warns, {remedy}\n"
                );
            }
        }
        Ok(report)
    }

    /// Runs as root whenever the files of sshd or the brokers change. Keeps our files in line with them, and saves all
    /// settings for the agent. Returns what was done.
    pub(crate) async fn follow(&self) -> anyhow::Result<String> {
        let lock = SetupLock::acquire().await?;
        let mut outcome = Ok(String::new());
        // systemd does not report a change during this run.
        for _ in 0..MAX_ROUNDS {
            let before = Revision::read();
            let transaction = Transaction::begin(&lock)?;
            if Written::read(Path::new(OWN_FILE)).hidden().is_some() {
                outcome = update_own_file(self.mode, &[]).await;
            }
            if penalties::is_set_up() {
                let exempted = self.exempt_brokers().await;
                outcome = outcome.and_then(|report| Ok(report + &exempted?));
            }
            // The operator decides when sshd gets an edit, but may have been faster than this unit.
            if !transaction.has_changes() || transaction.has_pending_edits() {
                transaction.keep()?;
            } else if let Err(error) = transaction.reload().await {
                let _less_important = saved::store().await;
                return Err(error);
            }
            saved::store().await?;
            if Revision::read() == before {
                break;
            }
        }
        outcome
    }

    /// Tells the operator what to do if the agent reports a key file that sshd does not read.
    fn advice_for_unread_file(&self, printed: &str) -> Option<String> {
        if self.mode != KeysMode::Files {
            return None;
        }
        let settings = Settings::parse(printed);
        let requested = requested_files(&self.state_directory);
        let file = requested.iter().find(|file| !settings.reads(file))?;
        if !can_be_named(file.as_str()) {
            return Some(format!("{:#}", unnamed_file(file)));
        }
        Some(format!(
            "the agent reports temporary keys in {file}, which sshd does not read. If you have configured this file on \
             the brokers, run: x2gobroker-agentd --set-up-sshd --key-file FILE. Otherwise, don't add it: anyone who can \
             write it could log in"
        ))
    }

    async fn exempt_brokers(&self) -> anyhow::Result<String> {
        let brokers = penalties::brokers(&self.identity, &self.seeds).await;
        if !penalties::exempt(&brokers).await? {
            return Ok(String::new());
        }
        let file = penalties::FILE;
        Ok(format!(
            "Wrote {file}, so that sshd never locks out a broker\n"
        ))
    }
}

/// Returns whether sshd has no key command yet, and would run ours.
pub(crate) async fn can_ask_agent() -> bool {
    let is_roots_alone = |path: &Path| {
        path.metadata()
            .is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0)
    };
    let written = Written::read(Path::new(OWN_FILE));
    !selinux_enforces()
        && directory_of(Path::new(OWN_FILE)).is_dir()
        && Path::new(HELPER).ancestors().all(is_roots_alone)
        && written.block_without_keys(KeysMode::Command, &[]).is_none()
        && Settings::read()
            .await
            .is_ok_and(|settings| settings.command.is_empty())
}

/// Keeps the key files that earlier runs have added.
async fn update_own_file(mode: KeysMode, key_files: &[KeyFile]) -> anyhow::Result<String> {
    let before = read_optional(Path::new(OWN_FILE))?;
    let mut files: Vec<KeyFile> = added_files(&before).flat_map(KeyFile::parse).collect();
    let usual = (mode == KeysMode::Files).then(KeyFile::default);
    for file in key_files.iter().cloned().chain(usual) {
        if !files.contains(&file) {
            files.push(file);
        }
    }
    let (wanted, unnamed): (Vec<_>, Vec<_>) = files
        .into_iter()
        .partition(|file| can_be_named(file.as_str()));
    let additions = match write_additions(mode, &wanted).await {
        Ok(additions) => additions,
        Err(error) => return replace_file(OWN_FILE, &before).and(Err(error)),
    };
    let after = read_optional(Path::new(OWN_FILE))?;
    let mut report = String::new();
    if after != before {
        report = if after.is_empty() {
            format!("Removed {OWN_FILE}\n")
        } else {
            format!("Wrote {OWN_FILE}, so that users can log in with temporary keys\n")
        };
    }
    let problem = match unnamed.first() {
        Some(file) if mode == KeysMode::Files => Some(anyhow!("{:#}", unnamed_file(file))),
        _ => None,
    };
    match additions.err().or(problem) {
        Some(error) => bail!("{report}{error:#}"),
        None => Ok(report),
    }
}

/// Replaces our file by one that fits the operator's settings. The inner error tells why these allow none; then there
/// is no file that could weaken them. After the outer one, the caller has to restore the file.
async fn write_additions(mode: KeysMode, wanted: &[KeyFile]) -> anyhow::Result<anyhow::Result<()>> {
    // sshd tells the operator's values only while ours don't hide them. A running one notices nothing.
    if Path::new(OWN_FILE).exists() {
        replace_file(OWN_FILE, WITHDRAWN)?;
    }
    let lines = match Settings::read().await?.additions(mode, wanted) {
        Ok(lines) if !lines.is_empty() => lines,
        nothing_to_write => return replace_file(OWN_FILE, "").map(|()| nothing_to_write.map(drop)),
    };
    ensure!(
        mode != KeysMode::Command || User::from_name(HELPER_ACCOUNT)?.is_some(),
        "there is no account {HELPER_ACCOUNT}; run: systemd-sysusers"
    );
    let by_hand = format!(
        "sshd does not read {OWN_FILE}; write these lines at the top of /etc/ssh/sshd_config, and reload \
         sshd:\n{}",
        lines.trim_end()
    );
    ensure!(directory_of(Path::new(OWN_FILE)).is_dir(), by_hand);
    let sources = Written::read(Path::new(OWN_FILE)).sources(&lines);
    replace_file(OWN_FILE, &format!("{TITLE}{sources}{lines}"))?;
    let still_missing = Settings::read().await?.additions(mode, wanted);
    ensure!(still_missing.is_ok_and(|lines| lines.is_empty()), by_hand);
    Ok(Ok(()))
}

/// Returns a problem if our settings hide those of the operator, or if brokers have requested keys that sshd does
/// not find. `own_key` is a private key of the agent.
pub(crate) async fn check(
    mode: KeysMode,
    state_directory: &Path,
    own_key: &Path,
) -> Option<Problem> {
    let written = Written::read(Path::new(OWN_FILE));
    if let Some(what) = written.hidden() {
        let text = format!("{OWN_FILE} {what}");
        return Some(Problem::new(Code::KeysHidden, text));
    }
    if let Some(name) = written.harmful_name() {
        let text =
            format!("sshd ends connections because it does not understand {name} in {OWN_FILE}");
        return Some(Problem::new(Code::KeysHarmful, text));
    }
    let requested = requested_files(state_directory);
    if requested.is_empty() {
        return None;
    }
    if let Some(file) = requested.iter().find(|file| !can_be_named(file.as_str()))
        && mode == KeysMode::Files
    {
        return Some(unnamed_file(file));
    }
    check_in_force(mode, &requested, own_key).await.or_else(|| {
        let (path, block) = written.block_without_keys(mode, &requested)?;
        let path = path.display();
        let text = format!("users in \"{block}\" of {path} can't log in with temporary keys");
        Some(Problem::new(Code::KeysUnmatched, text))
    })
}

async fn check_in_force(mode: KeysMode, requested: &[KeyFile], own_key: &Path) -> Option<Problem> {
    match print(own_key, Scope::General).await {
        Ok(printed) => unfound_keys(&printed, mode, requested),
        // Without its directory, sshd does not run, which the steps of a login report.
        Err(error)
            if geteuid().is_root()
                && !format!("{error:#}").contains("privilege separation directory") =>
        {
            Some(Problem::new(Code::SshdUnknown, format!("{error:#}")))
        }
        // Without systemd, nothing saves the settings in files that only root can read.
        Err(error) => {
            let error = format!("{error:#}");
            tracing::debug!(error, "sshd does not tell its settings");
            None
        }
    }
}

/// Returns the settings of sshd. `own_key` is a private key of the agent.
pub(crate) async fn print(own_key: &Path, scope: Scope<'_>) -> anyhow::Result<String> {
    match printed::print(Some(own_key), scope).await {
        // Some files can be only for root, such as those of cloud-init.
        Err(error) if !geteuid().is_root() => saved::settings(scope).ok_or(error),
        printed => printed,
    }
}

/// Returns a note if this process can't find out all settings of sshd.
pub(crate) fn unreadable() -> Option<String> {
    if saved::read().is_some_and(|saved| !saved::has_blocks(&saved)) {
        return None;
    }
    let written = Written::read(Path::new(OWN_FILE));
    Some(format!(
        "the running agent can't read {}, so only doctor on this server checks the settings of sshd; to change \
         that, run: setfacl -R -m u:{}:rX /etc/ssh/sshd_config*",
        written.forbidden()?.display(),
        AgentAccount::of_this_host().name()
    ))
}

/// The files of sshd at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Revision {
    /// Their content. What root has saved stands for those that this process can't read.
    pub(crate) text: String,
    /// A set-up withdraws our file for a moment. What sshd says meanwhile is wrong, although the text ends up the same.
    folder: Option<FileState>,
    /// The modules with which its PAM service asks for more than a password.
    factors: BTreeSet<String>,
    /// Whether a right password reaches one of them.
    asks_for_factor: bool,
}

impl Revision {
    /// `printed` is the output of `sshd -T`.
    pub(crate) fn takes_password_alone(&self, printed: &str) -> bool {
        demands::takes_password_alone(printed, self.asks_for_factor)
    }

    /// `printed` is the output of `sshd -T`.
    pub(crate) fn demands(&self, printed: &str) -> Demands {
        Demands::of(printed, &self.text, &self.factors)
    }

    /// Returns whether the files are still the same, and no set-up is in the middle of its work.
    pub(crate) fn is_settled(&self) -> bool {
        let age = || {
            Path::new(OWN_FILE)
                .metadata()
                .ok()?
                .modified()
                .ok()?
                .elapsed()
                .ok()
        };
        let is_withdrawn =
            self.text.contains(WITHDRAWN) && age().is_some_and(|age| age < printed::RUN_TIMEOUT);
        !is_withdrawn && *self == Self::read()
    }

    pub(crate) fn read() -> Self {
        let own = Path::new(OWN_FILE);
        let folder = file_state(directory_of(own));
        let written = Written::read(own);
        let saved = written.forbidden().and_then(|_| saved::read());
        Self {
            text: written.all_text() + &saved.unwrap_or_default(),
            folder,
            factors: further_factors("sshd"),
            asks_for_factor: !reached_factors("sshd").is_empty(),
        }
    }
}

/// Returns a problem if sshd does not find the requested keys with the settings that it has printed.
pub(crate) fn unfound_keys(
    printed: &str,
    mode: KeysMode,
    requested: &[KeyFile],
) -> Option<Problem> {
    let settings = Settings::parse(printed);
    let cause = match mode {
        KeysMode::Files => {
            let unread = requested.iter().find(|file| !settings.reads(file))?;
            format!("sshd does not read {unread}, where temporary keys are installed")
        }
        KeysMode::Command if !settings.asks_agent() => {
            format!("sshd does not run {HELPER} for temporary keys")
        }
        KeysMode::Command if settings.command_user == [AgentAccount::of_this_host().name()] => {
            let text = format!("sshd runs {HELPER} as the agent, which could so give keys to root");
            return Some(Problem::new(Code::KeysAccount, text));
        }
        KeysMode::Command | KeysMode::Off => return None,
    };
    let text = format!("{cause}, so users must type their passwords");
    Some(Problem::new(Code::KeysUnread, text))
}

fn unnamed_file(file: &KeyFile) -> Problem {
    let text = format!(
        "brokers ask for keys in {file}, but sshd knows neither %G nor names with spaces or quotes; \
         users must type their passwords"
    );
    Problem::new(Code::KeysFileInvalid, text)
}

/// The text of our file while a set-up reads the operator's settings.
const WITHDRAWN: &str =
    "# Being rewritten. If this line stays, run: x2gobroker-agentd --set-up-sshd\n";

/// A change of our file takes a second round.
const MAX_ROUNDS: usize = 5;

const TITLE: &str = "# Written by x2gobroker-agentd --set-up-sshd, for temporary keys of the X2Go session \
                     broker.\n# sshd uses these values, not those of later files. While the agent runs, this file follows your changes to those.\n";
