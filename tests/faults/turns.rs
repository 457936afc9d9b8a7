//! Puts tasks back into a fixed order. tokio wakes the receivers of a `watch` channel in a random one, and its seed can
//! be set only in unstable builds.

use std::mem::take;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    last_number: AtomicU64,
    waiting: Mutex<Vec<(u64, oneshot::Sender<()>)>>,
    has_waiting: Notify,
}

impl Turns {
    pub(crate) fn next_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns when all other tasks wait, after the callers with lower numbers.
    pub(crate) async fn wait(&self, number: u64) {
        let (sender, turn) = oneshot::channel();
        self.waiting.lock().unwrap().push((number, sender));
        self.has_waiting.notify_one();
        turn.await.unwrap();
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        loop {
            self.has_waiting.notified().await;
            // With the runtime's `event_interval`, this returns when all other tasks wait.
            yield_now().await;
            let mut waiting = take(&mut *self.waiting.lock().unwrap());
            waiting.sort_by_key(|(number, _)| *number);
            for (_, sender) in waiting {
                let _given_up = sender.send(());
            }
        }
    }
}
