//! Named tasks that must all run.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use tokio::task::{Id, JoinSet};
use tokio_util::sync::CancellationToken;

/// Tasks with their names. They start together, and end together.
#[derive(Default)]
pub struct Parts {
    /// The tasks that have not started.
    prepared: Vec<(&'static str, Prepared)>,
    tasks: JoinSet<()>,
    names: HashMap<Id, &'static str>,
    stop: CancellationToken,
}

type Prepared = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Parts {
    /// Adds a task, which waits for [`Self::start`].
    pub fn add(&mut self, name: &'static str, part: impl Future<Output = ()> + Send + 'static) {
        self.prepared.push((name, Box::pin(part)));
    }

    /// Returns a token that is cancelled when the tasks have to end.
    pub fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Starts all tasks.
    pub fn start(&mut self) {
        for (name, part) in self.prepared.drain(..) {
            let id = self.tasks.spawn(part).id();
            self.names.insert(id, name);
        }
    }

    /// Waits until a task ends, and returns its name.
    pub async fn first_end(&mut self) -> &'static str {
        let Some(ended) = self.tasks.join_next_with_id().await else {
            // Without tasks, none ends.
            return std::future::pending().await;
        };
        let id = match &ended {
            Ok((id, ())) => *id,
            Err(panic) => panic.id(),
        };
        let name = self.names.get(&id).copied().unwrap_or("unknown");
        if let Err(panic) = ended {
            tracing::error!(part = name, error = %panic, "a task panicked");
        }
        name
    }

    /// Tells all tasks to end, and waits for up to `limit`. Returns whether they have ended; the others
    /// continue.
    pub async fn end(&mut self, limit: Duration) -> bool {
        self.stop.cancel();
        let all_ended = async { while self.tasks.join_next().await.is_some() {} };
        tokio::time::timeout(limit, all_ended).await.is_ok()
    }

    /// Ends all tasks, and aborts those that take longer than `limit`.
    pub async fn stop(&mut self, limit: Duration) {
        if !self.end(limit).await {
            let n_parts = self.tasks.len();
            tracing::warn!(n_parts, "tasks did not end in time and were aborted");
            self.tasks.shutdown().await;
        }
    }
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parts").finish_non_exhaustive()
    }
}

/// Tasks can have started threads, which end only when the token is cancelled. Without this, the runtime
/// would wait for them forever.
impl Drop for Parts {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Parts;

    #[tokio::test]
    async fn first_task_to_end_is_named() {
        let mut parts = Parts::default();
        parts.add("one that runs", std::future::pending());
        parts.add("one that ends", async {});
        parts.start();
        assert_eq!(parts.first_end().await, "one that ends");
    }

    #[tokio::test(start_paused = true)]
    async fn task_that_does_not_end_is_aborted() {
        let mut parts = Parts::default();
        parts.add("stubborn", std::future::pending());
        parts.start();
        parts.stop(Duration::from_secs(1)).await;
        assert!(parts.tasks.is_empty());
    }
}
