//! How users behave.

use std::time::Duration;

use fastrand::Rng;

use super::conditions::Fault;
use super::history::{Answer, Client, History, Login, Session};
use super::schedule::{Profile, Schedule, Shape};
use crate::lab::HostName;

/// The random decisions of one user.
#[derive(Debug)]
pub struct Habits {
    rng: Rng,
    shape: Shape,
    user: u16,
    clicks_twice: bool,
    changes_clients: bool,
}

impl Habits {
    /// Returns the habits of the user with this number.
    pub fn new(schedule: &Schedule, user: u16) -> Self {
        Self {
            rng: Rng::with_seed(schedule.seed.rotate_left(16) ^ u64::from(user)),
            shape: schedule.shape,
            user,
            changes_clients: schedule.mix.is_some(),
            // Only this limit promises one session for simultaneous logins of a user.
            clicks_twice: schedule.max_of_user == Some(1),
        }
    }

    /// Returns the profile of the next login.
    pub fn profile(&mut self) -> Profile {
        match self.rng.u8(0..10) {
            0 => Profile::First,
            1..=5 => Profile::Limited,
            _ => Profile::Farm,
        }
    }

    /// Returns the kind of client for the next login.
    pub fn client(&mut self, history: &History) -> Client {
        if !self.changes_clients {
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

    /// Returns the brokers in the order in which a client tries them, for each client that logs in now.
    pub fn clients(&mut self) -> Vec<Vec<HostName>> {
        let is_twice = self.clicks_twice && self.rng.u8(0..4) == 0;
        let order = |_| {
            let mut brokers = self.shape.brokers();
            self.rng.shuffle(&mut brokers);
            brokers
        };
        (0..=u8::from(is_twice)).map(order).collect()
    }

    /// Returns the time from the answer until a session starts or ends.
    pub fn start_time(&mut self) -> Duration {
        Duration::from_millis(self.rng.u64(300..2500))
    }

    /// Starts the new sessions of these simultaneous logins, or sometimes ends the resumed one. Returns the positions
    /// of these sessions in the history.
    pub fn act_on(
        &mut self,
        logins: &[Option<Login>],
        history: &mut History,
        now: Duration,
    ) -> Vec<usize> {
        let mut changed = Vec::new();
        // A user who waits for the other client has given up this one.
        let is_recent = |login: &&Login| now < login.ended + Duration::from_secs(5);
        for login in logins.iter().flatten().filter(is_recent) {
            let (Answer::New(server) | Answer::Resume(server, _)) = login.answer else {
                continue;
            };
            let has_power =
                history.always(login.begun, now, |it| !it.has(&Fault::PowerCut(server)));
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
                (Answer::New(_), None) if has_power => {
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

    /// Returns the time of the next login. Half of them happen together with others.
    pub fn next_login(&mut self, now: Duration) -> Duration {
        let next = now + Duration::from_millis(self.rng.u64(2000..5000));
        if self.rng.bool() {
            return next;
        }
        Duration::from_secs((next.as_secs() + 1).next_multiple_of(4))
    }
}
