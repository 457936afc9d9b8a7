//! Compares what operators see with what has really happened.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::{Code, Problem, RESERVATION_LIFE, START_SETTLED};

use super::conditions::{Conditions, Fault};
use super::history::{Answer, History, Login, Session, Status};
use super::knowledge::was_admitted;
use super::people::Account;
use super::schedule::{Profile, Schedule};
use crate::lab::HostName;

/// Checks each status. The error names the seed and the broken promise, and has the last minutes of the history.
pub(super) fn check(schedule: &Schedule, history: &History) -> Result<(), String> {
    for status in &history.statuses {
        let case = Case {
            schedule,
            history,
            status,
        };
        case.check().map_err(|promise| case.report(&promise))?;
    }
    Ok(())
}

/// One status in its history.
struct Case<'a> {
    schedule: &'a Schedule,
    history: &'a History,
    status: &'a Status,
}

impl Case<'_> {
    fn check(&self) -> Result<(), String> {
        let Status {
            not_ready,
            suspect,
            relayed,
            problems,
            ..
        } = self.status;
        if let Some(server) = not_ready
            .iter()
            .find(|server| !self.may_be_at_fault(**server))
        {
            return Err(format!("{server} is healthy, but not ready"));
        }
        if !self.is_calm_since(self.before(HEALED)) {
            return Ok(());
        }
        if let Some(server) = suspect.first() {
            return Err(format!("{server} is suspect without a fault"));
        }
        if let Some(server) = relayed.first() {
            return Err(format!("{server} is still relayed"));
        }
        if let Some(problem) = problems.iter().find(|problem| !self.may_be_true(problem)) {
            return Err(format!(
                "doctor reports what is not true: {}: {problem:#}",
                problem.host
            ));
        }
        let is_reported = |key: &&str| {
            problems
                .iter()
                .any(|problem| problem.key.as_deref() == Some(key))
        };
        match self
            .exceeded_limits()
            .into_iter()
            .find(|key| !is_reported(key))
        {
            Some(key) => Err(format!("doctor does not report that {key} is exceeded")),
            None => Ok(()),
        }
    }

    /// Returns whether sessions have crashed on a server, or nothing else explains the failed starts of several users.
    fn may_be_at_fault(&self, server: HostName) -> bool {
        let works = |it: &Conditions| {
            !it.has(&Fault::Crashes(server)) && !it.has(&Fault::NoAccounts(server))
        };
        let mut failed = self.failed_on(server);
        failed.retain(|login| {
            self.schedule.account(login.user) == Account::Sound
                && !self.schedule.is_broken(login.profile)
        });
        !self.history.always(Duration::ZERO, self.status.at, works) || n_users(&failed) > 1
    }

    fn may_be_true(&self, problem: &Problem) -> bool {
        let mut servers = self.schedule.shape.servers().into_iter();
        let server = servers.find(|server| server.to_string() == problem.host);
        let sessions = || {
            self.history
                .sessions
                .iter()
                .filter(|it| self.has_lately_existed(it))
        };
        match (&problem.code, server) {
            (Code::SessionsDoNotStart, Some(server)) => {
                let mut failed = self.failed_on(server);
                failed.retain(|login| !self.is_own_fault(login.user, server));
                n_users(&failed) > 1
            }
            (Code::ProfileFails, _) => {
                [Profile::Farm, Profile::Limited]
                    .into_iter()
                    .any(|profile| {
                        problem.section.as_deref() == Some(profile.id()) && self.may_fail(profile)
                    })
            }
            (Code::SecondDesktop, Some(server)) => sessions().any(|here| {
                here.server == server
                    && sessions()
                        .any(|other| other.login.user == here.login.user && other.server != server)
            }),
            (Code::LimitExceeded, _) => {
                let exceeded =
                    self.limits_exceeded_by(&Vec::from_iter(sessions()), self.n_reserved());
                exceeded
                    .iter()
                    .any(|key| problem.key.as_deref() == Some(key))
            }
            (Code::ProofRefused, _) => self
                .logins_since(self.before(HEALED + LAG))
                .any(|login| self.schedule.account(login.user) == Account::Unproven),
            // A refused proof is no fault of the schedule, and never ends.
            (Code::UsersWait, _) => self.logins_since(self.before(CHECKED)).any(|login| {
                login.answer == Answer::TryAgain
                    && self.schedule.account(login.user) == Account::Unproven
            }),
            (Code::SshdRefuses, _) => (0..self.schedule.shape.users)
                .any(|user| self.schedule.account(user) == Account::Denied),
            _ => false,
        }
    }

    /// Returns the logins that got no lasting session on a server, since the last one that did.
    fn failed_on(&self, server: HostName) -> Vec<Login> {
        let here = || {
            self.history
                .sessions
                .iter()
                .filter(move |it| it.server == server)
        };
        let is_known =
            |it: &&Session| self.has_lasted(it) && self.is_calm_since(self.before(HEALED));
        let worked = here()
            .filter(is_known)
            .map(|it| it.begun)
            .max()
            .unwrap_or_default();
        let is_unused = |login: &&Login| {
            (login.answer == Answer::New(server) || login.answer == Answer::Abandoned)
                && !here().any(|it| it.login == **login && self.has_lasted(it))
        };
        let short = here()
            .filter(|it| !self.has_lasted(it) && (worked..=self.status.at).contains(&it.begun));
        let unused = self.logins_since(worked).filter(is_unused).copied();
        unused.chain(short.map(|it| it.login)).collect()
    }

    /// Returns whether the farm has had the chance to see that a user's account is the cause.
    fn is_own_fault(&self, user: u16, server: HostName) -> bool {
        let is_elsewhere = |it: &Session| {
            it.login.user == user
                && it.server != server
                && it.ended <= self.before(LAG)
                && self.is_calm_since(it.begun.saturating_sub(LAG))
        };
        let is_under_way = |it: &Session| {
            it.login.user == user && it.server == server && self.has_lately_existed(it)
        };
        match self.schedule.account(user) {
            Account::Sound | Account::Exits => false,
            Account::Denied | Account::Unproven => true,
            Account::Crashes => {
                self.history.sessions.iter().any(is_elsewhere)
                    && !self.history.sessions.iter().any(is_under_way)
            }
        }
    }

    /// Returns whether sessions of a profile have ended at once for several users, and none has lasted since the last fault.
    fn may_fail(&self, profile: Profile) -> bool {
        let sessions = self.history.sessions.iter();
        let sessions =
            sessions.filter(|it| it.login.profile == profile && it.begun <= self.status.at);
        let (lasted, short): (Vec<&Session>, Vec<_>) = sessions.partition(|it| self.has_lasted(it));
        let short: Vec<Login> = short.iter().map(|it| it.login).collect();
        let is_known = |it: &&Session| {
            it.begun >= self.before(WORKS_FOR) && self.is_calm_since(it.login.begun)
        };
        n_users(&short) > 1 && !lasted.iter().any(is_known)
    }

    /// Returns the keys of the limits that admitted sessions have exceeded for long enough to be reported.
    fn exceeded_limits(&self) -> Vec<&'static str> {
        let since = self.before(if self.schedule.shares_the_machine {
            CHECKED
        } else {
            LAG
        });
        let is_counted = |it: &&Session| {
            let has_space = |now: &Conditions| !now.has(&Fault::FullDisk(it.server));
            it.begun <= since
                && it.ended > self.status.at
                && was_admitted(self.history, &it.login)
                && self
                    .history
                    .always(it.login.begun, it.begun + LAG, has_space)
        };
        self.limits_exceeded_by(
            &Vec::from_iter(self.history.sessions.iter().filter(is_counted)),
            0,
        )
    }

    /// `n_reserved` is for the limited profile.
    fn limits_exceeded_by(&self, sessions: &[&Session], n_reserved: usize) -> Vec<&'static str> {
        let Schedule {
            max_of_user,
            max_of_server,
            first_limit,
            ..
        } = *self.schedule;
        let count = |is_selected: &dyn Fn(&Session) -> bool| {
            sessions.iter().filter(|it| is_selected(it)).count()
        };
        let n_of_profile = count(&|it| it.login.profile == Profile::Limited) + n_reserved;
        let n_of_server = sessions
            .iter()
            .map(|one| count(&|it| it.server == one.server))
            .max();
        let n_of_user = sessions
            .iter()
            .map(|one| count(&|it| it.login.user == one.login.user))
            .max();
        let limits = [
            ("broker-max-sessions", Some(n_of_profile), first_limit),
            ("max_sessions", n_of_server, max_of_server),
            (
                "max-sessions-per-user",
                n_of_user,
                max_of_user.unwrap_or(u32::MAX),
            ),
        ];
        let exceeded = limits
            .into_iter()
            .filter(|(_, n, max)| *n > Some(*max as usize));
        exceeded.map(|(key, ..)| key).collect()
    }

    /// Returns how many reservations the limited profile may have.
    fn n_reserved(&self) -> usize {
        let is_open = |(login, _): &(Login, HostName)| {
            let is_used = |it: &Session| it.login == *login && it.begun <= self.status.at;
            login.profile == Profile::Limited
                && (login.begun..=login.ended + RESERVATION_LIFE + LAG).contains(&self.status.at)
                && !self.history.sessions.iter().any(is_used)
        };
        let reservations = self.history.reservations(&self.schedule.shape.servers());
        reservations.into_iter().filter(is_open).count()
    }

    fn logins_since(&self, since: Duration) -> impl Iterator<Item = &Login> {
        let logins = self.history.logins.iter();
        logins.filter(move |login| login.ended >= since && login.begun <= self.status.at)
    }

    fn has_lasted(&self, session: &Session) -> bool {
        let settled = session.begun + START_SETTLED + Duration::from_secs(1);
        settled <= session.ended && settled <= self.before(LAG)
    }

    fn has_lately_existed(&self, session: &Session) -> bool {
        session.begun <= self.status.at + LAG && session.ended >= self.before(LAG)
    }

    fn is_calm_since(&self, since: Duration) -> bool {
        self.history
            .always(since, self.status.at, |it| it.0.is_empty())
    }

    fn before(&self, time: Duration) -> Duration {
        self.status.at.saturating_sub(time)
    }

    fn report(&self, promise: &str) -> String {
        let Status { at, broker, .. } = self.status;
        let Schedule {
            seed,
            people,
            max_of_user,
            max_of_server,
            first_limit,
            ..
        } = self.schedule;
        let from = self.before(2 * HEALED);
        let logins = Vec::from_iter(self.logins_since(from).copied());
        format!(
            "seed {seed}: at {at:.1?} on {broker}, {promise}\n{people:?}\nlimits: {max_of_server} of a server, \
             {first_limit} of the profile, {max_of_user:?} of a user\n{}",
            self.history.excerpt(from, *at, &logins)
        )
    }
}

fn n_users(logins: &[Login]) -> usize {
    BTreeSet::from_iter(logins.iter().map(|login| login.user)).len()
}

/// The time after the last fault from which all reports must be true.
const HEALED: Duration = Duration::from_secs(60);
/// The time until `doctor` shows the end of a problem.
const LAG: Duration = Duration::from_secs(8);
/// A real broker looks for exceeded limits once a minute, and reports them after half a minute.
const CHECKED: Duration = Duration::from_secs(100);
/// A session that has lasted clears its profile for at least this time.
const WORKS_FOR: Duration = Duration::from_secs(8 * 60);
