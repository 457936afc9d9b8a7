//! The configuration in force: a snapshot of the settings and session profiles of a broker, which
//! [`reload`] replaces when their files change.
//!
//! Each request uses one snapshot, so that a reload never mixes old and new files within a request.

pub mod client_names;
pub mod labelled_hosts;
mod last_good;
pub mod listed_names;
mod primary_groups;
pub mod reload;
mod writing;

use std::path::PathBuf;
use std::sync::Arc;

use proto::operator::ConfigState;
use runtime::files::{FileState, file_state};
use tokio::sync::watch;

use crate::access::names::ListedNames;
use crate::config::{
    AccountsConfig, AuthConfig, AutologinConfig, ClientConfig, Config, FrontendConfig,
    LegacyAgentsConfig, SshConfig,
};
use crate::farm::names::ServerAddress;
use crate::profiles::{self, AgentQueryMode, DEFAULT_SSH_PORT, NamesOfKey, SessionProfiles};
use crate::scripts::ScriptsConfig;

/// All settings that a reload can change.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Settings of the front ends, including the default backend.
    pub frontends: FrontendConfig,
    /// Only for checks: the socket keeps the settings that it had at the start.
    pub(crate) ssh: SshConfig,
    /// The backend `inifile`, if enabled.
    inifile: Option<Backend>,
    /// The backend `zeroconf`, if enabled.
    zeroconf: Option<Backend>,
    /// The users that `x2gobroker.conf` names.
    names: Arc<[NamesOfKey]>,
    /// Whether some settings or profiles in the files can't be used. The last good ones stay in use, or a
    /// profile is hidden.
    pub are_old: bool,
    /// Whether the files have changes that take effect only at a start.
    needs_restart: bool,
    /// The files, as they were when they were read.
    read_from: Vec<(PathBuf, Option<FileState>)>,
}

/// Receiver of the current settings.
pub type SettingsWatch = watch::Receiver<Arc<Settings>>;

/// A source of session profiles with its authentication settings. The last part of a URL such as
/// `/plain/inifile` selects it.
#[derive(Clone, Debug)]
pub struct Backend {
    pub auth: Arc<AuthConfig>,
    /// How agents are queried, unless a profile sets its own mode.
    pub query_mode: AgentQueryMode,
    pub legacy_agents: Arc<LegacyAgentsConfig>,
    /// Login to X2Go servers with temporary keys.
    pub autologin: AutologinConfig,
    /// Extensions of the client protocol.
    pub clients: ClientConfig,
    pub profiles: Arc<SessionProfiles>,
    /// Whom the names in ACLs and in `[logins]` mean; None until the first lookups have ended.
    pub names: Option<Arc<ListedNames>>,
    /// Group memberships and account mappings.
    pub accounts: Arc<AccountsConfig>,
    pub scripts: Arc<ScriptsConfig>,
    /// The only server of this backend, if it is fixed. Clients get it for every profile, without
    /// asking an agent.
    pub fixed_server: Option<ServerAddress>,
}

impl Settings {
    /// Extracts the reloadable settings from a configuration, and adds the profiles.
    pub fn new(config: &Config, profiles: Arc<SessionProfiles>) -> Self {
        let inifile = Backend {
            auth: Arc::new(config.auth.inifile.clone()),
            query_mode: config.inifile.query_mode,
            legacy_agents: Arc::new(config.inifile.legacy_agents.clone()),
            autologin: config.autologin.clone(),
            clients: config.clients,
            profiles,
            names: None,
            accounts: Arc::new(config.accounts.clone()),
            scripts: Arc::new(config.scripts.clone()),
            fixed_server: None,
        };
        let zeroconf = config.zeroconf.enabled.then(|| Backend {
            auth: Arc::new(config.auth.zeroconf.clone()),
            query_mode: AgentQueryMode::None,
            profiles: Arc::new(profiles::zeroconf(&config.zeroconf.desktop_shell)),
            fixed_server: Some(ServerAddress {
                host: "localhost".to_owned(),
                port: DEFAULT_SSH_PORT,
            }),
            ..inifile.clone()
        });
        Self {
            frontends: config.frontends.clone(),
            ssh: config.ssh.clone(),
            inifile: config.inifile.enabled.then_some(inifile),
            zeroconf,
            names: Arc::clone(&config.names),
            are_old: false,
            needs_restart: false,
            read_from: Vec::new(),
        }
    }

    /// Blocks briefly.
    pub(crate) fn state(&self) -> ConfigState {
        let has_changed = self
            .read_from
            .iter()
            .any(|(path, state)| file_state(path) != *state);
        if has_changed || self.read_from.is_empty() || !self.knows_names() {
            ConfigState::Loading
        } else if self.are_old {
            ConfigState::Unusable
        } else if self.needs_restart {
            ConfigState::NeedsRestart
        } else {
            ConfigState::Current
        }
    }

    pub(crate) fn uses_pam(&self) -> bool {
        self.inifile
            .iter()
            .chain(&self.zeroconf)
            .any(|backend| backend.auth.uses_pam())
    }

    /// Returns the backend with this name, or the default backend for an empty name. Returns `None`
    /// if it is unknown or disabled.
    pub fn backend(&self, name: &str) -> Option<&Backend> {
        let name = match name {
            "" => self.frontends.default_backend.as_str(),
            name => name,
        };
        match name {
            "inifile" => self.inifile.as_ref(),
            "zeroconf" => self.zeroconf.as_ref(),
            _ => None,
        }
    }

    /// Whether a backend with this name exists, enabled or not.
    pub fn knows_backend(&self, name: &str) -> bool {
        matches!(name, "" | "inifile" | "zeroconf")
    }

    /// Returns the settings with other session profiles for the backend `inifile`.
    fn with_profiles(&self, profiles: Arc<SessionProfiles>) -> Self {
        let mut settings = self.clone();
        if let Some(inifile) = &mut settings.inifile {
            inifile.profiles = profiles;
        }
        settings
    }

    /// Returns the settings with the meanings of the names in them.
    fn with_names(&self, names: &Arc<ListedNames>) -> Self {
        let mut settings = self.clone();
        let backends = [&mut settings.inifile, &mut settings.zeroconf];
        for backend in backends.into_iter().flatten() {
            backend.names = Some(Arc::clone(names));
        }
        settings
    }

    /// Whether the names in ACLs were looked up.
    pub fn knows_names(&self) -> bool {
        self.inifile
            .as_ref()
            .is_none_or(|backend| backend.names.is_some())
    }

    /// Returns the session profiles of the backend `inifile`, or `None` if it is disabled.
    pub fn profiles(&self) -> Option<&Arc<SessionProfiles>> {
        self.inifile.as_ref().map(|backend| &backend.profiles)
    }
}
