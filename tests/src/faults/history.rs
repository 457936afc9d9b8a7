//! What really happened in a run. All times are since its start.

use std::fmt::Write as _;
use std::time::Duration;

use proto::{Problem, RESERVATION_LIFE};

use super::conditions::{Conditions, Fault};
use super::schedule::Profile;
use crate::lab::HostName;

/// The record of a run.
#[derive(Debug, Default)]
pub struct History {
    /// In the order of their answers.
    pub logins: Vec<Login>,
    /// In the order of their starts.
    pub sessions: Vec<Session>,
    /// What operators have seen, in the order of time. Only runs with people have these.
    pub statuses: Vec<Status>,
    /// The faults from each time on.
    conditions: Vec<(Duration, Conditions)>,
    /// Servers with the time from which, and until which, they may be drained.
    drains: Vec<(HostName, Duration, Duration)>,
    /// The limit of the limited profile from each time on.
    limits: Vec<(Duration, u32)>,
    /// The changes above, as text.
    changes: Vec<(Duration, String)>,
}

/// A request for a session that a broker has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Login {
    /// The number of the user.
    pub user: u16,
    /// The program that sent the request.
    pub client: Client,
    /// The profile that the user chose.
    pub profile: Profile,
    /// The broker that answered.
    pub broker: HostName,
    /// When the request was sent to this broker.
    pub begun: Duration,
    /// When the answer arrived.
    pub ended: Duration,
    /// The answer.
    pub answer: Answer,
}

/// The kinds of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// X2Go Client 4.1.2.2 or later.
    X2Go,
    /// An earlier one, which uses only the server of the answer.
    OldX2Go,
    /// A browser that opens any desktop of the profile, or a new one.
    Browser,
    /// A browser that opens the session with this position in the history.
    BrowserFor(usize),
}

impl Client {
    /// Returns whether it is a browser.
    pub fn is_browser(self) -> bool {
        matches!(self, Self::Browser | Self::BrowserFor(_))
    }
}

/// What a broker answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Start a session on this server.
    New(HostName),
    /// Resume a session on the first server. The second one has reserved a place, in case the user wants a new one.
    Resume(HostName, Option<HostName>),
    /// The server with the user's desktop is not available.
    TryAgain,
    /// No server takes the session, or a limit is reached.
    NoServer,
    /// The password could not be checked, or no broker answered.
    Failed,
    /// The user has closed the client before the answer.
    Abandoned,
}

/// A session that has started.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    /// The login that led to it.
    pub login: Login,
    /// Its server.
    pub server: HostName,
    /// When it was in the session database.
    pub begun: Duration,
    /// When it ended, or [`Duration::MAX`].
    pub ended: Duration,
}

/// What `status` and `doctor` show at one broker.
#[derive(Clone, Debug)]
pub struct Status {
    /// When it was taken.
    pub at: Duration,
    /// The broker that was asked.
    pub broker: HostName,
    /// Servers that would take sessions, but are shown as not ready.
    pub not_ready: Vec<HostName>,
    /// Servers that logins avoid, because they have missed one.
    pub suspect: Vec<HostName>,
    /// Servers that the broker reaches only through another one.
    pub relayed: Vec<HostName>,
    /// The lines of `doctor`.
    pub problems: Vec<Problem>,
}

impl History {
    /// Ends a session, unless it has ended before.
    pub fn end_session(&mut self, idx: usize, now: Duration) {
        if let Some(session) = self.sessions.get_mut(idx) {
            session.ended = session.ended.min(now);
        }
    }

    /// Returns when the reservation for a session may have ended, if the session began only afterwards. That is the case after
    /// a minute, or if its user has asked again after five seconds.
    pub(super) fn lapse_of(&self, session: &Session) -> Option<Duration> {
        let own = session.login;
        let asked_again = self.logins.iter().filter(|other| {
            other.user == own.user && other.ended >= own.begun + REPEATED && **other != own
        });
        let lapse = asked_again
            .map(|other| other.begun)
            .fold(own.begun + RESERVATION_LIFE, Duration::min);
        (session.begun >= own.ended + REPEATED && session.begun > lapse).then_some(lapse)
    }

    /// Returns each login with each of these servers on which it may have made or renewed a reservation.
    pub(super) fn reservations(&self, servers: &[HostName]) -> Vec<(Login, HostName)> {
        let mut all: Vec<(Login, HostName)> = Vec::new();
        for login in &self.logins {
            let has_unused = |server: HostName| {
                all.iter().any(|(earlier, reserved)| {
                    let is_used = |it: &Session| it.login == *earlier && it.begun < login.begun;
                    (earlier.user, *reserved) == (login.user, server)
                        && earlier.ended + RESERVATION_LIFE >= login.begun
                        && !self.sessions.iter().any(is_used)
                })
            };
            let reserved = match login.answer {
                Answer::New(server) | Answer::Resume(_, Some(server)) => vec![server],
                // The user may choose a new session instead.
                Answer::Resume(server, None)
                    if login.client == Client::X2Go && has_unused(server) =>
                {
                    vec![server]
                }
                Answer::Abandoned => servers.to_vec(),
                _ => Vec::new(),
            };
            all.extend(reserved.into_iter().map(|server| (*login, server)));
        }
        all
    }

    /// Returns when the faults last changed before this time.
    pub(super) fn last_change(&self, time: Duration) -> Option<Duration> {
        self.conditions
            .iter()
            .map(|(at, _)| *at)
            .rfind(|at| *at <= time)
    }

    /// Returns the faults now.
    pub fn current(&self) -> Conditions {
        self.at(Duration::MAX).clone()
    }

    /// Adds a fault. A power cut ends sessions.
    pub fn begin(&mut self, now: Duration, fault: &Fault) {
        for session in &mut self.sessions {
            if *fault == Fault::PowerCut(session.server) {
                session.ended = session.ended.min(now);
            }
        }
        let mut next = self.current();
        next.0.push(fault.clone());
        self.conditions.push((now, next));
        self.changes.push((now, format!("begin: {fault}")));
    }

    /// Ends a fault.
    pub fn end(&mut self, now: Duration, fault: &Fault) {
        let mut next = self.current();
        if let Some(idx) = next.0.iter().position(|other| other == fault) {
            next.0.remove(idx);
        }
        self.conditions.push((now, next));
        self.changes.push((now, format!("end: {fault}")));
    }

    /// Notes that a server may be drained from now on, or that it no longer is.
    pub fn set_drained(&mut self, now: Duration, server: HostName, is_drained: bool) {
        if is_drained {
            self.drains.push((server, now, Duration::MAX));
        } else {
            for (_, _, until) in self.drains.iter_mut().filter(|drain| drain.0 == server) {
                *until = now.min(*until);
            }
        }
        self.changes
            .push((now, format!("{server} drained: {is_drained}")));
    }

    /// Notes a new limit of the limited profile.
    pub fn set_limit(&mut self, now: Duration, limit: u32) {
        self.limits.push((now, limit));
        self.changes.push((now, format!("limit: {limit}")));
    }

    /// Returns whether a server may have been drained at some time in this span.
    pub fn was_drained(&self, server: HostName, from: Duration, to: Duration) -> bool {
        let meets = |drain: &(_, _, _)| drain.0 == server && drain.1 <= to && drain.2 >= from;
        self.drains.iter().any(meets)
    }

    /// Returns all limits in this span.
    pub(super) fn limits(&self, from: Duration, to: Duration) -> impl Iterator<Item = u32> {
        during(&self.limits, from, to).copied()
    }

    /// Returns whether something was true in this whole span.
    pub fn always(
        &self,
        from: Duration,
        to: Duration,
        holds: impl Fn(&Conditions) -> bool,
    ) -> bool {
        holds(self.at(from)) && during(&self.conditions, from, to).all(holds)
    }

    pub(super) fn at(&self, time: Duration) -> &Conditions {
        static CALM: Conditions = Conditions(Vec::new());
        during(&self.conditions, time, time).next().unwrap_or(&CALM)
    }

    /// Returns everything that happened.
    pub fn text(&self) -> String {
        self.excerpt(Duration::ZERO, Duration::MAX, &self.logins)
    }

    /// Returns the changes of the farm in a span, with these logins and their sessions.
    pub(super) fn excerpt(&self, from: Duration, to: Duration, logins: &[Login]) -> String {
        let changes = self
            .changes
            .iter()
            .filter(|(at, _)| (from..=to).contains(at));
        let mut lines: Vec<_> = changes.cloned().collect();
        let active = self.at(from).0.iter();
        lines.extend(active.map(|fault| (from, format!("active: {fault}"))));
        for login in logins {
            let Login {
                user,
                broker,
                client,
                ..
            } = login;
            let profile = login.profile.id();
            lines.push((
                login.begun,
                format!("user {user} asks {broker} for {profile} ({client:?})"),
            ));
            let answer = match login.answer {
                Answer::New(server) => format!("new session on {server}"),
                Answer::Resume(server, None) => format!("resume on {server}"),
                Answer::Resume(server, Some(new)) => format!("resume on {server}, or new on {new}"),
                other => format!("{other:?}"),
            };
            lines.push((
                login.ended,
                format!("user {user} gets from {broker}: {answer}"),
            ));
            for session in self.sessions.iter().filter(|it| it.login == *login) {
                let text = format!("user {user} has a session on {}", session.server);
                lines.push((session.begun, text));
                let text = format!("user {user} has logged out of {}", session.server);
                lines.extend((session.ended < to).then_some((session.ended, text)));
            }
        }
        lines.sort_by_key(|(at, _)| *at);
        lines.iter().fold(String::new(), |mut text, (at, line)| {
            let _infallible = writeln!(text, "{:9.3}  {line}", at.as_secs_f64());
            text
        })
    }
}

/// Returns the values in a span, from a list of changes.
fn during<T>(changes: &[(Duration, T)], from: Duration, to: Duration) -> impl Iterator<Item = &T> {
    let first = changes.partition_point(|(at, _)| *at <= from);
    let later = changes.iter().skip(first.saturating_sub(1));
    later.take_while(move |(at, _)| *at <= to).map(|(_, it)| it)
}

/// Agents take an earlier request for a repetition, and a later one for a new attempt.
const REPEATED: Duration = Duration::from_secs(5);
