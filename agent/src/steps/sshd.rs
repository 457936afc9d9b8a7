//! The steps [`Step::Sshd`] and [`Step::Keys`], from the settings that `sshd -T` prints.

mod algorithms;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::unistd::User;
use pki::LEAF_KEY;
use proto::screen::BrowserAccess;
use proto::sshd::SshdSettings;
use proto::{Code, KeyFile, PublicKey, Step, StepResult, Username};
use runtime::locked;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use super::limit::STEP_TIMEOUT;
use super::needs::Needs;
use super::ssh_methods::{self, Methods};
use super::sshd_rules::{self, ClientKeys, Conditions, NO_CLIENT_KEYS};
use super::{account, user_files};
use crate::config::Config;
use crate::host;
use crate::keys::requested::requested_files;
use crate::keys::sshd_settings::{Demands, Revision, Scope, Withheld};
use crate::keys::{KeysMode, sshd_settings};

/// Asks sshd, and remembers its general settings while its files stay the same.
#[derive(Debug)]
pub(super) struct Sshd {
    own_key: PathBuf,
    keys: KeysMode,
    state_directory: PathBuf,
    known: Mutex<Option<Arc<Known>>>,
    /// Permits to run sshd for a user.
    asking: Semaphore,
}

#[derive(Debug)]
struct Known {
    written: Revision,
    read_at: Instant,
    conditions: Conditions,
    /// What the methods of authentication depend on.
    conditions_of_methods: Conditions,
    /// None if sshd does not tell them, for example because only root can read a file.
    general: Option<SshdSettings>,
    demands: Demands,
    /// The local ports on which a password is enough from outside.
    password_ports: BTreeSet<u16>,
}

impl Sshd {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            own_key: config.file.identity.join(LEAF_KEY),
            keys: config.file.keys,
            state_directory: config.file.state_directory.clone(),
            known: Mutex::default(),
            asking: Semaphore::new(MAX_ASKING),
        }
    }

    pub(super) async fn refresh(&self) {
        let written = Revision::read();
        let is_current = self.known().is_some_and(|known| {
            let max_age = if known.general.is_some() {
                MAX_AGE
            } else {
                RETRY_AFTER
            };
            known.written == written && known.read_at.elapsed() < max_age
        });
        if is_current {
            return;
        }
        let general = self.ask(Scope::General).await;
        let mut password_ports = BTreeSet::new();
        for port in general
            .as_ref()
            .map(SshdSettings::ports)
            .unwrap_or_default()
        {
            let outside = self.ask(Scope::Outside(port)).await;
            if outside.is_some_and(|settings| written.takes_password_alone(&settings)) {
                password_ports.insert(port);
            }
        }
        if written != Revision::read() {
            return;
        }
        let known = Known {
            password_ports,
            conditions: Conditions::of(&written.text),
            conditions_of_methods: ssh_methods::conditions(&written.text),
            demands: written.demands(&general.clone().unwrap_or_default()),
            general,
            read_at: Instant::now(),
            written,
        };
        *locked(&self.known) = Some(Arc::new(known));
    }

    pub(super) fn is_known(&self) -> bool {
        self.known().is_some_and(|known| known.general.is_some())
    }

    pub(super) fn ports(&self) -> BTreeSet<u16> {
        let ports = self
            .known()
            .and_then(|known| known.general.as_ref().map(SshdSettings::ports));
        ports.unwrap_or_default()
    }

    pub(super) fn max_startups(&self) -> Option<usize> {
        self.known()?.general.as_ref()?.max_startups()
    }

    /// Returns a warning if temporary keys get around what sshd asks for, or are not enough for browsers.
    pub(super) fn factors(&self, needs: &Needs) -> Vec<StepResult> {
        let Some(known) = self.known().filter(|_| self.keys != KeysMode::Off) else {
            return Vec::new();
        };
        let skipped = needs
            .factors
            .as_ref()
            .and_then(|of_brokers| known.demands.skipped(of_brokers));
        let skipped = skipped.map(|mut text| {
            if needs.gives_keys_for_passwords() && known.demands.withheld() == Withheld::Everybody {
                text += "; so logins with a password get no temporary key";
            }
            Step::Keys.warning(Code::FactorSkipped, text)
        });
        let lacking = known
            .demands
            .beyond_key()
            .filter(|_| needs.browsers_have_only_keys);
        let lacking = lacking.map(|line| {
            let text = format!("sshd has \"{line}\", so browsers get no desktop with a key alone");
            Step::Keys.warning(Code::KeysInsufficient, text)
        });
        skipped.into_iter().chain(lacking).collect()
    }

    /// Returns why this user gets no temporary key after a login with a password alone.
    pub(super) async fn against_password(&self, user: &Username) -> Option<String> {
        let known = self.known()?;
        let mut withheld = known.demands.withheld();
        if known.conditions_of_methods == Conditions::OfUser && !user.as_str().contains(',') {
            // Waits, or a burst of logins would get around a `Match` block.
            let _permit = self.asking.acquire().await;
            if let Some(settings) = self.ask(Scope::User(user.as_str())).await {
                withheld = known.written.demands(&settings).withheld();
            }
        }
        match withheld {
            Withheld::Nobody => None,
            Withheld::Everybody => Some("sshd asks for a second factor".to_owned()),
            Withheld::Admins => {
                let account = account::look_up(user).await.0?;
                let groups = host::ask(move || logins::group_names(&account)).await??;
                let group = groups
                    .iter()
                    .find(|name| ADMIN_GROUPS.contains(&name.as_str()))?;
                Some(format!(
                    "sshd takes no passwords, and the user is in the group {group}"
                ))
            }
        }
    }

    /// Returns a warning if clients outside can get around the brokers' second factor.
    pub(super) fn exposed_password(&self, needs: &Needs) -> Option<StepResult> {
        let known = self.known()?;
        // A port on which sshd does not listen can be forwarded to any on which it does.
        let may_be_any = !needs.exposed_ports.is_subset(&self.ports());
        let mut ports = known.password_ports.iter();
        let port = ports.find(|port| may_be_any || needs.exposed_ports.contains(port))?;
        let text = format!(
            "brokers ask for a second factor, but sshd accepts the password alone from outside, on port {port}"
        );
        Some(Step::Sshd.warning(Code::SshdTakesPassword, text))
    }

    /// Assumes the defaults of sshd while its settings are unknown. Blocks briefly.
    pub(super) fn for_browsers(&self) -> BrowserAccess {
        let settings = self.known().and_then(|known| known.general.clone());
        algorithms::for_browsers(&settings.unwrap_or_default(), &self.own_key)
    }

    /// Returns whether sshd refuses the type of this key for X2Go Client, and accepts the other.
    pub(super) fn needs_other_type(&self, key: &PublicKey) -> bool {
        let accepted = self
            .known()
            .and_then(|known| known.general.as_ref().map(ClientKeys::of));
        let rsa = !key.is_rsa();
        accepted == Some(ClientKeys { rsa, ecdsa: !rsa })
    }

    pub(super) fn of_all_users(&self) -> StepResult {
        match self.unconditional() {
            Some(settings) => without_tunnel(&settings)
                .unwrap_or_else(|| Step::Sshd.passed("sshd allows a tunnel")),
            None => Step::Sshd.unknown(UNKNOWN),
        }
    }

    pub(super) async fn of_user(&self, account: &User) -> StepResult {
        let Some(settings) = self
            .settings_of(&account.name, |known| known.conditions)
            .await
        else {
            return Step::Sshd.unknown(UNKNOWN);
        };
        let mut groups = Vec::new();
        if settings.names_groups() {
            let account = account.clone();
            match host::ask(move || logins::group_names(&account))
                .await
                .flatten()
            {
                Some(found) => groups = found,
                None => return Step::Sshd.unknown("the groups of the user can't be looked up"),
            }
        }
        match settings.refusal(&account.name, &groups) {
            Some(keyword) => Step::Sshd.failed(
                Code::SshdRefuses,
                format!("{keyword} of sshd excludes the user"),
            ),
            None => without_tunnel(&settings)
                .unwrap_or_else(|| Step::Sshd.passed("sshd admits the user, with a tunnel")),
        }
    }

    /// Returns the result for a user whom sshd admits, and who needs no tunnel.
    pub(super) async fn of_browser_user(&self, user: &Username) -> StepResult {
        let Some(settings) = self
            .settings_of(user.as_str(), |known| known.conditions)
            .await
        else {
            return Step::Sshd.unknown(UNKNOWN);
        };
        match sshd_rules::against_commands(&settings) {
            Some(line) => forbidden_by(&line),
            None => Step::Sshd.passed("sshd admits the user, and browsers need no tunnel"),
        }
    }

    /// Returns a failure if sshd accepts none of these methods from any user.
    pub(super) fn without_method(&self, methods: &Methods) -> Option<StepResult> {
        self.refusal_of_all_users(methods)
            .as_deref()
            .map(lack_of_method)
    }

    /// Like [`Self::without_method`], for one user.
    pub(super) async fn without_method_for(
        &self,
        user: &Username,
        methods: &Methods,
    ) -> Option<StepResult> {
        let settings = self
            .settings_of(user.as_str(), |known| known.conditions_of_methods)
            .await?;
        methods
            .refusal(&settings, self.keys)
            .as_deref()
            .map(lack_of_method)
    }

    /// Only a warning, since other profiles and browsers may still work.
    pub(super) fn methods_of_profiles(&self, needs: &Needs) -> Option<StepResult> {
        let why = needs
            .methods
            .iter()
            .find_map(|methods| self.refusal_of_all_users(methods))?;
        let text = format!("X2Go Client can't log in with some session profile: {why}");
        Some(Step::Sshd.warning(Code::SshdLacksMethod, text))
    }

    fn refusal_of_all_users(&self, methods: &Methods) -> Option<String> {
        let known = self
            .known()
            .filter(|known| known.conditions_of_methods == Conditions::None)?;
        methods.refusal(known.general.as_ref()?, self.keys)
    }

    /// Users can still type their passwords, so this step never fails. Another check reports where sshd looks for keys.
    pub(super) fn keys_of_all_users(&self) -> StepResult {
        let refused = self
            .unconditional()
            .and_then(|settings| without_keys(&settings));
        refused
            .filter(|_| !self.key_files().is_empty())
            .unwrap_or_else(|| Step::Keys.unknown(UNKNOWN))
    }

    /// A broker's first request tells which file it uses.
    pub(super) fn ignores_keys(&self) -> bool {
        self.unconditional().is_some_and(|settings| {
            let unfound = sshd_settings::unfound_keys(&settings, self.keys, &self.key_files());
            sshd_rules::against_keys(&settings).is_some()
                || unfound.is_some_and(|problem| problem.code == Code::KeysUnread)
        })
    }

    pub(super) async fn keys_of(&self, user: &Username) -> StepResult {
        let requested = self.key_files();
        if requested.is_empty() {
            return Step::Keys.unknown("no temporary key was installed since the agent started");
        }
        let Some(settings) = self
            .settings_of(user.as_str(), |known| known.conditions)
            .await
        else {
            return Step::Keys.unknown(UNKNOWN);
        };
        without_keys(&settings).unwrap_or_else(|| {
            match sshd_settings::unfound_keys(&settings, self.keys, &requested) {
                Some(problem) => Step::Keys.warning(problem.code, problem.text),
                None => Step::Keys.passed("sshd finds temporary keys"),
            }
        })
    }

    /// Returns a warning if temporary keys go into homes, and don't work in the one with these findings.
    pub(super) fn keys_in_home(&self, findings: &str) -> Option<StepResult> {
        if self.keys != KeysMode::Files || !self.key_files().contains(&KeyFile::default()) {
            return None;
        }
        let settings = self.known().and_then(|known| known.general.clone());
        let is_strict = settings
            .is_none_or(|settings| settings.values("StrictModes").all(|value| value == "yes"));
        user_files::key_warning(findings, is_strict)
    }

    /// Returns the files in which brokers have asked for keys.
    fn key_files(&self) -> Vec<KeyFile> {
        if self.keys == KeysMode::Off {
            return Vec::new();
        }
        requested_files(&self.state_directory)
    }

    fn unconditional(&self) -> Option<SshdSettings> {
        let known = self
            .known()
            .filter(|known| known.conditions == Conditions::None)?;
        known.general.clone()
    }

    async fn settings_of(
        &self,
        user: &str,
        conditions: fn(&Known) -> Conditions,
    ) -> Option<SshdSettings> {
        let known = self.known().filter(|known| known.general.is_some())?;
        match conditions(&known) {
            Conditions::None => known.general.clone(),
            // A comma would begin another condition.
            Conditions::OfUser if !user.contains(',') => {
                let _permit = self.asking.try_acquire().ok()?;
                self.ask(Scope::User(user)).await
            }
            Conditions::OfUser | Conditions::OfConnection => None,
        }
    }

    async fn ask(&self, scope: Scope<'_>) -> Option<SshdSettings> {
        let settings = timeout(STEP_TIMEOUT, sshd_settings::print(&self.own_key, scope)).await;
        settings.ok()?.ok()
    }

    fn known(&self) -> Option<Arc<Known>> {
        locked(&self.known).clone()
    }
}

fn without_tunnel(settings: &SshdSettings) -> Option<StepResult> {
    sshd_rules::against_sessions(settings)
        .as_deref()
        .map(forbidden_by)
}

fn forbidden_by(line: &str) -> StepResult {
    let text = format!("sshd has \"{line}\", which X2Go does not work with");
    Step::Sshd.failed(Code::SshdForbidsSessions, text)
}

fn lack_of_method(why: &str) -> StepResult {
    Step::Sshd.failed(
        Code::SshdLacksMethod,
        format!("no way to log in is left: {why}"),
    )
}

fn without_keys(settings: &SshdSettings) -> Option<StepResult> {
    let text = match sshd_rules::against_keys(settings) {
        Some(line) => format!("sshd has \"{line}\", so users must type their passwords"),
        None if ClientKeys::of(settings).any() => return None,
        None => format!("{NO_CLIENT_KEYS}, so users of X2Go Client must type their passwords"),
    };
    Some(Step::Keys.warning(Code::KeysRefused, text))
}

/// The groups that have sudo on Debian, Enterprise Linux and Ubuntu.
const ADMIN_GROUPS: [&str; 3] = ["sudo", "wheel", "admin"];
const UNKNOWN: &str = "the settings of sshd depend on the connection, or only root can read them";
/// An update of sshd can change its defaults.
const MAX_AGE: Duration = Duration::from_secs(3600);
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// A run takes some 10 ms. Further logins in a burst go unchecked.
const MAX_ASKING: usize = 3;
