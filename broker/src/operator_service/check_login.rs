//! The steps of a login for one user, as operators ask for them and read them.

use std::fmt::Debug;
use std::net::AddrParseError;
use std::sync::Arc;

use proto::operator::{CheckLoginRequest, CheckLoginResponse};
use proto::{StepResult, UsernameError, v1};

use crate::profiles::SessionProfiles;

/// Runs the steps. The broker does, since it has the rules.
#[tonic::async_trait]
pub trait LoginChecker: Debug + Send + Sync {
    async fn check_login(
        &self,
        request: &CheckLoginRequest,
    ) -> Result<CheckLoginResponse, CheckError>;

    /// Returns the session profiles that logins get.
    fn profiles(&self) -> Arc<SessionProfiles>;
}

/// Why no step was run.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("invalid user: {0}")]
    User(#[from] UsernameError),
    #[error("invalid client: {0}")]
    Client(#[from] AddrParseError),
    #[error("there is no session profile {0}; give the name of its section")]
    NoProfile(String),
    #[error("the default backend is disabled, so nobody can log in")]
    NoBackend,
}

/// A step in a table.
#[derive(Clone, Debug)]
pub struct StepRow {
    /// `broker`, a profile in brackets, or a server after its profile.
    pub place: String,
    pub result: StepResult,
}

/// Returns a row for each step. Without `with_all`, a server has rows only for its state and for what did not pass.
pub fn step_rows(check: &CheckLoginResponse, with_all: bool) -> Vec<StepRow> {
    let row = |place: &str, result: &v1::StepResult| StepRow {
        place: place.to_owned(),
        result: result.clone().into(),
    };
    let mut rows: Vec<_> = check
        .steps
        .iter()
        .map(|result| row("broker", result))
        .collect();
    for profile in &check.profiles {
        let place = format!("[{}]", profile.profile);
        rows.extend(profile.acl.iter().map(|acl| row(&place, acl)));
        for server in &profile.servers {
            let place = format!("{place} {}", server.server);
            let all = server.steps.iter().map(|result| row(&place, result));
            let shown = all
                .enumerate()
                .filter(|(idx, row)| with_all || *idx == 0 || !row.result.has_passed());
            rows.extend(shown.map(|(_, row)| row));
        }
    }
    rows
}

/// Returns one sentence: where a login would work, or where it would stop.
pub fn conclusion(check: &CheckLoginResponse) -> String {
    let user = &check.user;
    let has_failed = |step: &v1::StepResult| StepResult::from(step.clone()).has_failed();
    if let Some(failed) = check.steps.iter().find(|step| has_failed(step)) {
        return format!(
            "A login of {user} would stop on the broker: {}.",
            failed.text
        );
    }
    let mut allowed = check
        .profiles
        .iter()
        .filter(|profile| !profile.acl.iter().any(has_failed));
    let servers = check.profiles.iter().flat_map(|profile| &profile.servers);
    let n_working = servers.clone().filter(|server| server.would_work).count();
    let n_unchecked: u64 = check
        .profiles
        .iter()
        .map(|profile| u64::from(profile.unchecked_servers))
        .sum();
    let rest = match n_unchecked {
        0 => String::new(),
        more => format!(" {more} more were not checked; name one profile."),
    };
    match (n_working, servers.count()) {
        _ if allowed.next().is_none() => format!("{user} may use no session profile."),
        (0, _) => format!("A login of {user} would work on no server.{rest}"),
        (n_working, n_all) => {
            format!("No step stops {user} on {n_working} of {n_all} servers in the profiles.{rest}")
        }
    }
}
