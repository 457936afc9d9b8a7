//! The current problems of a program and its host, for its log and for other members.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use proto::Problem;
use tokio::sync::watch;
use tracing::{error, info, warn};

use crate::Clock;

/// Collects what the checks of a program find. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Board {
    /// The name of this host.
    host: Arc<str>,
    clock: Clock,
    by_check: Arc<Mutex<BTreeMap<String, Vec<Problem>>>>,
    published: Arc<watch::Sender<Arc<[Problem]>>>,
}

impl Board {
    pub fn new(host: &str, clock: Clock) -> Self {
        Self {
            host: host.into(),
            clock,
            by_check: Arc::default(),
            published: Arc::new(watch::Sender::new(Arc::default())),
        }
    }

    /// Replaces what a check has found before. Logs the problems that are new, and those that have ended.
    pub fn report(&self, check: &str, mut found: Vec<Problem>) {
        let mut by_check = self.by_check.lock().unwrap_or_else(PoisonError::into_inner);
        let known = by_check.remove(check).unwrap_or_default();
        found.truncate(MAX_OF_CHECK);
        for problem in &mut found {
            if problem.host.is_empty() {
                problem.host = self.host.to_string();
            }
            let before = known.iter().find(|before| before.is_same(problem));
            if let Some(before) = before {
                problem.since = before.since;
            } else {
                problem.since = self.clock.now().as_secs();
                self.log(problem);
            }
        }
        for before in &known {
            if !found.iter().any(|problem| problem.is_same(before)) {
                info!("solved: {}{before:#}", self.log_prefix(before));
            }
        }
        let has_changed = found != known;
        by_check.insert(check.to_owned(), found);
        if has_changed {
            let all = by_check.values().flatten().cloned().collect();
            self.published.send_replace(all);
        }
    }

    /// Returns the current problems, and notifies of changes.
    pub fn watch(&self) -> watch::Receiver<Arc<[Problem]>> {
        self.published.subscribe()
    }

    fn log(&self, problem: &Problem) {
        let prefix = self.log_prefix(problem);
        if problem.is_error() {
            error!("{prefix}{problem}");
        } else {
            warn!("{prefix}{problem}");
        }
    }

    /// Returns the start of a log line: the host of the problem, unless that is this one.
    fn log_prefix(&self, problem: &Problem) -> String {
        if *problem.host == *self.host {
            String::new()
        } else {
            format!("{}: ", problem.host)
        }
    }
}

/// A file can have an error in each line. Operators correct the first ones first.
const MAX_OF_CHECK: usize = 100;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::Problem;
    use rustls_pki_types::UnixTime;

    use super::{Board, MAX_OF_CHECK};
    use crate::Clock;

    #[test]
    fn problem_keeps_its_beginning_until_it_ends() {
        let (clock, hand) = Clock::manual(UnixTime::since_unix_epoch(Duration::from_secs(100)));
        let board = Board::new("s1", clock);
        let mut changes = board.watch();
        let seen = |board: &Board| {
            let all = board.watch().borrow().clone();
            let seen = |problem: &Problem| (problem.text.clone(), problem.since);
            all.iter().map(seen).collect::<Vec<_>>()
        };
        let disk = |text: &str| Problem::new(proto::Code::DiskFull, text);
        board.report("disk", vec![disk("95 %")]);
        assert_eq!(changes.borrow_and_update()[0].host, "s1");
        hand.advance(Duration::from_secs(60));
        board.report("disk", vec![disk("95 %")]);
        assert!(!changes.has_changed().unwrap());
        board.report("disk", vec![disk("96 %")]);
        board.report("files", vec![Problem::wrong_setting("a", "wrong"); 200]);
        let all = seen(&board);
        assert_eq!(all.len(), 1 + MAX_OF_CHECK);
        assert_eq!(
            all[..2],
            [("96 %".to_owned(), 100), ("wrong".to_owned(), 160)]
        );
        board.report("files", Vec::new());
        board.report("disk", Vec::new());
        assert!(seen(&board).is_empty());
        hand.advance(Duration::from_secs(60));
        board.report("disk", vec![disk("97 %")]);
        assert_eq!(seen(&board), [("97 %".to_owned(), 220)]);
    }
}
