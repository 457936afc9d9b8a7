//! How users behave.

use std::time::Duration;

use fastrand::Rng;

use super::conditions::Fault;
use super::history::{Answer, Client, History, Login, Session};
use super::people::{Account, Manner};
use super::schedule::{Profile, Schedule};
use crate::lab::HostName;

/// The random decisions of one user.
#[derive(Debug)]
pub struct Habits<'a> {
    rng: Rng,
    schedule: &'a Schedule,
    user: u16,
}

/// One attempt of a user to get a desktop.
#[derive(Clone, Debug)]
pub struct Visit {
    /// The profile of all its requests.
    pub profile: Profile,
    /// Their kind of client.
    pub client: Client,
    /// For each of the first, simultaneous requests: the brokers in the order in which it tries them.
    pub requests: Vec<Vec<HostName>>,
    /// What the user does next. A further request tries the brokers of the first one in reverse order.
    pub manner: Manner,
    /// The time from the last answer until a session starts or ends.
    pub start_time: Duration,
}

impl<'a> Habits<'a> {
    /// Returns the habits of the user with this number.
    pub fn new(schedule: &'a Schedule, user: u16) -> Self {
        Self {
            rng: Rng::with_seed(schedule.seed.rotate_left(16) ^ u64::from(user)),
            schedule,
            user,
        }
    }

    /// Returns the number of the user.
    pub fn user(&self) -> u16 {
        self.user
    }

    /// Plans the next login.
    pub fn visit(&mut self, history: &History) -> Visit {
        let mut visit = Visit {
            profile: self.profile(),
            client: self.client(history),
            requests: self.requests(),
            manner: Manner::Straight,
            start_time: Duration::from_millis(self.rng.u64(300..2500)),
        };
        if self.schedule.people.is_some() {
            visit.manner = Manner::random(&mut self.rng);
            // A dialog stays open for longer than the reservation lasts.
            if self.rng.u8(0..8) == 0 {
                visit.start_time = Duration::from_millis(self.rng.u64(55_000..80_000));
            }
        }
        visit
    }

    fn profile(&mut self) -> Profile {
        match self.rng.u8(0..10) {
            0 => Profile::First,
            1..=5 => Profile::Limited,
            _ => Profile::Farm,
        }
    }

    fn client(&mut self, history: &History) -> Client {
        if self.schedule.mix.is_none() {
            return Client::X2Go;
        }
        let is_own = |session: &Session| session.login.user == self.user;
        match self.rng.u8(0..10) {
            0..=3 => Client::X2Go,
            4 => Client::OldX2Go,
            5..=8 => Client::Browser,
            // The session may have ended.
            _ => history
                .sessions
                .iter()
                .rposition(is_own)
                .map_or(Client::Browser, Client::BrowserFor),
        }
    }

    fn requests(&mut self) -> Vec<Vec<HostName>> {
        // Only this limit promises one session for simultaneous logins of a user. People don't know that.
        let clicks_twice = self.schedule.max_of_user == Some(1) || self.schedule.people.is_some();
        let is_twice = clicks_twice && self.rng.u8(0..4) == 0;
        let order = |_| {
            let mut brokers = self.schedule.shape.brokers();
            self.rng.shuffle(&mut brokers);
            brokers
        };
        (0..=u8::from(is_twice)).map(order).collect()
    }

    /// Starts the new sessions of a visit's logins, or sometimes ends the resumed one. Returns the positions of these
    /// sessions in the history.
    pub fn act_on(
        &mut self,
        visit: &Visit,
        logins: &[Option<Login>],
        history: &mut History,
        now: Duration,
    ) -> Vec<usize> {
        let used = match visit.manner {
            Manner::Straight | Manner::OpensTwoTabs(_) => logins,
            Manner::Reloads(_) => logins.rchunks(1).next().unwrap_or_default(),
            Manner::WalksAway(_) => &[],
        };
        let mut changed = Vec::new();
        // A user who waits for the other client has given up this one.
        let is_patient = self.schedule.people.is_some();
        let is_recent = |login: &&Login| is_patient || now < login.ended + Duration::from_secs(5);
        for login in used.iter().flatten().filter(is_recent) {
            let (Answer::New(server) | Answer::Resume(server, _)) = login.answer else {
                continue;
            };
            let can_start = history
                .always(login.begun, now, |it| !it.has(&Fault::PowerCut(server)))
                && !history.current().has(&Fault::NoAccounts(server))
                && matches!(
                    self.schedule.account(self.user),
                    Account::Sound | Account::Crashes
                );
            let is_here = |it: &&mut Session| {
                it.login.user == login.user && it.server == server && it.ended == Duration::MAX
            };
            let here = history
                .sessions
                .iter_mut()
                .enumerate()
                .find(|(_, it)| is_here(it));
            match (login.answer, here) {
                (Answer::Resume(..), Some((idx, session))) if self.rng.u8(0..5) < 2 => {
                    session.ended = now;
                    changed.push(idx);
                }
                (Answer::New(_), None) if can_start => {
                    changed.push(history.sessions.len());
                    history.sessions.push(Session {
                        login: *login,
                        server,
                        begun: now,
                        ended: Duration::MAX,
                    });
                }
                _ => {}
            }
        }
        changed
    }

    /// Returns those of the changed sessions that have begun, and will crash after [`Self::CRASH`].
    pub fn doomed(&self, changed: &[usize], history: &History) -> Vec<usize> {
        let crashes = |session: &Session| {
            session.ended == Duration::MAX
                && (self.schedule.account(self.user) == Account::Crashes
                    || self.schedule.is_broken(session.login.profile)
                    || history.current().has(&Fault::Crashes(session.server)))
        };
        let is_doomed = |idx: &usize| history.sessions.get(*idx).is_some_and(crashes);
        changed.iter().copied().filter(is_doomed).collect()
    }

    /// How long a session lasts whose desktop can't start.
    pub const CRASH: Duration = Duration::from_secs(2);

    /// Returns the time of the next login. Half of them happen together with others.
    pub fn next_login(&mut self, history: &History, now: Duration) -> Duration {
        let has_desktop = |it: &Session| it.login.user == self.user && it.ended == Duration::MAX;
        let (pause, burst) = match self.schedule.people {
            None => (2000..5000, 4),
            Some(_) if history.sessions.iter().any(has_desktop) => (5000..40_000, 30),
            Some(_) => (5000..10_000, 10),
        };
        let next = now + Duration::from_millis(self.rng.u64(pause));
        if self.rng.bool() {
            return next;
        }
        Duration::from_secs((next.as_secs() + 1).next_multiple_of(burst))
    }
}
