//! The steps of a login for one user, without a password: on this broker, and on the servers of each profile.
//!
//! They use the same rules as a real login. Hook scripts do not run, and nothing is reserved.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use proto::operator::{CheckLoginRequest, CheckLoginResponse, ProfileCheck, ServerCheck};
use proto::policy::MAX_CHECKED_PROFILES;
use proto::v1::{self, LoginProof, LoginTarget};
use proto::{BrokerUser, Code, LoginClient, NodeId, Readiness, Step, StepResult, Username};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::Broker;
use super::access::Access;
use crate::access::GroupName;
use crate::autologin::methods;
use crate::farm::agents::CheckedLogin;
use crate::farm::view::FarmView;
use crate::live_config::Backend;
use crate::operator_service::{
    CheckError, LastAttempt, LoginChecker, NO_ACCOUNT, ONLY_RESUME, ServerLogin, ssh_way,
};
use crate::profiles::{ProfileHost, SessionProfile, SessionProfiles};

/// A profile before the agents have answered.
struct Plan<'a> {
    profile: &'a SessionProfile,
    acl: StepResult,
    /// Why this kind of client does not get the profile.
    exclusion: Option<StepResult>,
    login: ServerLogin,
    /// A server without a live agent has no question.
    servers: Vec<(&'a ProfileHost, Option<Question>)>,
    n_unchecked: usize,
}

/// What an agent is asked. Profiles often need the same.
type Question = (NodeId, Username, LoginTarget);

#[tonic::async_trait]
impl LoginChecker for Broker {
    fn profiles(&self) -> Arc<SessionProfiles> {
        self.settings().profiles().cloned().unwrap_or_default()
    }

    fn shows_desktops(&self) -> bool {
        self.settings().frontends.novnc.is_some()
    }

    async fn check_login(
        &self,
        request: &CheckLoginRequest,
        last_attempt: &LastAttempt,
    ) -> Result<CheckLoginResponse, CheckError> {
        let user = BrokerUser::parse(&request.user)?;
        let client = match request.client.as_str() {
            "" => None,
            client => Some(client.parse()?),
        };
        let kind = match LoginClient::parse(&request.client_kind) {
            Some(kind @ (LoginClient::X2GoClient | LoginClient::Browser)) => kind,
            None if request.client_kind.is_empty() => LoginClient::X2GoClient,
            _ => return Err(CheckError::ClientKind),
        };
        let settings = self.settings();
        let backend = settings.backend("").ok_or(CheckError::NoBackend)?;
        let is_wanted = |profile: &&SessionProfile| {
            request.profile.is_empty()
                || proto::is_same_in_any_case(&profile.name, &request.profile)
        };
        let profiles: Vec<_> = match backend.profiles.get(&request.profile) {
            Some(by_id) => vec![by_id],
            None => backend.profiles.iter().filter(is_wanted).collect(),
        };
        if profiles.is_empty() && !request.profile.is_empty() {
            return Err(CheckError::NoProfile(runtime::printable(&request.profile)));
        }
        let (account, found) = self.account_of(backend, &user).await;
        let of_profiles = async {
            match &account {
                Some(account) => {
                    let plans = self
                        .plan(backend, &profiles, (&user, account), client, request)
                        .await;
                    self.check_servers(plans, request.proof.as_ref(), last_attempt)
                        .await
                }
                None => Vec::new(),
            }
        };
        let name = user.to_string();
        let (mut steps, profiles, over_ssh) = tokio::join!(
            self.authenticator.check_steps(&backend.auth, &user, client),
            of_profiles,
            ssh_way::ask(&settings.ssh, move |ssh| (
                ssh.check_user(&name),
                ssh.admits_anybody()
            )),
        );
        let (ssh, admits_anybody) = over_ssh.unzip();
        if found.has_code(&Code::UserUnknown) {
            // PAM does not say why it refuses, and this is the likely cause.
            for refused in steps
                .iter_mut()
                .filter(|step| step.has_code(&Code::AccountStepRefuses))
            {
                FIND_NAME.clone_into(&mut refused.remedy);
            }
        }
        steps.insert(0, found);
        if kind == LoginClient::Browser {
            steps.extend(self.refusal_of_sign_on(&user).await);
        }
        Ok(CheckLoginResponse {
            user: user.to_string(),
            would_work: !steps.iter().any(StepResult::has_failed)
                && profiles.iter().any(|it| it.would_work),
            steps: steps.into_iter().map(Into::into).collect(),
            profiles,
            client: request.client.clone(),
            client_kind: kind.name().to_owned(),
            admits_ssh_users: admits_anybody.flatten() == Some(true)
                || ssh.as_ref().is_some_and(|step| !step.has_failed()),
            ssh: ssh.map(Into::into),
            ..CheckLoginResponse::default()
        })
    }
}

impl Broker {
    /// Returns the user's account on the servers, and the result of [`Step::User`].
    async fn account_of(
        &self,
        backend: &Backend,
        user: &BrokerUser,
    ) -> (Option<Username>, StepResult) {
        let directory = &self.directory;
        let rules = directory.login_rules(backend, user.as_str(), "").await;
        let account = match rules.login(user, "") {
            Ok(login) => login.account,
            Err(why) => return (None, Step::User.failed(Code::LoginRefused, why.to_string())),
        };
        let account = directory.spelling_of(&account).await.unwrap_or(account);
        let result = match directory.accounts.of_user(user.as_str()).await {
            // PAM gets the name as it was typed.
            Ok(Some(found))
                if matches!(directory.accounts.by_name(user.as_str()).await, Ok(None)) =>
            {
                let text = format!(
                    "this broker host has no such account, but one called {}",
                    found.name
                );
                Step::User.warning(Code::UserUnknown, text)
            }
            Ok(Some(_)) => Step::User.passed(format!("uses the account {account}")),
            // Some PAM modules and web servers know users who have none.
            Ok(None) => Step::User.warning(Code::UserUnknown, NO_ACCOUNT),
            Err(error) => Step::User.unknown(error.to_string()),
        };
        (Some(account), result)
    }

    /// Returns the key of a limit that allows no new session now.
    fn reached_limit(
        &self,
        backend: &Backend,
        profile: &SessionProfile,
        account: &Username,
    ) -> Option<&'static str> {
        let view = self.services.feed.view();
        let n_of_user = view
            .desktops_of(account, self.services.clock.since_epoch())
            .count();
        if profile
            .max_sessions
            .is_some_and(|max| view.n_sessions_of(&profile.id, Instant::now()) >= max)
        {
            return Some("broker-max-sessions");
        }
        let max_of_user = backend.accounts.max_sessions?;
        (n_of_user >= max_of_user as usize).then_some("max-sessions-per-user")
    }

    async fn refusal_of_sign_on(&self, user: &BrokerUser) -> Option<StepResult> {
        let methods = self.settings().frontends.login_methods;
        let groups = self.authenticator.sign_on_groups().await;
        if !methods.has_sign_on() || groups.is_empty() {
            return None;
        }
        for group in &groups {
            if self
                .directory
                .groups
                .is_member(user, &GroupName::parse(group).ok()?)
                .await
                .ok()?
            {
                return None;
            }
        }
        let text = format!(
            "single sign-on refuses the user, who is not in the group {}",
            groups.join(" or ")
        );
        Some(if methods.has_password() {
            Step::Client.warning(Code::SignOnRefuses, text)
        } else {
            Step::Client.failed(Code::SignOnRefuses, text)
        })
    }

    fn exclusion_of_browsers(&self, profile: &SessionProfile) -> Option<StepResult> {
        let why = if self.shows_desktops() {
            profile.browser.as_ref().err()?.to_string()
        } else {
            "browser-desktops is off".to_owned()
        };
        Some(Step::Client.failed(
            Code::BrowsersExcluded,
            format!("browsers do not get this profile: {why}"),
        ))
    }

    async fn plan<'a>(
        &self,
        backend: &Backend,
        profiles: &[&'a SessionProfile],
        (user, account): (&BrokerUser, &Username),
        client: Option<IpAddr>,
        request: &CheckLoginRequest,
    ) -> Vec<Plan<'a>> {
        let address = client.unwrap_or(Ipv4Addr::UNSPECIFIED.into()).into();
        let access = Access::load_all(&self.directory, user, address, backend).await;
        let view = self.services.feed.view();
        let mut n_left = if request.only_here { 0 } else { MAX_SERVERS };
        let is_for_browser = LoginClient::parse(&request.client_kind) == Some(LoginClient::Browser);
        let mut planned = Vec::new();
        for profile in profiles.iter().take(MAX_PROFILES) {
            let mut acl = access.explain(profile, client.is_some());
            if let Some(limit) = self
                .reached_limit(backend, profile, account)
                .filter(|_| !acl.has_failed())
            {
                let text = format!(
                    "{}; but {limit} is reached, so the user can only resume sessions",
                    acl.text
                );
                acl = Step::Acl.warning(Code::LimitExceeded, text);
            }
            let exclusion = self
                .exclusion_of_browsers(profile)
                .filter(|_| is_for_browser);
            let hosts: &[ProfileHost] = if acl.has_failed() || exclusion.is_some() {
                &[]
            } else {
                &profile.hosts
            };
            let shared = profile
                .shared_account()
                .and_then(|it| Username::parse(it).ok());
            let account = shared.as_ref().unwrap_or(account);
            let methods = if is_for_browser {
                methods::of_browser(profile, &backend.autologin)
            } else {
                methods::of_x2go_client(profile, &backend.autologin)
            };
            let has_key = methods.as_ref().is_some_and(|methods| {
                methods.key_file.is_some() || methods.has_own_key || methods.has_kerberos
            });
            let login = match (is_for_browser, has_key, profile.uses_broker_password()) {
                (true, ..) => ServerLogin::Browser,
                (_, true, _) => ServerLogin::Key,
                (.., true) => ServerLogin::BrokerPassword,
                _ => ServerLogin::OwnPassword,
            };
            let question = |host| {
                let (node, _) = view.agent_of(host)?;
                let target = LoginTarget {
                    methods: methods.clone(),
                    is_for_browser,
                    ..view.target_of(profile, host)
                };
                Some((node.clone(), account.clone(), target))
            };
            let servers: Vec<_> = hosts
                .iter()
                .take(n_left)
                .map(|host| (host, question(host)))
                .collect();
            n_left -= servers.len();
            planned.push(Plan {
                profile,
                acl,
                exclusion,
                login,
                n_unchecked: hosts.len() - servers.len(),
                servers,
            });
        }
        planned
    }

    async fn check_servers(
        &self,
        planned: Vec<Plan<'_>>,
        proof: Option<&LoginProof>,
        last_attempt: &LastAttempt,
    ) -> Vec<ProfileCheck> {
        let view = self.services.feed.view();
        let servers = planned.iter().flat_map(|plan| &plan.servers);
        let questions = servers.filter_map(|(_, question)| question.as_ref());
        // Browsers run their login in another way.
        let with_login = questions.clone().find(|(node, account, target)| {
            let server = view.node(node).filter(|_| !target.is_for_browser);
            server.is_some_and(|server| last_attempt.gave_no_session(&view, server, account))
        });
        let usable = planned.iter().filter(|plan| !plan.servers.is_empty());
        let ids = usable.map(|plan| plan.profile.id.to_string());
        let common = v1::CheckLoginRequest {
            proof: proof.cloned(),
            profiles: ids.take(MAX_CHECKED_PROFILES).collect(),
            ..v1::CheckLoginRequest::default()
        };
        let mut answers = ask_agents(&view, questions, with_login, &common).await;
        if let Some(asked) = with_login {
            share_login(asked, &mut answers);
        }
        let now = self.services.clock.since_epoch();
        let checks = planned
            .into_iter()
            .map(|plan| plan.finish(&view, &answers, last_attempt, now));
        checks.collect()
    }
}

impl Plan<'_> {
    fn finish(
        self,
        view: &FarmView,
        answers: &HashMap<Question, CheckedLogin>,
        last_attempt: &LastAttempt,
        now: Duration,
    ) -> ProfileCheck {
        let mut servers = Vec::new();
        for (host, question) in self.servers {
            let answer = question.as_ref().and_then(|question| answers.get(question));
            let has_session = question.as_ref().is_some_and(|(node, account, _)| {
                let server = view.node(node);
                let mut sessions = server
                    .iter()
                    .flat_map(|it| it.occupancy.get(account).sessions);
                sessions.any(|session| {
                    let profile = session.profile.as_ref();
                    !session.id.is_xpra() && profile.is_none_or(|id| *id == self.profile.id)
                })
            });
            let mut steps = vec![of_state(view, host, has_session, now)];
            if self.login == ServerLogin::Browser {
                steps.extend(of_browsers(view, self.profile, host));
            }
            steps.extend(answer.iter().flat_map(|answer| &answer.steps).cloned());
            let limits = answer.and_then(|answer| answer.limits.get(self.profile.id.as_str()));
            steps.extend(limits.map(|limits| Step::Limits.passed(limits.to_string())));
            let warning = self.profile.kdrive_warning();
            steps.extend(warning.map(|text| Step::Desktop.warning(Code::ProgramNeedsKDrive, text)));
            steps.extend(question.and_then(|(node, account, _)| {
                last_attempt.step_of_server(view, view.node(&node)?, &account, self.login)
            }));
            servers.push(ServerCheck {
                server: host.name.clone(),
                would_work: !steps.iter().any(StepResult::has_failed),
                steps: steps.into_iter().map(Into::into).collect(),
                has_session,
            });
        }
        ProfileCheck {
            profile: self.profile.id.to_string(),
            would_work: servers.iter().any(|server| server.would_work),
            acl: Some(self.acl.into()),
            name: self.profile.name.clone(),
            client: self.exclusion.map(Into::into),
            servers,
            unchecked_servers: u32::try_from(self.n_unchecked).unwrap_or(u32::MAX),
        }
    }
}

/// Copies the result of [`Step::Login`] to the other profiles with the same server and account.
fn share_login(asked: &Question, answers: &mut HashMap<Question, CheckedLogin>) {
    let mut own = answers.get(asked).into_iter().flat_map(|it| &it.steps);
    let login = own.find(|step| step.is_of(Step::Login)).cloned();
    let (node, account, target) = asked;
    for ((other_node, other_account, other_target), answer) in answers {
        if other_node == node && other_account == account && other_target != target {
            answer.steps.extend(login.clone());
        }
    }
}

/// The agent of `with_login` also runs the user's login files.
async fn ask_agents<'a>(
    view: &FarmView,
    questions: impl Iterator<Item = &'a Question>,
    with_login: Option<&Question>,
    common: &v1::CheckLoginRequest,
) -> HashMap<Question, CheckedLogin> {
    let limit = with_login.map_or(TIMEOUT, |_| TIMEOUT + LOGIN_TIMEOUT);
    let deadline = Instant::now() + limit;
    let permits = Arc::new(Semaphore::new(MAX_CALLS));
    let mut answers = HashMap::new();
    let mut calls = JoinSet::new();
    for question in questions {
        let late = unanswered("its agent has not answered in time");
        if answers.insert(question.clone(), late).is_none()
            && let Some(link) = view.link(&question.0)
        {
            let (_, account, target) = question;
            let request = v1::CheckLoginRequest {
                user: account.to_string(),
                target: Some(target.clone()),
                runs_login: with_login == Some(question),
                ..common.clone()
            };
            let limit = if request.runs_login { limit } else { TIMEOUT };
            let link = link.clone();
            let question = question.clone();
            let permits = Arc::clone(&permits);
            calls.spawn(async move {
                let _permit = permits.acquire().await;
                let steps = link.check_login(request, limit).await;
                (question, steps)
            });
        }
    }
    while let Ok(Some(Ok((question, steps)))) = timeout_at(deadline, calls.join_next()).await {
        let failed = |error| unanswered(&runtime::printable(&runtime::chain_text(&error)));
        answers.insert(question, steps.unwrap_or_else(failed));
    }
    answers
}

fn unanswered(why: &str) -> CheckedLogin {
    CheckedLogin {
        steps: vec![Step::Server.unknown(why)],
        ..CheckedLogin::default()
    }
}

/// Returns why a server can't show this profile in a browser.
fn of_browsers(
    view: &FarmView,
    profile: &SessionProfile,
    host: &ProfileHost,
) -> Option<StepResult> {
    let why = match view.hosts().resolve(host).and_then(|node| view.node(node)) {
        Some(server) if server.serves_browsers(profile) || !server.reachability.is_live() => {
            return None;
        }
        Some(server) => server.browser_obstacle(profile),
        None => "they need an agent in the mesh",
    };
    Some(Step::Client.failed(
        Code::BrowsersUnserved,
        format!("browsers get no {} here: {why}", profile.kind().noun()),
    ))
}

/// Returns the result of [`Step::Server`].
fn of_state(view: &FarmView, host: &ProfileHost, has_session: bool, now: Duration) -> StepResult {
    let resumes = |readiness: &Readiness| match readiness {
        Readiness::Draining(drain) => !drain.is_closed(now),
        other => *other == Readiness::Full,
    };
    let server = view.hosts().resolve(host).and_then(|node| view.node(node));
    match server {
        _ if view.is_revoked(host) => StepResult {
            remedy: "let it join again, or run on the CA host: x2gobrokerctl release NAME"
                .to_owned(),
            ..Step::Server.failed(Code::CertificateRevoked, "it was revoked")
        },
        None => Step::Server.unknown("it has no agent in the mesh"),
        Some(server) if !server.reachability.is_live() => {
            Step::Server.failed(Code::ServerDown, "it is down")
        }
        Some(server) => match (&server.state.readiness, server.why_avoided()) {
            (Readiness::Ready, None) if server.state.counts.unexplained_starts > 0 => Step::Server
                .warning(
                    Code::SessionsDoNotStart,
                    "it is the last choice: the last starts of several users have failed",
                ),
            (Readiness::Ready, None) => Step::Server.passed("it is ready"),
            (Readiness::Ready, Some(why)) => Step::Server.warning(
                Code::ServerNotReady,
                format!("it is the last choice: {why}"),
            ),
            (other, _) if has_session && resumes(other) => {
                Step::Server.warning(Code::ServerNotReady, format!("it is {other}{ONLY_RESUME}"))
            }
            (other, _) => Step::Server.failed(Code::ServerNotReady, format!("it is {other}")),
        },
    }
}

const FIND_NAME: &str =
    "use the name that `id` accepts on the broker; in a directory, it may include the domain";

/// In all profiles together. The answer must fit into one message.
const MAX_SERVERS: usize = 1000;
const MAX_PROFILES: usize = 10_000;
const MAX_CALLS: usize = 64;
/// An agent needs 6 s if a home hangs and another user is being checked.
const TIMEOUT: Duration = Duration::from_secs(9);
/// The limit in `deploy/x2goserver/check-login`, and a second to stop the login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(9);

#[cfg(test)]
mod tests {
    use super::of_state;
    use crate::farm::view::testing::view_with_revoked;
    use crate::profiles::SessionProfiles;

    #[test]
    fn revoked_server_is_no_host_without_an_agent() {
        let view = view_with_revoked("s2");
        let (profiles, _) = SessionProfiles::parse("profiles", "[a]\nhost=s1,s2").unwrap();
        let hosts = profiles.get("a").unwrap().hosts.iter();
        let failures =
            hosts.map(|host| of_state(&view, host, false, std::time::Duration::ZERO).has_failed());
        assert_eq!(Vec::from_iter(failures), [false, true]);
    }
}
