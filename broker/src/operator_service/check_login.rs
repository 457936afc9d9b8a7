//! The steps of a login for one user, on all brokers and for the client that the user has last used.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::AddrParseError;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use pki::Role;
use proto::operator::{
    BrokerCheck, CheckLoginRequest, CheckLoginResponse, Event, EventsRequest, ProfileCheck,
    SessionsRequest,
};
use proto::{LoginClient, Step, StepResult, UsernameError, v1};
use tokio::time::timeout;
use tonic::Code;

use super::last_attempt::LastAttempt;
use super::overview::Overview;
use super::ssh_way::SshUse;
use crate::profiles::SessionProfiles;

/// Runs the steps. The broker does, since it has the rules.
#[tonic::async_trait]
pub trait LoginChecker: Debug + Send + Sync {
    async fn check_login(
        &self,
        request: &CheckLoginRequest,
        last_attempt: &LastAttempt,
    ) -> Result<CheckLoginResponse, CheckError>;

    /// Returns the session profiles that logins get.
    fn profiles(&self) -> Arc<SessionProfiles>;

    /// Returns whether browsers get desktops.
    fn shows_desktops(&self) -> bool;
}

/// Who reads the result. Anybody can make an attempt in the user's name, which must not change what scripts see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    Person,
    Script,
}

/// Why no step was run.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("invalid user: {0}")]
    User(#[from] UsernameError),
    #[error("invalid client: {0}")]
    Client(#[from] AddrParseError),
    #[error("there is no session profile {0} on this broker; give its ID or its name")]
    NoProfile(String),
    #[error("the kind of client must be x2goclient, ssh or browser")]
    ClientKind,
    #[error("the default backend is disabled, so nobody can log in")]
    NoBackend,
}

impl Overview {
    /// Runs the steps here and on the servers, and compares those of brokers with all other brokers.
    pub(crate) async fn check_login(
        &self,
        here: &dyn LoginChecker,
        request: &CheckLoginRequest,
        reader: Reader,
    ) -> Result<CheckLoginResponse, CheckError> {
        let mut request = request.clone();
        let profiles = here.profiles();
        let mut named = profiles
            .iter()
            .filter(|profile| proto::is_same_in_any_case(&profile.name, &request.profile));
        // A name stands for the ID of its profile.
        if let (None, Some(only), None) =
            (profiles.get(&request.profile), named.next(), named.next())
            && !request.profile.is_empty()
        {
            request.profile = only.id.to_string();
        }
        let timeline = match reader {
            Reader::Person => self.timeline_of(&request.user).await,
            Reader::Script => Vec::new(),
        };
        let outcome = LastAttempt::from_timeline(&timeline);
        // Logins to the operator page do not count.
        let last_attempt = timeline
            .into_iter()
            .rfind(|attempt| request.uses_last_attempt && !attempt.client_kind.is_empty());
        if let Some(attempt) = &last_attempt {
            if request.client.is_empty() {
                request.client.clone_from(&attempt.client);
            }
            // Without desktops, the user's page only lists sessions.
            let is_browser = LoginClient::parse(&attempt.client_kind) == Some(LoginClient::Browser);
            if request.client_kind.is_empty() && is_browser && here.shows_desktops() {
                request.client_kind.clone_from(&attempt.client_kind);
            } else if request.client_kind.is_empty() && attempt.is_over_ssh {
                LoginClient::Ssh.name().clone_into(&mut request.client_kind);
            }
        }
        let own_sessions = SessionsRequest {
            user: proto::BrokerUser::parse(&request.user)?.to_string(),
            with_load: true,
            ..SessionsRequest::default()
        };
        let (check, sessions) = tokio::join!(
            self.check_on_all_brokers(here, &request, &outcome),
            self.find_sessions(own_sessions)
        );
        let mut check = check?;
        check.steps.extend(outcome.step_of_broker().map(Into::into));
        Ok(CheckLoginResponse {
            broker: self.replica.to_string(),
            last_attempt,
            hung_sessions: sessions
                .into_iter()
                .flatten()
                .filter(|session| session.hangs)
                .collect(),
            ..check
        })
    }

    async fn timeline_of(&self, user: &str) -> Vec<Event> {
        let wanted = EventsRequest {
            user: user.to_owned(),
            limit: MAX_EVENTS,
            only_logins: true,
            ..EventsRequest::default()
        };
        let timeline = self.events(&wanted).await.timeline();
        timeline.into_iter().map(|entry| entry.event).collect()
    }

    async fn check_on_all_brokers(
        &self,
        here: &dyn LoginChecker,
        request: &CheckLoginRequest,
        outcome: &LastAttempt,
    ) -> Result<CheckLoginResponse, CheckError> {
        let kind = LoginClient::parse(&request.client_kind);
        let mut request = request.clone();
        if kind == Some(LoginClient::Ssh) {
            // All other steps are the same.
            LoginClient::X2GoClient
                .name()
                .clone_into(&mut request.client_kind);
        }
        let request = &request;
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
        let (check, answers) = tokio::join!(here.check_login(request, outcome), join_all(asked));
        let is_offered = answers.iter().any(|(_, answer)| matches!(answer, Ok(Ok(theirs)) if !open_profiles(theirs.get_ref()).is_empty()));
        let mut check = match check {
            Err(CheckError::NoProfile(_)) if is_offered => {
                let request = CheckLoginRequest {
                    profile: String::new(),
                    only_here: true,
                    ..request.clone()
                };
                CheckLoginResponse {
                    profiles: Vec::new(),
                    would_work: false,
                    ..here.check_login(&request, outcome).await?
                }
            }
            check => check?,
        };
        let has_ssh_users = check.admits_ssh_users
            || answers.iter().any(
                |(_, answer)| matches!(answer, Ok(Ok(theirs)) if theirs.get_ref().admits_ssh_users),
            );
        let ssh = match kind {
            Some(LoginClient::Ssh) => SshUse::Certain,
            None if has_ssh_users => SshUse::Possible,
            _ => SshUse::Never,
        };
        ssh.apply(&mut check);
        if ssh == SshUse::Certain {
            LoginClient::Ssh.name().clone_into(&mut check.client_kind);
        }
        for (broker, mut answer) in answers {
            if let Ok(Ok(theirs)) = &mut answer {
                ssh.apply(theirs.get_mut());
            }
            let unknown = |why: &str| vec![Step::User.unknown(runtime::printable(why)).into()];
            let disputed_profiles = match &answer {
                Ok(Ok(theirs)) => &open_profiles(&check) ^ &open_profiles(theirs.get_ref()),
                // It lacks the profile in the request.
                Ok(Err(status)) if status.code() == Code::InvalidArgument => open_profiles(&check),
                _ => BTreeSet::new(),
            };
            let mut profiles = match &answer {
                Ok(Ok(theirs)) => theirs.get_ref().profiles.clone(),
                _ => Vec::new(),
            };
            profiles.retain(|profile| disputed_profiles.contains(&profile.profile));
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
                profiles,
            });
        }
        check.would_work &= stopping_broker(&check).is_none();
        Ok(check)
    }
}

/// Returns the profiles that a broker would give the user.
fn open_profiles(check: &CheckLoginResponse) -> BTreeSet<String> {
    let is_open = |profile: &&ProfileCheck| {
        !check.steps.iter().any(has_failed) && refusal_of(profile).is_none()
    };
    check
        .profiles
        .iter()
        .filter(is_open)
        .map(|profile| profile.profile.clone())
        .collect()
}

/// Returns the step because of which the user does not see a profile.
pub(super) fn refusal_of(profile: &ProfileCheck) -> Option<&v1::StepResult> {
    profile
        .acl
        .iter()
        .chain(&profile.client)
        .find(|step| has_failed(step))
}

pub(super) fn has_failed(step: &v1::StepResult) -> bool {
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
                    "none of these session profiles is open to the user",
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

/// Far more than one attempt causes.
const MAX_EVENTS: u32 = 50;
/// A broker waits for PAM.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(15);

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
