//! The problems that a snapshot of the inventory shows.

use proto::{Code, Problem, Username};

use super::{Blame, Culprit, Snapshot};

impl Snapshot {
    /// Returns what operators should know about the sessions of this server.
    pub fn problems(&self) -> Vec<Problem> {
        let found = [
            self.failing_starts(),
            self.exceeded_limit(),
            self.shortage.clone(),
        ];
        found.into_iter().flatten().collect()
    }

    fn failing_starts(&self) -> Option<Problem> {
        let Blame { culprit, users } = self.blame.as_ref()?;
        let latest = users.iter().rev().take(MAX_NAMED).rev();
        let users = Vec::from_iter(latest.map(Username::as_str)).join(", ");
        let text = "several users in a row got no session here, or one that ended within seconds";
        let problem =
            |cause: &str| Problem::new(Code::SessionsDoNotStart, format!("{text}{cause}"));
        Some(match culprit {
            Culprit::Server => problem(""),
            Culprit::Unknown => problem(&format!(", for an unknown reason: {users}")).as_warning(),
            Culprit::Profile(id) => {
                problem(&format!(", all with the profile {id}: {users}")).as_warning()
            }
        })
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

/// Enough users for `check-login`, and few enough for one line.
const MAX_NAMED: usize = 3;
