//! The steps of a login for one user, as operators ask for them and read them.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::AddrParseError;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use pki::Role;
use proto::operator::{BrokerCheck, CheckLoginRequest, CheckLoginResponse, ProfileCheck};
use proto::{Step, StepResult, UsernameError, v1};
use tokio::time::timeout;
use tonic::Code;

use super::overview::Overview;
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

impl Overview {
    /// Runs the steps here and on the servers, and compares those of brokers with all other brokers.
    pub(crate) async fn check_login(
        &self,
        here: &dyn LoginChecker,
        request: &CheckLoginRequest,
    ) -> Result<CheckLoginResponse, CheckError> {
        let members = self.members();
        let others = members
            .live(Role::Broker)
            .filter(|member| member.node != self.replica);
        let asked = Vec::from_iter(others.map(|member| {
            let (broker, mut client) = (member.node.to_string(), self.clients.at(member.address));
            let request = CheckLoginRequest {
                only_here: true,
                proof: None,
                ..request.clone()
            };
            async move {
                (
                    broker,
                    timeout(OTHERS_TIMEOUT, client.check_login(request)).await,
                )
            }
        }));
        let (check, answers) = tokio::join!(here.check_login(request), join_all(asked));
        let mut check = check?;
        for (broker, answer) in answers {
            let unknown = |why: &str| vec![Step::User.unknown(runtime::printable(why)).into()];
            let disputed_profiles = match &answer {
                Ok(Ok(theirs)) => &open_profiles(&check) ^ &open_profiles(theirs.get_ref()),
                // It lacks the profile in the request.
                Ok(Err(status)) if status.code() == Code::InvalidArgument => open_profiles(&check),
                _ => BTreeSet::new(),
            };
            let steps = match answer {
                Ok(Ok(theirs)) => differences(&check, theirs.into_inner()),
                Ok(Err(status)) if status.code() == Code::PermissionDenied => {
                    unknown("this broker is too old to be asked; update it")
                }
                Ok(Err(status)) => unknown(status.message()),
                Err(_elapsed) => unknown("this broker does not answer"),
            };
            check.other_brokers.push(BrokerCheck {
                broker,
                steps,
                disputed_profiles: Vec::from_iter(disputed_profiles),
            });
        }
        check.would_work &= stopping_broker(&check).is_none();
        Ok(check)
    }
}

/// Returns the profiles that a broker would give the user.
fn open_profiles(check: &CheckLoginResponse) -> BTreeSet<String> {
    let is_open = |profile: &&ProfileCheck| !check.steps.iter().chain(&profile.acl).any(has_failed);
    check
        .profiles
        .iter()
        .filter(is_open)
        .map(|profile| profile.profile.clone())
        .collect()
}

fn has_failed(step: &v1::StepResult) -> bool {
    StepResult::from(step.clone()).has_failed()
}

fn differences(own: &CheckLoginResponse, theirs: CheckLoginResponse) -> Vec<v1::StepResult> {
    let mut steps = theirs.steps;
    steps.retain(|step| !own.steps.contains(step));
    let has_open = |profiles: &[ProfileCheck]| {
        let mut acls = profiles.iter().flat_map(|profile| profile.acl.clone());
        acls.any(|acl| !StepResult::from(acl).has_failed())
    };
    if has_open(&own.profiles) && !has_open(&theirs.profiles) {
        steps.push(
            Step::User
                .failed(
                    proto::Code::AclDenies,
                    "no session profile is open to the user",
                )
                .into(),
        );
    }
    for ProfileCheck { profile, .. } in &own.profiles {
        if theirs
            .profiles
            .iter()
            .all(|other| other.profile != *profile)
        {
            steps.push(
                Step::Acl
                    .failed(
                        proto::Code::ProfilesDiffer,
                        format!("[{profile}] does not exist"),
                    )
                    .into(),
            );
        }
    }
    for profile in theirs.profiles {
        let is_same = own
            .profiles
            .iter()
            .any(|own| own.profile == profile.profile && own.acl == profile.acl);
        steps.extend(profile.acl.filter(|_| !is_same).map(|acl| v1::StepResult {
            text: format!("[{}] {}", profile.profile, acl.text),
            ..acl
        }));
    }
    steps
}

/// Returns another broker on which a login would stop, whatever the profile, with the reason.
pub fn stopping_broker(check: &CheckLoginResponse) -> Option<(&str, String)> {
    check.other_brokers.iter().find_map(|other| {
        let mut steps = other.steps.iter().cloned().map(StepResult::from);
        let failed = steps.find(|step| step.has_failed() && !step.is_of(Step::Acl))?;
        Some((other.broker.as_str(), failed.text))
    })
}

/// A broker waits for PAM.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(15);

/// A step in a table.
#[derive(Clone, Debug)]
pub struct StepRow {
    /// `broker`, the name of another broker, a profile in brackets, or a server after its profile.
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
    for other in &check.other_brokers {
        rows.extend(other.steps.iter().map(|result| row(&other.broker, result)));
        if other.steps.is_empty() {
            rows.push(row(
                &other.broker,
                &Step::User
                    .passed("all steps and ACLs have the same results there")
                    .into(),
            ));
        }
    }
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

/// Says where a login would work, or where it would stop, and whether the brokers agree.
pub fn conclusion(check: &CheckLoginResponse) -> String {
    let mut text = verdict(check);
    for other in dissenters(check) {
        let profiles = runtime::printable(&other.disputed_profiles.join("], ["));
        text += &format!(
            " The brokers disagree: {} decides differently about [{profiles}].",
            other.broker
        );
    }
    text
}

fn dissenters(check: &CheckLoginResponse) -> impl Iterator<Item = &BrokerCheck> {
    check
        .other_brokers
        .iter()
        .filter(|other| !other.disputed_profiles.is_empty())
}

fn verdict(check: &CheckLoginResponse) -> String {
    let user = &check.user;
    if let Some(failed) = check.steps.iter().find(|step| has_failed(step)) {
        return format!(
            "A login of {user} would stop on the broker: {}.",
            failed.text
        );
    }
    if let Some((broker, why)) = stopping_broker(check) {
        return format!("A login of {user} would stop on {broker}: {why}.");
    }
    let has_none = open_profiles(check).is_empty();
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
        _ if has_none && dissenters(check).next().is_some() => {
            format!("This broker gives {user} no session profile.")
        }
        _ if has_none => format!("{user} may use no session profile."),
        (0, _) => format!("A login of {user} would work on no server.{rest}"),
        (n_working, n_all) => {
            format!("No step stops {user} on {n_working} of {n_all} servers in the profiles.{rest}")
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::Code;

    use super::{
        BrokerCheck, CheckLoginResponse, ProfileCheck, Step, differences, stopping_broker,
    };

    #[test]
    fn other_broker_stops_a_user_who_has_no_profile_there() {
        // A capital letter is a profile that denies the user.
        let with = |ids: &str| {
            let profile = |id: char| {
                let acl = if id.is_uppercase() {
                    Step::Acl.failed(Code::AclDenies, "")
                } else {
                    Step::Acl.passed("")
                };
                ProfileCheck {
                    profile: id.to_lowercase().collect(),
                    acl: Some(acl.into()),
                    ..ProfileCheck::default()
                }
            };
            CheckLoginResponse {
                profiles: ids.chars().map(profile).collect(),
                ..CheckLoginResponse::default()
            }
        };
        for (theirs, n_rows, stops) in [
            ("ab", 0, false),
            ("a", 1, false),
            ("aB", 1, false),
            ("A", 3, true),
        ] {
            let mut own = with("ab");
            let steps = differences(&own, with(theirs));
            assert_eq!(steps.len(), n_rows, "{theirs}");
            own.other_brokers.push(BrokerCheck {
                broker: "b2".to_owned(),
                steps,
                ..BrokerCheck::default()
            });
            assert_eq!(stopping_broker(&own).is_some(), stops, "{theirs}");
        }
    }
}
