//! Configuration of a broker replica.
//!
//! The keys are those of x2gobroker 0.0.4.3 (`x2gobroker.conf`, `defaults.conf`, the environment),
//! plus new ones in sections such as `[mesh]`, `[http]` and `[limits]`. All problems are collected,
//! each with its file and line. Only [`load`] reads files.

mod accounts;
mod address;
mod agents;
mod auth;
mod autologin;
mod branding;
mod brokers;
mod client_events;
mod color;
mod default_files;
pub mod edit;
mod frontends;
mod gateway;
mod http;
mod inspect;
pub mod keepalived;
mod keys;
pub mod load;
mod mesh;
mod names;
mod operators;
mod origin;
mod own_parts;
mod own_settings;
mod process;
mod raw;
mod revisions;
mod scripts;
mod shared;
mod ssh;
mod zeroconf;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use crate::config_keys::SSH_SOCKET;
pub use accounts::{AccountsConfig, MAX_RULES as MAX_LOGIN_RULES};
pub use address::HostAndPort;
pub use agents::LegacyAgentsConfig;
pub use auth::{AuthConfig, AuthIdConfig, BackendAuth, FailureLimits, HttpsGetConfig, Mechanism};
pub use autologin::{AutologinConfig, KeyType};
pub use branding::{Branding, Logo};
pub use brokers::{MAX_BROKERS, NamedBroker};
pub use client_events::{ClientConfig, ClientEvents, Offered};
pub use color::Color;
pub use frontends::{FrontendConfig, LoginMethods, PublicKeysConfig, Refusal};
pub use gateway::{GatewayConfig, GatewayLogin, GatewayTls, SessionAddress, SessionUrl};
pub use http::{HttpConfig, HttpsConfig, Location, UnixSocketConfig};
pub use keys::PROSE;
pub use mesh::{GossipTiming, MESH_PORT, MeshConfig};
pub use operators::OperatorsConfig;
pub use own_parts::OwnPart;
pub use own_settings::{Digest, OwnSettings};
pub use process::ProcessConfig;
pub use revisions::{PublishedFile, PublishedRevisions, REVISIONS_FILE};
pub(crate) use shared::source_file;
pub use shared::{BROKER_FOLDER, PAM_FILE, files_below, pam_access_files};
pub use ssh::{SSHD_RULES_FILE, SshConfig, sshd_rules};
pub use zeroconf::ZeroconfConfig;

use crate::config_keys::ENV;
use crate::ini::{Ini, Problem};
use crate::profiles::{AgentQueryMode, NamesOfKey, PlainValues};
use crate::scripts::ScriptsConfig;
use crate::telemetry::audit::AuditTarget;
use origin::Origin;
use raw::RawConfig;

/// The configuration of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// User, group and log level.
    pub process: ProcessConfig,
    pub mesh: MeshConfig,
    /// Addresses for clients.
    pub http: HttpConfig,
    pub auth: BackendAuth,
    /// The socket of the authservice, which runs PAM.
    pub authservice_socket: PathBuf,
    /// Group memberships and account mappings.
    pub accounts: AccountsConfig,
    pub frontends: FrontendConfig,
    /// The backend with the session profiles of a file.
    pub inifile: InifileConfig,
    /// The backend with one built-in session profile.
    pub zeroconf: ZeroconfConfig,
    /// Login to X2Go servers with temporary keys.
    pub autologin: AutologinConfig,
    /// Extensions of the client protocol.
    pub clients: ClientConfig,
    pub limits: LimitsConfig,
    /// Hook scripts of the operator.
    pub scripts: ScriptsConfig,
    /// Socket for clients that connect through SSH.
    pub ssh: SshConfig,
    /// What this broker does not share with the others.
    pub own_parts: Vec<OwnPart>,
    /// The address for monitoring.
    pub status: Option<SocketAddr>,
    /// `None` if there is no operator page.
    pub operators: Option<OperatorsConfig>,
    pub brokers: Vec<NamedBroker>,
    pub audit: AuditTarget,
    /// Zero if the history is not stored.
    pub keep_history: Duration,
    pub gateway: GatewayConfig,
    /// The users that these settings name.
    pub names: Arc<[NamesOfKey]>,
}

/// The backend `inifile`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InifileConfig {
    /// Whether the backend is enabled. If not, clients get 404.
    pub enabled: bool,
    pub session_profiles: PathBuf,
    /// How agents are queried, unless a profile sets its own mode.
    pub query_mode: AgentQueryMode,
    pub legacy_agents: LegacyAgentsConfig,
    /// Format of values in the plain profile list.
    pub plain_values: PlainValues,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitsConfig {
    /// Maximum number of open connections of all clients.
    pub max_connections: u32,
    /// Maximum number of open connections from one address.
    pub max_connections_per_client: u32,
    /// Maximum time from the first to the last byte of a request.
    pub request_timeout: Duration,
    /// Maximum time that a connection stays open without a request.
    pub idle_timeout: Duration,
}

impl Config {
    /// Returns why the gateway can't start with the broker's settings.
    #[must_use]
    pub fn gateway_conflict(&self) -> Option<&'static str> {
        let auth = &self.auth.inifile;
        if self.gateway.login != Some(GatewayLogin::Broker) {
            None
        } else if auth.mechanism == Mechanism::None {
            Some("login = broker needs an auth-mech in [broker_inifile] that checks passwords")
        } else {
            auth.require_authid.then_some(
                "login = broker would get around require-cookie, since xpra clients send no cookie; if a \
                 password is enough for them, give the gateway a file without that key (--config-file)",
            )
        }
    }

    /// Returns the differences to a new configuration that a running broker does not apply.
    pub fn changes_for_a_restart(&self, new: &Self) -> impl Iterator<Item = &'static str> + use<> {
        let authservice = self.authservice_socket != new.authservice_socket;
        let differing = [
            ("X2GOBROKER_DEBUG", self.process.debug != new.process.debug),
            ("[mesh]", self.mesh != new.mesh),
            ("[limits]", self.limits != new.limits),
            ("where clients connect", self.http != new.http),
            ("[brokers]", self.brokers != new.brokers),
            ("[ssh]", self.ssh != new.ssh),
            ("[status]", self.status != new.status),
            ("[operators]", self.operators != new.operators),
            ("audit-log", self.audit != new.audit),
            ("keep-history", self.keep_history != new.keep_history),
            ("X2GOBROKER_AUTHSERVICE_SOCKET", authservice),
        ];
        differing
            .into_iter()
            .filter_map(|(what, differs)| differs.then_some(what))
    }

    /// Parses the texts of `x2gobroker.conf` and `defaults.conf`, and the environment. Returns all
    /// problems; after an error, the configuration has defaults in place of invalid values, and must
    /// not be used.
    fn parse(origin: &Origin, config_text: &str, defaults_text: &str) -> (Self, Vec<Problem>) {
        let (config, mut problems) = Ini::parse_settings(&origin.config_file, config_text, PROSE);
        let (defaults, more) = Ini::parse_settings(&origin.defaults_file, defaults_text, PROSE);
        problems.extend(more);
        let mut raw = RawConfig::new(origin, &config, &defaults);
        let built = Self::build(&mut raw);
        problems.extend(raw.problems);
        problems.extend(keys::without_effect(origin, &config, &defaults));
        problems.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        // Report a key only once if several parts read it.
        problems.dedup();
        (built, problems)
    }

    fn build(raw: &mut RawConfig<'_>) -> Self {
        let process = ProcessConfig::build(raw);
        let http = HttpConfig::build(raw);
        let inifile = InifileConfig::build(raw);
        Self {
            mesh: MeshConfig::build(raw),
            own_parts: raw.list("global", "keep-own", OwnPart::parse),
            auth: BackendAuth::build(raw),
            authservice_socket: raw.text(ENV, "X2GOBROKER_AUTHSERVICE_SOCKET").into(),
            accounts: AccountsConfig::build(raw),
            frontends: FrontendConfig::build(raw, &process, &inifile.legacy_agents),
            zeroconf: ZeroconfConfig::build(raw),
            autologin: AutologinConfig::build(raw),
            clients: ClientConfig::build(raw),
            limits: LimitsConfig::build(raw),
            scripts: scripts::scripts(raw),
            ssh: SshConfig::build(raw),
            status: raw.address_or_off("status", "bind"),
            operators: OperatorsConfig::build(raw, http.https.is_some()),
            brokers: brokers::named(raw),
            audit: raw.parse("global", "audit-log", audit_target),
            keep_history: units::keep_history(raw),
            gateway: GatewayConfig::build(raw),
            names: names::names(raw),
            process,
            http,
            inifile,
        }
    }
}

impl InifileConfig {
    fn build(raw: &mut RawConfig<'_>) -> Self {
        let default_profiles = raw.text(ENV, "X2GOBROKER_SESSIONPROFILES");
        Self {
            enabled: raw.flag("broker_inifile", "enable"),
            session_profiles: raw
                .path("broker_inifile", "session-profiles")
                .unwrap_or_else(|| default_profiles.into()),
            query_mode: raw.parse("broker_inifile", "agent-query-mode", AgentQueryMode::parse),
            legacy_agents: LegacyAgentsConfig::build(raw),
            // X2Go Client misreads some values in the format of x2gobroker 0.0.4.3, which is `raw`.
            plain_values: raw.choice(
                "global",
                "plain-values",
                &[("quoted", PlainValues::Quoted), ("raw", PlainValues::Raw)],
            ),
        }
    }
}

impl LimitsConfig {
    fn build(raw: &mut RawConfig<'_>) -> Self {
        let per_client = "max-connections-per-client";
        Self {
            max_connections: raw.number("limits", "max-connections", 1..=1_000_000),
            max_connections_per_client: raw.number("limits", per_client, 1..=1_000_000),
            request_timeout: raw.seconds("limits", "request-timeout", 1..=3600),
            idle_timeout: raw.seconds("limits", "idle-timeout", 1..=3600),
        }
    }
}

/// Parses `log`, `off`, or an absolute path.
fn audit_target(text: &str) -> Result<AuditTarget, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "log" => Ok(AuditTarget::Log),
        "off" => Ok(AuditTarget::Off),
        _ if text.starts_with('/') => Ok(AuditTarget::File(text.into())),
        _ => Err("this is neither log, off nor an absolute path"),
    }
}

#[cfg(test)]
mod tests;
mod units;
