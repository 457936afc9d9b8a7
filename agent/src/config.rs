//! Configuration of the agent.
//!
//! [`RawConfig`] is the file, [`Config`] the checked result. All problems of a file are
//! reported together, each with its key.

mod raw;
mod session_limits;

use std::fmt;
use std::io::Read as _;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use gossip::Settings;
use proto::logins::{LoginRule, LoginRules};
use proto::{Code, Labels, NodeId, Problem};
use runtime::files::MAX_FILE_BYTES;
use serde::Deserialize as _;
use times::parse_duration;
use tokio::runtime::Handle;
use toml::de::DeTable;

use crate::host;
use crate::host::load::{MAX_MHZ, MIN_MHZ};
use crate::inventory::PostgresAccess;
pub use raw::{CONFIG_KEYS, Expiry, KEYS_SOCKET, RawConfig, SESSIONS_SOCKET};
pub use session_limits::SessionLimits;

/// A valid configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The file. Use the fields of this type instead of those with the same name.
    pub file: RawConfig,
    pub node: NodeId,
    /// Address to listen on. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// Address that other members connect to. Port 0 stands for the port of `listen`. None: the gossip
    /// finds it.
    pub advertise: Option<SocketAddr>,
    /// The brokers, as `HOST:PORT`.
    pub seeds: Vec<String>,
    pub names: Vec<NodeId>,
    pub labels: Labels,
    pub session_database: PathBuf,
    /// Socket of the units in which the setuid program runs. `None`: as children of the agent.
    pub task_socket: Option<PathBuf>,
    pub gossip: Settings,
    pub logins: LoginRules,
    pub suspended_limits: SessionLimits,
    pub idle_limits: SessionLimits,
}

/// Why the configuration can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("the configuration {} can't be read; x2gobroker-join creates it", path.display())]
    Unreadable {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("the configuration {} is larger than {} MB", path.display(), MAX_FILE_BYTES >> 20)]
    TooLarge { path: PathBuf },
    #[error("the configuration {} is not UTF-8; save it as UTF-8", path.display())]
    Encoding {
        path: PathBuf,
        source: std::str::Utf8Error,
    },
    #[error("the configuration {} can't be parsed", path.display())]
    Syntax {
        path: PathBuf,
        source: Box<toml::de::Error>,
    },
    #[error("the configuration is wrong\n  {}", problems.0.join("\n  "))]
    Invalid { problems: Problems },
}

impl ConfigError {
    pub(crate) fn in_one_line(&self) -> String {
        one_line(&runtime::chain_text(self))
    }
}

/// Joins the lines of an error. Syntax errors also have lines that only draw a frame and a marker.
pub(crate) fn one_line(error: &str) -> String {
    let has_content = |line: &&str| !line.chars().all(|c| "|^ ".contains(c));
    Vec::from_iter(error.lines().map(str::trim).filter(has_content)).join("; ")
}

/// All problems of a configuration, each with its key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems(Vec<String>);

/// Defaults that depend on the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostDefaults {
    /// Host name, or the one from before a rename.
    pub node: Option<NodeId>,
    /// x2goserver's session database.
    pub session_database: Option<PathBuf>,
}

impl Config {
    /// Returns what the agent needs to read a PostgreSQL session database.
    pub fn postgres_access(&self, runtime: Handle) -> PostgresAccess {
        PostgresAccess {
            node: self.node.clone(),
            password_file: self.file.postgres_password_file.clone(),
            runtime,
        }
    }
}

impl HostDefaults {
    /// Reads the defaults from the operating system.
    pub fn of_this_host() -> Self {
        Self {
            node: host::name(),
            session_database: host::session_database(),
        }
    }
}

impl RawConfig {
    /// Reads the configuration file. Also returns a warning for each unknown key, which has no effect: a
    /// file for another version must not stop the agent.
    pub fn read(path: &Path) -> Result<(Self, Vec<Problem>), ConfigError> {
        let bytes = read_limited(path).map_err(|source| ConfigError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        if bytes.len() > MAX_FILE_BYTES {
            return Err(ConfigError::TooLarge {
                path: path.to_owned(),
            });
        }
        let text = std::str::from_utf8(&bytes).map_err(|source| ConfigError::Encoding {
            path: path.to_owned(),
            source,
        })?;
        // Text that was copied from web pages has no-break spaces, which TOML does not allow.
        let text = text.replace('\u{a0}', " ");
        let syntax_error = |mut error: toml::de::Error| {
            // So that its message shows the line.
            error.set_input(Some(&text));
            ConfigError::Syntax {
                path: path.to_owned(),
                source: Box::new(error),
            }
        };
        let table = DeTable::parse(&text).map_err(syntax_error)?;
        let mut warnings = Vec::new();
        let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        for key in table.get_ref().keys() {
            let name = key.get_ref();
            if !is_config_key(name) {
                let line = 1 + line_ends.partition_point(|end| *end < key.span().start);
                let remedy = match runtime::nearest(name, CONFIG_KEYS.iter().map(|(key, _)| *key)) {
                    Some(near) => format!("did you mean {near}?"),
                    None => "correct or remove it".to_owned(),
                };
                let text = format!("{name} is not known, so it has no effect; {remedy}");
                let problem = Problem {
                    line: u32::try_from(line).ok(),
                    ..Problem::new(Code::SettingUnknown, text).in_file(path)
                };
                warnings.push(problem);
            }
        }
        let config = Self::deserialize(toml::Deserializer::from(table)).map_err(syntax_error)?;
        Ok((config, warnings))
    }

    /// Validates the configuration, and applies the defaults of the host.
    pub fn check(self, host: HostDefaults) -> Result<Config, ConfigError> {
        let mut problems = Problems::default();
        match self.checked(host, &mut problems) {
            Some(config) if problems.0.is_empty() => Ok(config),
            _ => Err(ConfigError::Invalid { problems }),
        }
    }

    /// Adds all problems. None if a required value is missing because of them.
    fn checked(self, host: HostDefaults, problems: &mut Problems) -> Option<Config> {
        let node = match self.node.as_deref() {
            Some(name) if !name.is_empty() => problems.catch("node", NodeId::parse(name)),
            _ => problems.catch(
                "node",
                host.node
                    .ok_or("this host's name is not valid, so it must be set"),
            ),
        };
        let listen = problems.catch(
            "listen",
            self.listen
                .parse::<SocketAddr>()
                .map_err(|_invalid| format!("{:?} is not ADDRESS:PORT", self.listen)),
        );
        let advertise = self.advertise.as_deref().filter(|text| !text.is_empty());
        let advertise =
            advertise.and_then(|text| problems.catch("advertise", parse_advertise(text)));
        let seeds = problems.parse_list("seeds", &self.seeds, with_port, MAX_SEEDS);
        let names = problems.parse_list("names", &self.names, NodeId::parse, MAX_NAMES);
        for (key, path) in [
            ("identity", &self.identity),
            ("state_directory", &self.state_directory),
            ("agent_program", &self.agent_program),
            ("keys_socket", &self.keys_socket),
            ("sessions_socket", &self.sessions_socket),
            ("x2gosql", &self.x2gosql),
            ("postgres_password_file", &self.postgres_password_file),
        ]
        .into_iter()
        .chain(
            self.notice_program
                .iter()
                .map(|path| ("notice_program", path)),
        ) {
            if !path.is_absolute() {
                problems.add(key, format!("{:?} is not an absolute path", path.display()));
            }
        }
        let session_database = problems.catch(
            "session_database",
            self.session_database
                .clone()
                .or(host.session_database)
                .ok_or("there is no user x2gouser, so it must be set"),
        );
        if let Some(mhz) = self.capacity_mhz
            && !(MIN_MHZ..=MAX_MHZ).contains(&mhz)
        {
            let range = format!("{mhz} is not between {MIN_MHZ} and {MAX_MHZ}");
            problems.add("capacity_mhz", range);
        }
        if self.max_sessions == Some(0) {
            let remedy = "0 would admit no session; without this key, there is no limit";
            problems.add("max_sessions", remedy);
        }
        // Lines that are added at the end of the file belong to its last table.
        for (table, entries) in [
            ("logins", &self.logins),
            ("labels", &self.labels),
            ("suspended_session_limits", &self.suspended_session_limits),
            ("idle_session_limits", &self.idle_session_limits),
        ] {
            for key in entries.keys() {
                if is_config_key(key) {
                    let remedy = format!("{key} does not belong here; move it above [{table}]");
                    problems.add(table, remedy);
                }
            }
        }
        let mut logins = LoginRules::default();
        for (users, accounts) in &self.logins {
            if let Some(rule) = problems.catch("logins", LoginRule::parse(users, accounts)) {
                logins.add(rule);
            }
        }
        let mut labels = Labels::default();
        for (key, value) in &self.labels {
            problems.catch("labels", labels.add(key, value));
        }
        let suspended_limits = self.suspended_limits(problems);
        let idle_limits = self.idle_limits(problems);
        let timing = match self.gossip.as_str() {
            "lan" => Ok(Settings::lan()),
            "local" => Ok(Settings::local()),
            other => Err(format!("{other:?} is neither lan nor local")),
        };
        let gossip = problems.catch("gossip", timing);
        Some(Config {
            file: self,
            node: node?,
            listen: listen?,
            advertise,
            seeds,
            names,
            labels,
            session_database: session_database?,
            task_socket: None,
            gossip: gossip?,
            logins,
            suspended_limits,
            idle_limits,
        })
    }

    fn idle_limits(&self, problems: &mut Problems) -> SessionLimits {
        let mut limits = SessionLimits::default();
        if let Some(text) = &self.idle_session_limit {
            let limit = problems.catch("idle_session_limit", parse_limit(text));
            limits.usual = limit.map(|limit| limit.unwrap_or(SessionLimits::OFF));
        }
        for (whose, text) in &self.idle_session_limits {
            let added = parse_limit(text).and_then(|limit| limits.add(whose, limit));
            problems.catch("idle_session_limits", added);
        }
        limits
    }

    fn suspended_limits(&self, problems: &mut Problems) -> SessionLimits {
        let mut limits = SessionLimits::default();
        if let Some(text) = &self.suspended_session_limit {
            let limit = problems.catch("suspended_session_limit", parse_limit(text));
            limits.usual = limit.map(|limit| limit.unwrap_or(SessionLimits::OFF));
        }
        if let Some(text) = &self.suspended_session_limit_if_full {
            let limit = problems.catch("suspended_session_limit_if_full", parse_limit(text));
            limits.if_full = limit.flatten();
        }
        let notice = &self.suspended_session_notice;
        let notice = parse_duration(notice).ok_or_else(|| format!("{notice:?} {NO_DURATION}"));
        if let Some(notice) = problems.catch("suspended_session_notice", notice) {
            limits.notice = notice;
        }
        for (whose, text) in &self.suspended_session_limits {
            let added = parse_limit(text).and_then(|limit| limits.add(whose, limit));
            problems.catch("suspended_session_limits", added);
        }
        limits
    }
}

/// Reads at most one byte more than a file may have.
fn read_limited(path: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(MAX_FILE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Parses a limit of suspended sessions. None for `off`.
fn parse_limit(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    match parse_duration(text) {
        Some(limit) if !limit.is_zero() => Ok(Some(limit)),
        _ => Err(format!("{text:?} {NO_DURATION}")),
    }
}

const NO_DURATION: &str = "is not a duration such as 14d or 12h";

/// Returns whether this is a key of the configuration file.
fn is_config_key(name: &str) -> bool {
    CONFIG_KEYS.iter().any(|(key, _)| *key == name)
}

fn parse_advertise(text: &str) -> Result<SocketAddr, String> {
    match text.parse::<SocketAddr>() {
        Ok(address) if !address.ip().is_unspecified() => Ok(address),
        _ => Err(format!("{text:?} is not ADDRESS:PORT of this host")),
    }
}

/// Adds the default port to `HOST`. Keeps the port of `HOST:PORT` and `[ADDRESS]:PORT`.
pub(crate) fn with_port(seed: &str) -> Result<String, String> {
    let wrong = || format!("{seed:?} is not HOST or HOST:PORT");
    if let Ok(address) = seed.parse::<SocketAddr>() {
        return Ok(address.to_string());
    }
    if let Ok(address) = seed.parse::<IpAddr>() {
        return Ok(SocketAddr::new(address, BROKER_PORT).to_string());
    }
    let (host, port) = match seed.rsplit_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_invalid| wrong())?),
        None => (seed, BROKER_PORT),
    };
    if port == 0 {
        return Err(wrong());
    }
    let host = NodeId::parse(host).map_err(|_invalid| wrong())?;
    Ok(format!("{host}:{port}"))
}

impl Problems {
    fn add(&mut self, key: &str, what: impl fmt::Display) {
        self.0.push(format!("{key}: {what}"));
    }

    /// Returns the value of a key, or adds its error.
    fn catch<T, E: fmt::Display>(&mut self, key: &str, value: Result<T, E>) -> Option<T> {
        match value {
            Ok(value) => Some(value),
            Err(error) => {
                self.add(key, error);
                None
            }
        }
    }

    /// Returns the valid items of a list, and adds the errors of the others. Allows at most `max` items.
    fn parse_list<T, E: fmt::Display>(
        &mut self,
        key: &str,
        items: &[String],
        parse: fn(&str) -> Result<T, E>,
        max: usize,
    ) -> Vec<T> {
        if items.len() > max {
            self.add(key, format!("more than {max}"));
        }
        let mut valid = Vec::new();
        for item in items {
            valid.extend(self.catch(key, parse(item)));
        }
        valid
    }
}

/// Default port of brokers.
const BROKER_PORT: u16 = 7465;
/// The gossip contacts at most this many.
pub const MAX_SEEDS: usize = 32;
/// What the agent gossips about itself has room for 32 names and addresses in all.
pub const MAX_NAMES: usize = 4;

#[cfg(test)]
mod tests;
