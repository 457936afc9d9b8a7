//! Hook scripts of the operator, which can change or reject requests.
//!
//! A script is an executable in the configured directory. It reads the request as JSON from
//! standard input, without passwords and AUTHIDs. It writes JSON to standard output: the
//! values to change, or a rejection. If a script fails, times out or writes invalid output,
//! the request is rejected, so a broken check lets no user in.

mod message;
mod run;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runtime::program::ProgramError;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

pub use message::{Facts, Stage, Values};
pub use run::{ScriptError, check};

use crate::keyed_limiter::KeyedLimiter;
use crate::net::network_of;
use crate::telemetry::typed_names;

/// Settings of hook scripts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptsConfig {
    /// Directory of the scripts.
    pub directory: PathBuf,
    /// Timeout of each script.
    pub deadline: Duration,
    /// Script names for each stage, in execution order.
    pub names: BTreeMap<Stage, Vec<String>>,
}

/// Runs scripts, with limits on concurrent runs in total and per client.
#[derive(Clone, Debug)]
pub struct Scripts {
    limiter: Arc<KeyedLimiter<IpAddr>>,
    /// Tasks of the running scripts.
    running: TaskTracker,
}

/// A script rejected the request, or failed. The reason is for operators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("refused by a script: {script}: {why}")]
pub struct Refused {
    script: String,
    why: String,
}

impl Refused {
    fn new(script: &str, why: &str) -> Self {
        Self {
            script: script.to_owned(),
            why: runtime::printable(&String::from_iter(why.chars().take(MAX_REASON_CHARS))),
        }
    }
}

impl ScriptsConfig {
    /// Returns the scripts of a stage.
    pub fn of(&self, stage: Stage) -> &[String] {
        self.names.get(&stage).map_or(&[], Vec::as_slice)
    }
}

impl Default for Scripts {
    fn default() -> Self {
        Self {
            limiter: Arc::new(KeyedLimiter::new(MAX_AT_ONCE, MAX_OF_CLIENT)),
            running: TaskTracker::new(),
        }
    }
}

impl Scripts {
    /// Runs the scripts of the request's stage in sequence. Each script sees the changes of the
    /// previous ones. In the end `facts` contains all changes.
    pub async fn run(&self, config: &ScriptsConfig, facts: &mut Facts) -> Result<(), Refused> {
        let stage = facts.stage;
        for script in config.of(stage) {
            let values = self
                .output(config, script, facts)
                .await
                .and_then(|output| Values::parse(facts, &output))
                .map_err(|error| {
                    let error = runtime::chain_text(&error);
                    warn!(script, %stage, error, "a script failed; the request is rejected");
                    Refused::new(script, &error)
                })?;
            if let Some(why) = values.reason() {
                let why: String = why.chars().take(MAX_REASON_CHARS).collect();
                let user = typed_names::loggable(&facts.user);
                info!(script, %stage, %user, why, "a script rejected a request");
                return Err(Refused::new(script, &why));
            }
            if values.refuse.is_some() {
                warn!(
                    script,
                    %stage,
                    "a script wrote `refuse` without a reason, which rejects nobody; leave it out, or name one"
                );
            }
            if facts.apply(values) {
                debug!(script, %stage, user = %typed_names::loggable(&facts.user), "a script changed a request");
            }
        }
        Ok(())
    }

    /// Runs a script and returns its output. The timeout applies twice: to waiting for a permit,
    /// and to the run. The script runs in its own task, so that its permit is held until it has
    /// ended, even if the request is cancelled.
    async fn output(
        &self,
        config: &ScriptsConfig,
        name: &str,
        facts: &Facts,
    ) -> Result<Vec<u8>, ScriptError> {
        let limit = config.deadline;
        let free = self.limiter.acquire(network_of(facts.client));
        let permit = tokio::time::timeout(limit, free)
            .await
            .or(Err(ScriptError::Busy(limit)))?;
        let script = config.directory.join(name);
        let input = facts.to_json();
        let running = self.running.spawn(async move {
            let output = run::run(&script, &input, limit).await;
            drop(permit);
            output
        });
        // `run::run` waits until a killed script has ended. One that waits for a dead disk never does.
        match tokio::time::timeout(limit.saturating_mul(2), running).await {
            Ok(ended) => ended.unwrap_or(Err(ScriptError::Broken)),
            Err(_elapsed) => Err(ProgramError::Timeout(limit).into()),
        }
    }
}

/// Maximum number of concurrent scripts; each is a process.
const MAX_AT_ONCE: usize = 16;

/// Maximum number of concurrent scripts per client, so that one client can't block others.
const MAX_OF_CLIENT: usize = 4;

/// Maximum length of a reason in the log.
const MAX_REASON_CHARS: usize = 200;

#[cfg(test)]
mod tests;
