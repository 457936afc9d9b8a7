//! The result of a login check as operators read it: a headline, a verdict for each profile, and the steps behind them.

use std::collections::BTreeMap;

use proto::operator::{BrokerCheck, CheckLoginResponse, ProfileCheck, ServerCheck, Session};
use proto::{Code, LoginClient, Outcome, Step, StepResult, v1};
use runtime::printable;

use super::check_login::{has_failed, refusal_of};
use super::text::hang;
use crate::farm::names::first_names;

#[derive(Debug)]
pub struct LoginReport {
    pub headline: String,
    /// For which client the report holds.
    pub assumption: String,
    /// What no member of the farm can see.
    pub unchecked: &'static str,
    /// The steps that are the same for all profiles.
    pub broker_steps: Vec<StepRow>,
    /// The worst ones first.
    pub profiles: Vec<ProfileVerdict>,
}

#[derive(Debug)]
pub struct ProfileVerdict {
    pub id: String,
    /// As users see it.
    pub name: String,
    pub verdict: Verdict,
    pub reason: String,
    pub steps: Vec<StepRow>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The user would get no desktop.
    Fails,
    /// It depends on the broker that the client reaches.
    Varies,
    /// The user does not see the profile.
    Missing,
    /// It depends on something that was not checked, or the last attempt has failed without a known cause.
    Unknown,
    Works,
}

/// A step in a table.
#[derive(Clone, Debug)]
pub struct StepRow {
    /// `broker`, the name of another broker, a profile in brackets, or a server after its profile.
    pub place: String,
    pub result: StepResult,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Self::Fails => "fails",
            Self::Varies => "varies",
            Self::Missing => "missing",
            Self::Unknown => "unknown",
            Self::Works => "works",
        }
    }

    pub fn is_bad(self) -> bool {
        self < Self::Unknown
    }
}

impl StepRow {
    fn new(place: &str, result: &v1::StepResult) -> Self {
        Self {
            place: place.to_owned(),
            result: result.clone().into(),
        }
    }

    pub fn is_warning(&self) -> bool {
        matches!(self.result.outcome, Outcome::Warning(_))
    }

    /// Sorts failures first, then warnings, and passed steps last.
    pub fn urgency(&self) -> impl Ord + use<> {
        let result = &self.result;
        (
            result.has_passed(),
            result.is_unknown(),
            !result.has_failed(),
        )
    }
}

impl LoginReport {
    pub fn new(check: &CheckLoginResponse) -> Self {
        let mut profiles =
            Vec::from_iter(check.profiles.iter().map(|profile| judge(check, profile)));
        for other in &check.other_brokers {
            for profile in &other.profiles {
                if profiles.iter().all(|known| known.id != profile.profile) {
                    let reason = format!(
                        "{} lacks this profile, but {} offers it; {PUSH}",
                        check.broker, other.broker
                    );
                    profiles.push(ProfileVerdict::new(profile, Verdict::Varies, &reason));
                }
            }
        }
        profiles.sort_by_key(|profile| profile.verdict);
        Self {
            headline: headline(check, &profiles),
            assumption: assumption(check),
            unchecked: UNCHECKED,
            broker_steps: broker_steps(check),
            profiles,
        }
    }
}

impl ProfileVerdict {
    fn new(profile: &ProfileCheck, verdict: Verdict, reason: &str) -> Self {
        let id = profile.profile.clone();
        let place = format!("[{id}]");
        let mut steps = Vec::from_iter(
            profile
                .acl
                .iter()
                .chain(&profile.client)
                .map(|step| StepRow::new(&place, step)),
        );
        for server in &profile.servers {
            let place = format!("{place} {}", server.server);
            steps.extend(server.steps.iter().map(|step| StepRow::new(&place, step)));
        }
        steps.sort_by_key(StepRow::urgency);
        Self {
            name: printable(if profile.name.is_empty() {
                &id
            } else {
                &profile.name
            }),
            id,
            verdict,
            reason: printable(reason),
            steps,
        }
    }
}

/// The first obstacle on the user's way decides.
fn judge(check: &CheckLoginResponse, profile: &ProfileCheck) -> ProfileVerdict {
    let with = |verdict, reason: &str| ProfileVerdict::new(profile, verdict, reason);
    if let Some(reason) = dispute(check, profile) {
        return with(Verdict::Varies, &reason);
    }
    if let Some(refusal) = refusal_of(profile) {
        return with(Verdict::Missing, &refusal.text);
    }
    if check.steps.iter().any(has_failed) {
        return with(
            Verdict::Fails,
            &format!("the login stops on {}", check.broker),
        );
    }
    if let Some(session) = check
        .hung_sessions
        .iter()
        .find(|session| may_belong_to(session, profile))
    {
        return with(
            Verdict::Fails,
            &format!("the session {} on {} hangs", session.id, session.node),
        );
    }
    let of_resume = obstacle_to_resume(profile);
    if let Some((Verdict::Fails, reason)) = &of_resume {
        return with(Verdict::Fails, reason);
    }
    let acl = profile.acl.clone().map(StepResult::from);
    let of_servers = profile.servers.iter().flat_map(|server| &server.steps);
    let doubt = acl.filter(|acl| !acl.has_passed()).or_else(|| {
        let mut steps = of_servers.cloned().map(StepResult::from);
        steps.find(|step| step.has_code(&Code::ProgramNeedsKDrive))
    });
    let doubt = doubt
        .map(|step| step.text)
        .or(of_resume.map(|(_, reason)| reason))
        .or_else(|| unexplained_attempt(check, profile));
    let mut working = Vec::new();
    let mut unchecked = None;
    for server in &profile.servers {
        match Evidence::of(server) {
            Evidence::Works => working.push(server),
            Evidence::Unchecked(why) if server.has_session => {
                let reason = format!("{}, which has the user's session: {why}", server.server);
                return with(Verdict::Unknown, &reason);
            }
            Evidence::Unchecked(why) => {
                unchecked.get_or_insert_with(|| format!("{}: {why}", server.server));
            }
            Evidence::Fails => {}
        }
    }
    let failure = most_relevant_failure(profile);
    if working.is_empty() {
        let too_many = "too many servers; check this profile alone";
        let unchecked = unchecked.as_deref();
        return match unchecked.or((profile.unchecked_servers > 0).then_some(too_many)) {
            Some(why) => with(Verdict::Unknown, why),
            None => with(
                Verdict::Fails,
                failure.as_deref().unwrap_or("it has no server"),
            ),
        };
    }
    if let Some(doubt) = doubt {
        return with(Verdict::Unknown, &doubt);
    }
    let share = format!("on {} of {} servers", working.len(), profile.servers.len());
    let only_resume = working.iter().find_map(|server| {
        let step = results(server).find(|step| step.text.ends_with(ONLY_RESUME))?;
        Some(format!("on {}: {}", server.server, step.text))
    });
    let reason = only_resume
        .or(failure.map(|failure| format!("{share}; not on {failure}")))
        .or(unchecked.map(|unchecked| format!("{share}; not known for {unchecked}")))
        .unwrap_or_else(|| {
            let names = working.iter().map(|server| server.server.as_str());
            format!("on {}", first_names(names))
        });
    with(Verdict::Works, &(reason + &limits_on(&working)))
}

/// Returns what to add to a verdict about the limits on these servers. That of the user's session decides.
fn limits_on(servers: &[&ServerCheck]) -> String {
    let has_session = servers.iter().any(|server| server.has_session);
    let mut by_limits = BTreeMap::<Option<String>, Vec<&str>>::new();
    for server in servers.iter().filter(|it| it.has_session == has_session) {
        let step = results(server).find(|step| step.is_of(Step::Limits));
        let names = by_limits.entry(step.map(|step| step.text)).or_default();
        names.push(&server.server);
    }
    let is_uniform = by_limits.len() == 1;
    let texts = by_limits.into_iter().filter_map(|(limits, names)| {
        let place = (!is_uniform).then(|| format!(" on {}", first_names(names.into_iter())));
        Some(format!("; {}{}", limits?, place.unwrap_or_default()))
    });
    texts.collect()
}

/// What the steps on one server show.
enum Evidence {
    /// Its agent has checked the user, and has found no fault.
    Works,
    /// With the reason.
    Unchecked(String),
    Fails,
}

impl Evidence {
    fn of(server: &ServerCheck) -> Self {
        let is_needed = |step: &StepResult| step.is_of(Step::Server) || step.is_of(Step::Account);
        match results(server).find(|step| is_needed(step) && step.is_unknown()) {
            _ if results(server).any(|step| step.has_failed()) => Self::Fails,
            Some(step) => Self::Unchecked(step.text),
            None if results(server).any(|step| step.is_of(Step::Account)) => Self::Works,
            None => Self::Unchecked("its agent was not asked".to_owned()),
        }
    }
}

fn results(server: &ServerCheck) -> impl Iterator<Item = StepResult> {
    server.steps.iter().cloned().map(StepResult::from)
}

/// A user who has a session is sent to its server, however well the others work.
fn obstacle_to_resume(profile: &ProfileCheck) -> Option<(Verdict, String)> {
    let with_session = profile.servers.iter().filter(|server| server.has_session);
    let failures = with_session.flat_map(|server| {
        let steps = server.steps.iter().cloned().map(StepResult::from);
        // Servers that take no new sessions still resume theirs.
        let failed = steps.filter(|step| step.has_failed() && !step.is_of(Step::Server));
        failed.map(|step| {
            let stops_ssh = [Step::Port, Step::Account, Step::Sshd, Step::Login];
            let verdict = if stops_ssh.into_iter().any(|it| step.is_of(it)) {
                Verdict::Fails
            } else {
                Verdict::Unknown
            };
            let reason = format!(
                "{}, which has the user's session: {}",
                server.server, step.text
            );
            (verdict, reason)
        })
    });
    failures.min_by_key(|(verdict, _)| *verdict)
}

/// Returns the first failure of a server. The user's own faults come first, and a server that is drained or down last.
fn most_relevant_failure(profile: &ProfileCheck) -> Option<String> {
    let failures = profile.servers.iter().flat_map(|server| {
        let steps = server.steps.iter().cloned().map(StepResult::from);
        steps
            .filter(StepResult::has_failed)
            .map(|step| (&server.server, step))
    });
    let (server, failure) = failures.min_by_key(|(_, step)| {
        let is_own = step.is_of(Step::Account)
            || step.is_of(Step::Home)
            || step.is_of(Step::Login)
            || step.has_code(&Code::SshdRefuses);
        (!is_own, step.is_of(Step::Server))
    })?;
    Some(format!("{server}: {}", failure.text))
}

/// Describes the user's last attempt, if it gave no desktop although all checks pass.
fn unexplained_attempt(check: &CheckLoginResponse, profile: &ProfileCheck) -> Option<String> {
    let failed_attempt = |steps: &[v1::StepResult]| {
        let mut steps = steps.iter().cloned().map(StepResult::from);
        steps.find(|step| step.has_code(&Code::StartFailed))
    };
    let on_broker = failed_attempt(&check.steps).map(|step| step.text);
    // The other servers may have the same files, but have not run them.
    let in_login = profile.servers.iter().find_map(|server| {
        let step = results(server).find(|step| step.has_code(&Code::LoginFileWrong))?;
        Some(format!("{}: {step}", server.server))
    });
    on_broker.or(in_login).or_else(|| {
        let mut working = profile.servers.iter().filter(|server| server.would_work);
        working.find_map(|server| {
            Some(format!(
                "{}: {}",
                server.server,
                failed_attempt(&server.steps)?
            ))
        })
    })
}

/// Describes how another broker decides differently.
fn dispute(check: &CheckLoginResponse, profile: &ProfileCheck) -> Option<String> {
    let other = check
        .other_brokers
        .iter()
        .find(|other| other.disputed_profiles.contains(&profile.profile))?;
    let theirs = other
        .profiles
        .iter()
        .find(|theirs| theirs.profile == profile.profile);
    let [here, there] = [&check.broker, &other.broker];
    Some(match (refusal_of(profile), theirs.map(refusal_of)) {
        (Some(refusal), _) => format!("{there} offers it, but on {here}, {}", refusal.text),
        (None, Some(Some(refusal))) => {
            format!("{here} offers it, but on {there}, {}", refusal.text)
        }
        (None, Some(None)) if check.steps.iter().any(has_failed) => {
            format!("{there} offers it, but the login stops on {here}")
        }
        (None, None) if !check.broker.is_empty() && stopping_step(other).is_none() => {
            format!("{there} lacks this profile, but {here} offers it; {PUSH}")
        }
        (None, _) => format!("{here} offers it, but {there} does not"),
    })
}

/// Returns a step that stops the user at another broker before any profile counts.
fn stopping_step(other: &BrokerCheck) -> Option<StepResult> {
    let mut steps = other.steps.iter().cloned().map(StepResult::from);
    steps.find(|step| {
        step.has_failed() && !step.is_of(Step::Acl) && !step.has_code(&Code::AclDenies)
    })
}

fn may_belong_to(session: &Session, profile: &ProfileCheck) -> bool {
    match session.profile.as_str() {
        "" => profile
            .servers
            .iter()
            .any(|server| server.server == session.node),
        id => id == profile.profile,
    }
}

fn headline(check: &CheckLoginResponse, profiles: &[ProfileVerdict]) -> String {
    let user = &check.user;
    if let Some(failed) = check.steps.iter().find(|step| has_failed(step)) {
        if check.steps.iter().any(|step| step.text == NO_ACCOUNT) {
            return format!("There is no account {user} on {}.", check.broker);
        }
        return format!(
            "A login of {user} would stop on the broker: {}.",
            failed.text
        );
    }
    if let Some((broker, why)) = check
        .other_brokers
        .iter()
        .find_map(|other| Some((&other.broker, stopping_step(other)?.text)))
    {
        return format!("A login of {user} would stop on {broker}: {why}.");
    }
    let names = |verdict| {
        let wanted = Vec::from_iter(profiles.iter().filter(|profile| profile.verdict == verdict));
        (!wanted.is_empty())
            .then(|| first_names(wanted.iter().map(|profile| profile.name.as_str())))
    };
    if profiles
        .iter()
        .all(|profile| profile.verdict == Verdict::Missing)
        && profiles.len() != 1
    {
        return format!("{user} may use no session profile.");
    }
    let is_relevant = |session: &&Session| {
        check
            .profiles
            .iter()
            .any(|profile| may_belong_to(session, profile))
    };
    let sentences = [
        check.hung_sessions.iter().find(is_relevant).and_then(hang),
        names(Verdict::Fails).map(|names| format!("{user} would get no desktop with {names}.")),
        names(Verdict::Varies).map(|names| format!("The brokers disagree about {names}.")),
        names(Verdict::Missing).map(|names| format!("{user} does not see {names}.")),
        names(Verdict::Unknown).map(|names| format!("The result for {names} is not certain.")),
        names(Verdict::Works).map(|names| format!("{user} can use {names}.")),
        refusals_over_ssh(check),
    ];
    Vec::from_iter(sentences.into_iter().flatten()).join(" ")
}

/// For a user whose way to the brokers is not known.
fn refusals_over_ssh(check: &CheckLoginResponse) -> Option<String> {
    let refuses = |steps: &[v1::StepResult]| {
        let mut steps = steps.iter().cloned().map(StepResult::from);
        steps
            .rfind(|step| step.is_of(Step::Client) && !step.has_code(&Code::SignOnRefuses))
            .map(|step| step.outcome.code().is_some())
    };
    let here = refuses(&check.steps).unwrap_or(false);
    // Other brokers list only the steps with other results.
    let others = check
        .other_brokers
        .iter()
        .filter(|other| refuses(&other.steps).unwrap_or(here));
    let own = here.then_some(check.broker.as_str());
    let names = Vec::from_iter(
        own.into_iter()
            .chain(others.map(|other| other.broker.as_str())),
    );
    (!names.is_empty()).then(|| {
        format!(
            "Over SSH, the login would stop on {}.",
            first_names(names.into_iter())
        )
    })
}

fn assumption(check: &CheckLoginResponse) -> String {
    let Some(kind) = LoginClient::parse(&check.client_kind) else {
        return "Checked for X2Go Client. This broker is too old to consider browsers or the user's last attempt.".to_owned();
    };
    let attempt = check.last_attempt.as_ref().filter(|attempt| {
        let is_same_kind = attempt.client_kind == check.client_kind
            || (attempt.is_over_ssh && kind == LoginClient::Ssh);
        attempt.client == check.client && is_same_kind
    });
    let source = match attempt {
        Some(attempt) if attempt.is_refusal => ", as in the last attempt, which was refused",
        Some(_) => ", as in the last attempt",
        None => "",
    };
    match check.client.as_str() {
        "" => format!("Checked for {kind}, without an address."),
        address => format!("Checked for {kind} at {address}{source}."),
    }
}

fn broker_steps(check: &CheckLoginResponse) -> Vec<StepRow> {
    let mut rows = Vec::from_iter(check.steps.iter().map(|step| StepRow::new("broker", step)));
    for other in &check.other_brokers {
        rows.extend(
            other
                .steps
                .iter()
                .map(|step| StepRow::new(&other.broker, step)),
        );
        if other.steps.is_empty() && other.disputed_profiles.is_empty() {
            let same = Step::User.passed("all steps and ACLs have the same results there");
            rows.push(StepRow::new(&other.broker, &same.into()));
        }
    }
    rows.sort_by_key(StepRow::urgency);
    rows
}

/// The text of [`Step::User`] for an unknown name.
pub(crate) const NO_ACCOUNT: &str = "this broker host has no such account";
/// How the text of [`Step::Server`] ends for a server that takes no new sessions, but has one of the user.
pub(crate) const ONLY_RESUME: &str =
    ", so the user can resume a session there, but start no new one";
const UNCHECKED: &str = "Not checked: passwords, and whether the client reaches the broker and trusts its certificate or host key.";
const PUSH: &str = "on the broker with the right profiles, run: x2gobrokerctl push";

#[cfg(test)]
mod tests {
    use proto::Code;
    use proto::operator::{BrokerCheck, ServerCheck};

    use super::{CheckLoginResponse, LoginReport, ProfileCheck, Session, Step};

    /// Each server works, or is down.
    fn profile(name: &str, servers: &[bool]) -> ProfileCheck {
        let server = |(would_work, number): (&bool, u8)| ServerCheck {
            server: format!("s{number}"),
            would_work: *would_work,
            steps: vec![if *would_work {
                Step::Account.passed("").into()
            } else {
                Step::Server.failed(Code::ServerDown, "it is down").into()
            }],
            has_session: false,
        };
        ProfileCheck {
            profile: name.to_lowercase(),
            name: name.to_owned(),
            acl: Some(Step::Acl.passed("").into()),
            servers: servers.iter().zip(1..).map(server).collect(),
            ..ProfileCheck::default()
        }
    }

    #[test]
    fn what_happened_and_own_faults_decide_the_verdict() {
        let drained = || Step::Server.failed(Code::ServerNotReady, "it is draining");
        let home = || Step::Home.failed(Code::UserFileWrong, "foreign home");
        let port = || Step::Port.failed(Code::SshPortClosed, "no sshd");
        let missed = || Step::Start.warning(Code::StartFailed, "no session");
        let silent = || Step::Server.unknown("no answer");
        let login = || Step::Login.failed(Code::LoginFileWrong, "exec");
        for (servers, expected) in [
            (vec![vec![silent()]], "unknown s1: no answer"),
            (
                vec![vec![Step::Account.unknown("refused")]],
                "unknown s1: refused",
            ),
            (
                vec![vec![drained()], vec![silent()]],
                "unknown s2: no answer",
            ),
            (
                vec![vec![], vec![silent()]],
                "works on 1 of 2 servers; not known for s2: no answer",
            ),
            (vec![vec![login(), missed()]], "fails s1: exec"),
            (vec![vec![], vec![login(), missed()]], "unknown s2: exec"),
            (
                vec![vec![drained()], vec![home()]],
                "fails s2: foreign home",
            ),
            (
                vec![vec![drained()], vec![port()], vec![drained(), home()]],
                "fails s3: foreign home",
            ),
            (vec![vec![drained()], vec![port()]], "fails s2: no sshd"),
            (vec![vec![], vec![missed()]], "unknown s2: no session"),
            (
                vec![vec![drained()], vec![missed()]],
                "unknown s2: no session",
            ),
            (
                vec![vec![], vec![home(), missed()]],
                "works on 1 of 2 servers; not on s2: foreign home",
            ),
            (vec![vec![Step::Start.unknown("earlier")]], "works on s1"),
        ] {
            let server = |(steps, number): (Vec<super::StepResult>, u8)| ServerCheck {
                server: format!("s{number}"),
                would_work: !steps.iter().any(super::StepResult::has_failed),
                steps: steps
                    .into_iter()
                    .chain([Step::Account.passed("")])
                    .map(Into::into)
                    .collect(),
                has_session: false,
            };
            let check = CheckLoginResponse {
                profiles: vec![ProfileCheck {
                    servers: servers.into_iter().zip(1..).map(server).collect(),
                    ..profile("Office", &[])
                }],
                ..CheckLoginResponse::default()
            };
            let found = &LoginReport::new(&check).profiles[0];
            let line = format!("{} {}", found.verdict.name(), found.reason);
            assert!(line.starts_with(expected), "{line}");
        }
    }

    #[test]
    fn server_with_the_session_of_the_user_decides() {
        for (step, code, expected) in [
            (Step::Account, Code::ProcessLimit, "fails"),
            (Step::Sshd, Code::SshdRefuses, "fails"),
            (Step::Home, Code::HomeUnusable, "unknown"),
            (Step::Server, Code::ServerNotReady, "works"),
        ] {
            let mut office = profile("Office", &[false, true]);
            office.servers[0].steps = vec![step.failed(code, "why").into()];
            let verdicts = [true, false].map(|has_session| {
                office.servers[0].has_session = has_session;
                let found = super::judge(&CheckLoginResponse::default(), &office);
                found.verdict.name()
            });
            assert_eq!(verdicts, [expected, "works"], "{step:?}");
        }
    }

    #[test]
    fn each_profile_has_one_verdict_and_the_worst_come_first() {
        let denied = |name| ProfileCheck {
            acl: Some(Step::Acl.failed(Code::AclDenies, "line 3 denies").into()),
            ..profile(name, &[])
        };
        let mut check = CheckLoginResponse {
            user: "bob".to_owned(),
            broker: "b1".to_owned(),
            profiles: vec![
                profile("Office", &[true, false]),
                ProfileCheck {
                    acl: Some(Step::Acl.unknown("it depends").into()),
                    ..profile("Campus", &[true])
                },
                denied("CAD"),
                profile("Old", &[true]),
                profile("Strict", &[true]),
                profile("GPU", &[false]),
            ],
            other_brokers: vec![BrokerCheck {
                broker: "b2".to_owned(),
                disputed_profiles: ["old", "strict", "new"].map(str::to_owned).into(),
                profiles: vec![denied("Strict"), profile("New", &[])],
                ..BrokerCheck::default()
            }],
            ..CheckLoginResponse::default()
        };
        let report = LoginReport::new(&check);
        let expected = [
            "GPU fails s1: it is down",
            "Old varies b2 lacks this profile",
            "Strict varies b1 offers it, but on b2, line 3 denies",
            "New varies b1 lacks this profile",
            "CAD missing line 3 denies",
            "Campus unknown it depends",
            "Office works on 1 of 2 servers; not on s2: it is down",
        ];
        assert_eq!(report.profiles.len(), expected.len());
        for (found, expected) in report.profiles.iter().zip(expected) {
            let line = format!("{} {} {}", found.name, found.verdict.name(), found.reason);
            assert!(line.starts_with(expected), "{line}");
        }
        assert!(
            report
                .headline
                .starts_with("bob would get no desktop with GPU."),
            "{report:?}"
        );

        check.hung_sessions.push(Session {
            profile: "office".to_owned(),
            hangs: true,
            ..Session::default()
        });
        let report = LoginReport::new(&check);
        assert!(
            report.headline.contains("does not answer") && report.profiles[0].name == "Office",
            "{report:?}"
        );
    }
}
