//! Reads this server's file again when it has changed, and on SIGHUP.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::{Code, Labels, Problem};
use runtime::Board;
use runtime::files::file_state;
use tokio::signal::unix::Signal;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::{CONFIG_KEYS, Config, ConfigError, HostDefaults, RawConfig};
use crate::inventory::Inventory;

/// The keys that take effect without a restart.
const RELOADED: [&str; 10] = [
    "labels",
    "max_sessions",
    "operators",
    "help_desk",
    "idle_session_limit",
    "idle_session_limits",
    "suspended_session_limit",
    "suspended_session_limits",
    "suspended_session_limit_if_full",
    "suspended_session_notice",
];

#[derive(Debug)]
pub(crate) struct Reloader {
    pub(crate) path: PathBuf,
    pub(crate) at_start: Config,
    /// The last usable file. Only its [`RELOADED`] keys are in force.
    pub(crate) published: watch::Sender<Arc<Config>>,
    pub(crate) labels: watch::Sender<Labels>,
    pub(crate) inventory: Inventory,
    pub(crate) board: Board,
}

impl Reloader {
    /// The name of the file's problems on the board.
    pub(crate) const CHECK: &str = "configuration";

    /// Never returns.
    pub(crate) async fn run(self, mut hangups: Signal) {
        let reloader = Arc::new(self);
        // The file may have changed since the start has read it.
        let (mut last_seen, mut last_read) = (None, None);
        loop {
            let is_requested = timeout(PAUSE, hangups.recv()).await.is_ok();
            let state = Some(file_state(&reloader.path));
            // An editor or a script may be halfway through the file.
            let is_quiet = std::mem::replace(&mut last_seen, state) == state;
            if is_requested || (is_quiet && last_read != state) {
                last_read = state;
                let reloader = Arc::clone(&reloader);
                let _done = spawn_blocking(move || reloader.reload()).await;
            }
        }
    }

    fn reload(&self) {
        let problems = self.apply().unwrap_or_else(|error| {
            let text = format!(
                "the agent keeps its previous settings: {}",
                error.in_one_line()
            );
            vec![Problem::new(Code::SettingWrong, text)]
        });
        self.board.report(Self::CHECK, problems);
    }

    /// Returns the warnings.
    fn apply(&self) -> Result<Vec<Problem>, ConfigError> {
        let (file, mut warnings) = RawConfig::read(&self.path)?;
        let config = file.check(HostDefaults {
            node: Some(self.at_start.node.clone()),
            session_database: Some(self.at_start.session_database.clone()),
        })?;
        let mut waiting = changed_keys(&self.at_start.file, &config.file);
        waiting.retain(|key| !RELOADED.contains(key));
        warnings.extend(waiting.into_iter().map(|key| {
            Problem {
                key: Some(key.to_owned()),
                ..Problem::new(
                    Code::RestartNeeded,
                    "this change needs a restart of the agent",
                )
                .in_file(&self.path)
            }
        }));
        let before = Arc::clone(&self.published.borrow());
        if config.file != before.file {
            tracing::info!(keys = ?changed_keys(&before.file, &config.file), "the configuration has changed");
            self.inventory.set_max_sessions(config.file.max_sessions);
            self.labels.send_replace(config.labels.clone());
            self.published.send_replace(Arc::new(config));
        }
        Ok(warnings)
    }
}

fn changed_keys(old: &RawConfig, new: &RawConfig) -> Vec<&'static str> {
    let [old, new] = [old, new].map(|file| toml::Table::try_from(file).unwrap_or_default());
    let keys = CONFIG_KEYS.iter().map(|(key, _)| *key);
    keys.filter(|key| old.get(*key) != new.get(*key)).collect()
}

const PAUSE: Duration = Duration::from_secs(1);
