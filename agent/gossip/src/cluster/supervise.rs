//! Restarts the gossip in a cell with a new generation after failures, and after a change of our address.

use std::error::Error;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::run;
use super::shared::Shared;

/// Gossips until `stop`. Restarts the gossip after each failure.
pub(super) async fn run(shared: Shared, stop: CancellationToken) {
    let shortest = shared.config.settings.interval;
    let mut pause = shortest;
    let mut first_generation = Some(shared.config.generation);
    loop {
        let began = Instant::now();
        let generation = first_generation.take();
        // In a task of its own, so that a panic ends only this run.
        let mut runs = JoinSet::new();
        runs.spawn(run::run(shared.clone(), generation, stop.clone()));
        let error: Box<dyn Error + Send + Sync> = match runs.join_next().await {
            // Our address has changed.
            Some(Ok(Ok(()))) if !stop.is_cancelled() => continue,
            None | Some(Ok(Ok(()))) => return,
            Some(Ok(Err(error))) => error,
            Some(Err(panic)) => panic.into(),
        };
        tracing::error!(
            cell = %shared.filter.cell(),
            error = runtime::chain_text(error.as_ref()),
            "the gossip has failed and will be restarted"
        );
        if began.elapsed() > HEALTHY {
            pause = shortest;
        }
        if stop.run_until_cancelled(sleep(pause)).await.is_none() {
            return;
        }
        pause = (pause * 2).min(shortest * MAX_PAUSE);
    }
}

/// After a run of this length, the pause before the next restart is reset.
const HEALTHY: Duration = Duration::from_secs(60);

/// The longest pause before a restart, in rounds.
const MAX_PAUSE: u32 = 30;
