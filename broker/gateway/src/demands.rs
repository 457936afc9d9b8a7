//! The settings that restrict logins. Unlike the others, they take effect without a restart, as in the daemon.

use std::sync::{Arc, Mutex, PoisonError};

use broker::config::Config;
use broker::config::load::Origin;
use broker::scripts::ScriptsConfig;

/// What the configuration demands beside the password.
#[derive(Debug)]
pub(crate) struct Demands {
    pub(crate) scripts: ScriptsConfig,
    /// xpra clients send none.
    pub(crate) needs_cookie: bool,
}

/// Reads the demands for each login.
#[derive(Debug)]
pub(crate) struct LiveDemands {
    origin: Origin,
    last_good: Mutex<Arc<Demands>>,
}

impl Demands {
    fn of(config: &Config) -> Arc<Self> {
        Arc::new(Self {
            scripts: config.scripts.clone(),
            needs_cookie: config.auth.inifile.require_authid,
        })
    }
}

impl LiveDemands {
    pub(crate) fn new(origin: Origin, config: &Config) -> Self {
        Self {
            origin: Origin {
                needs_config_file: true,
                ..origin
            },
            last_good: Mutex::new(Demands::of(config)),
        }
    }

    /// While the file is missing, has errors or lacks the gateway, as when it is being written, the last ones stay.
    pub(crate) async fn get(&self) -> Arc<Demands> {
        let origin = self.origin.clone();
        let read = tokio::task::spawn_blocking(move || origin.read()).await;
        let mut last_good = self
            .last_good
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Ok(Ok((config, _warnings))) = read
            && config.gateway.login.is_some()
        {
            *last_good = Demands::of(&config);
        }
        Arc::clone(&last_good)
    }
}
