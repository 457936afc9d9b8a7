//! Whether the sshd of this server finds temporary keys, according to its settings.
//!
//! Debian's default lacks the file of these keys, and sshd runs only one `AuthorizedKeysCommand`,
//! which FreeIPA uses for the keys in its directory. In both cases, the agent installs keys, but users
//! still type their passwords.

mod demands;
pub(crate) mod printed;
pub(crate) mod saved;
pub(crate) mod written;

use std::collections::BTreeSet;
use std::path::Path;

use logins::pam_stack::{further_factors, reached_factors};
use nix::unistd::geteuid;
use proto::sshd::SshdSettings;
use proto::{Code, KeyFile, Problem};
use runtime::AgentAccount;
use runtime::files::{FileState, directory_of, file_state};

use super::KeysMode;
use super::requested::requested_files;
pub(crate) use demands::{Demands, Withheld};
pub(crate) use printed::Scope;
use printed::{HELPER, KeySettings, OWN_FILE, can_be_named};
use written::Written;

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
        Ok(settings) => unfound_keys(&settings, mode, requested),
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
pub(crate) async fn print(own_key: &Path, scope: Scope<'_>) -> anyhow::Result<SshdSettings> {
    match printed::print(own_key, scope).await {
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
    /// A set-up that fails is undone. What sshd says meanwhile is wrong, although the text ends up the same.
    folder: Option<FileState>,
    /// The modules with which its PAM service asks for more than a password.
    factors: BTreeSet<String>,
    /// Those of them that a right password reaches.
    reached: BTreeSet<String>,
}

impl Revision {
    pub(crate) fn takes_password_alone(&self, settings: &SshdSettings) -> bool {
        // Local accounts do not reach SSSD's factor.
        let asks_for_factor = self.reached.iter().any(|module| module != "pam_sss");
        demands::takes_password_alone(settings, asks_for_factor)
    }

    pub(crate) fn demands(&self, settings: &SshdSettings) -> Demands {
        Demands::of(settings, &self.text, &self.factors, &self.reached)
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
            reached: reached_factors("sshd"),
        }
    }
}

/// Returns a problem if sshd does not find the requested keys with these settings.
pub(crate) fn unfound_keys(
    settings: &SshdSettings,
    mode: KeysMode,
    requested: &[KeyFile],
) -> Option<Problem> {
    let settings = KeySettings::from(settings);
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

pub(crate) fn unnamed_file(file: &KeyFile) -> Problem {
    let text = format!(
        "brokers ask for keys in {file}, but sshd knows neither %G nor names with spaces or quotes; \
         users must type their passwords"
    );
    Problem::new(Code::KeysFileInvalid, text)
}
