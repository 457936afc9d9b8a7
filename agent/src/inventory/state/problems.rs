//! The problems that a snapshot of the inventory shows.

use proto::{Code, Problem};

use super::Snapshot;

impl Snapshot {
    /// Returns what operators should know about the sessions of this server.
    pub fn problems(&self) -> Vec<Problem> {
        let found = [self.failing_starts(), self.exceeded_limit()];
        found.into_iter().flatten().collect()
    }

    fn failing_starts(&self) -> Option<Problem> {
        let text = "several users in a row got no session here, or one that ended within seconds";
        self.starts_fail
            .then(|| Problem::new(Code::SessionsDoNotStart, text))
    }

    /// Nothing can refuse a session that starts after its reservation has ended, or without a broker.
    fn exceeded_limit(&self) -> Option<Problem> {
        let max = self.max_sessions?;
        let n_more = self.sessions.len().saturating_sub(max as usize);
        (n_more > 0).then(|| Problem {
            key: Some("max_sessions".to_owned()),
            ..Problem::new(
                Code::LimitExceeded,
                format!("the limit of {max} is exceeded by {n_more}"),
            )
        })
    }
}
