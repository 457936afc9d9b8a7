//! Questions to several sessions at once. A dead host delays only the first login.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// Remembers the sessions that did not answer in time the last time, by their address. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Patience(Arc<Mutex<BTreeSet<String>>>);

impl Patience {
    /// Asks all sessions at once. Each question comes with the address of its session, and returns None
    /// if it fails. Returns the answers that arrive in time, and the tasks of the other questions. They
    /// must continue, so that a host that is back is noticed.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        questions: impl Iterator<Item = (String, impl Future<Output = Option<T>> + Send + 'static)>,
    ) -> (Vec<T>, JoinSet<Option<T>>) {
        let begun = Instant::now();
        let mut asked = JoinSet::new();
        // The addresses of the sessions that are still being asked, by task.
        let mut unanswered = HashMap::new();
        for (session, question) in questions {
            let patience = self.clone();
            let address = session.clone();
            let task = asked.spawn(async move {
                let answer = question.await?;
                patience.silent().remove(&address);
                Some(answer)
            });
            unanswered.insert(task.id(), session);
        }
        let mut answers = Vec::new();
        while !unanswered.is_empty() {
            let were_silent = unanswered
                .values()
                .all(|session| self.silent().contains(session));
            let limit = if were_silent { SILENT_TIMEOUT } else { TIMEOUT };
            match timeout_at(begun + limit, asked.join_next_with_id()).await {
                Ok(Some(Ok((id, answer)))) => {
                    unanswered.remove(&id);
                    answers.extend(answer);
                }
                Ok(Some(Err(panicked))) => {
                    unanswered.remove(&panicked.id());
                }
                Ok(None) | Err(_) => break,
            }
        }
        self.silent().extend(unanswered.into_values());
        (answers, asked)
    }

    fn silent(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sessions answer within milliseconds, but on a busy host they need seconds for a new client.
const TIMEOUT: Duration = Duration::from_secs(3);

/// If only sessions are missing that did not answer the last time either.
const SILENT_TIMEOUT: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{Patience, SILENT_TIMEOUT, TIMEOUT};

    #[tokio::test(start_paused = true)]
    async fn silent_session_delays_only_the_first_login() {
        let patience = Patience::default();
        let ask = async |dead_for: Duration| {
            let begun = Instant::now();
            let sessions = [("alive", Duration::from_millis(5)), ("dead", dead_for)];
            let questions = sessions.map(|(name, time)| {
                let answer = async move {
                    sleep(time).await;
                    Some(name)
                };
                (name.to_owned(), answer)
            });
            let (answers, mut late) = patience.ask(questions.into_iter()).await;
            late.detach_all();
            (answers, begun.elapsed())
        };
        let minute = Duration::from_secs(60);
        assert_eq!(ask(minute).await, (vec!["alive"], TIMEOUT));
        assert_eq!(ask(minute).await, (vec!["alive"], SILENT_TIMEOUT));
        // It is back, but slow.
        let second = Duration::from_secs(1);
        assert_eq!(ask(second).await, (vec!["alive"], SILENT_TIMEOUT));
        sleep(second).await;
        assert_eq!(ask(second).await, (vec!["alive", "dead"], second));
    }
}
