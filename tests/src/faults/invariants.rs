//! Compares a history with the promises of the broker.

use std::fmt;
use std::time::Duration;

use super::conditions::{Conditions, Fault};
use super::doctor;
use super::history::{Answer, Client, History, Login, Session, Status};
use super::knowledge::{has_just_fallen_silent, may_look_dead, must_know, must_list, was_admitted};
use super::people::Account;
use super::schedule::{Profile, Schedule};
use crate::lab::HostName;

/// The numbers of a run in which all invariants held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// All logins.
    pub n_logins: usize,
    /// Logins whose user's server could be reached, or for whom a server had room.
    pub n_possible: usize,
    /// Those of them that succeeded.
    pub n_succeeded: usize,
    /// Logins that were told to wait for a host in its first minute of silence. They do not count as possible.
    pub n_waited: usize,
    /// Second desktops whose first one was on a host that may have looked dead.
    pub n_looked_dead: usize,
    /// Second desktops whose first one was on a host with signs of life, but unknown to the broker.
    pub n_unknown: usize,
}

/// A broken promise, and the earlier logins that show it.
type Violation = (&'static str, Vec<Login>);

/// Checks each login, and what operators have seen. The error names the seed and the broken promise, and has the relevant part of the history.
pub fn check(schedule: &Schedule, history: &History) -> Result<Summary, String> {
    let mut summary = Summary::default();
    let reservations = &history.reservations(&schedule.shape.servers());
    for login in &history.logins {
        let case = Case {
            reservations,
            schedule,
            history,
            login,
        };
        case.check().map_err(|violation| case.report(violation))?;
        let has_waited = case.waits_for_silent_host();
        let is_possible = !has_waited && case.is_possible();
        summary.n_waited += usize::from(has_waited);
        let is_new = matches!(login.answer, Answer::New(_));
        let has_succeeded = is_new || matches!(login.answer, Answer::Resume(..));
        summary.n_logins += 1;
        summary.n_possible += usize::from(is_possible);
        summary.n_succeeded += usize::from(is_possible && has_succeeded);
        // Invariant 9 needs our agent.
        let is_of_mesh = |first: &Session| !schedule.is_legacy(first.server);
        if is_new && case.own_desktops().any(is_of_mesh) {
            if case.own_desktops().all(|first| case.may_look_dead(first)) {
                summary.n_looked_dead += 1;
            } else {
                summary.n_unknown += 1;
                let firsts = case.own_desktops().map(|first| first.login).collect();
                println!("{}", case.report(("an unknown session", firsts)));
            }
        }
    }
    doctor::check(schedule, history)?;
    Ok(summary)
}

/// One login in its history.
struct Case<'a> {
    schedule: &'a Schedule,
    history: &'a History,
    login: &'a Login,
    /// See [`History::reservations`].
    reservations: &'a [(Login, HostName)],
}

impl Case<'_> {
    fn check(&self) -> Result<(), Violation> {
        self.check_client()?;
        self.check_reason()?;
        match self.login.answer {
            Answer::New(server) => {
                self.check_own_desktop()?;
                self.check_reload(server)?;
                self.check_limits(server)
            }
            Answer::Resume(server, _) => self.check_profile_of_desktop(server),
            Answer::NoServer | Answer::TryAgain
                if self.schedule.has_slow_agents || self.was_overloaded() =>
            {
                Ok(())
            }
            Answer::TryAgain
                if self.always(RECOVERY, Conditions::is_only_slow) && !self.is_unproven() =>
            {
                Err(("a user had to wait for a server that works", Vec::new()))
            }
            Answer::NoServer if self.may_want_too_much() || self.is_unproven() => Ok(()),
            Answer::NoServer if self.is_calm(RESERVATION) && self.has_room(0) => {
                Err(("a user was refused although there was room", Vec::new()))
            }
            _ => Ok(()),
        }
    }

    /// Checks that `doctor` shows why there is no server, unless a limit or the user's wish is the reason. It takes up to a
    /// minute to report a fault. [`Answer::TryAgain`] tells the user the reason.
    fn check_reason(&self) -> Result<(), Violation> {
        let Self { history, login, .. } = *self;
        let is_steady = history
            .last_change(login.ended)
            .is_none_or(|at| at + RESERVATION <= login.begun);
        let is_next = |status: &&Status| status.broker == login.broker && status.at > login.ended;
        let next =
            history.statuses.iter().find(is_next).filter(|status| {
                history.last_change(status.at) == history.last_change(login.ended)
            });
        let is_unexplained = login.answer == Answer::NoServer
            && is_steady
            && next.is_some_and(|status| status.problems.is_empty())
            && !self.may_want_too_much()
            && !self.was_overloaded()
            && self.has_room_on(0, |_| true);
        if is_unexplained {
            return Err((
                "neither the user nor doctor knows why a login was refused",
                Vec::new(),
            ));
        }
        Ok(())
    }

    /// Checks that a request that is repeated within seconds gets the same server, where a desktop may be starting.
    fn check_reload(&self, server: HostName) -> Result<(), Violation> {
        let Self { history, login, .. } = *self;
        let is_first = |first: &&Login| {
            first.user == login.user
                && first.profile == login.profile
                && first.ended + Duration::from_millis(250) <= login.begun
                && login.ended < first.begun + Duration::from_secs(4)
        };
        let firsts = history.logins.iter().filter(is_first);
        let firsts: Vec<Login> = firsts
            .filter(|first| matches!(first.answer, Answer::New(_)))
            .copied()
            .collect();
        let is_other = !firsts.is_empty()
            && firsts
                .iter()
                .all(|first| first.answer != Answer::New(server));
        if self.schedule.people.is_some() && is_other && self.is_calm(RECOVERY) {
            return Err(("a reload led to another server", firsts));
        }
        Ok(())
    }

    /// Checks that a browser gets no desktop of another profile, whose rules may be stricter.
    fn check_profile_of_desktop(&self, server: HostName) -> Result<(), Violation> {
        let Self { history, login, .. } = *self;
        let is_offered = |it: &&Session| {
            it.login.user == login.user
                && it.server == server
                && it.begun <= login.ended
                && it.ended.saturating_add(NOTICE) >= login.begun
        };
        let is_foreign = |it: &Session| {
            it.login.profile != login.profile
                && it.begun + NOTICE <= login.begun
                && was_admitted(history, &it.login)
                && self.was_saved(it)
                && !self.may_be_overtaken(it)
        };
        let offered: Vec<&Session> = history.sessions.iter().filter(is_offered).collect();
        let is_checked = login.client.is_browser() && self.is_calm(RECOVERY) && !offered.is_empty();
        if is_checked && offered.iter().all(|it| is_foreign(it)) {
            let logins = offered.iter().map(|it| it.login).collect();
            return Err(("a browser got the desktop of another profile", logins));
        }
        Ok(())
    }

    fn is_unproven(&self) -> bool {
        self.schedule.account(self.login.user) == Account::Unproven
    }

    /// Returns whether a session had its slot before the user of this login got one. A session that begins after its
    /// reservation has ended has none in between.
    fn had_slot(&self, session: &Session) -> bool {
        let login = self.login;
        let own = self
            .history
            .logins
            .iter()
            .filter(|it| it.user == login.user);
        let reserving = own.filter(|it| it.ended + RESERVATION >= login.begun);
        let first_asked = reserving
            .map(|it| it.begun)
            .fold(login.begun, Duration::min);
        let lapse = self.history.lapse_of(session);
        lapse.is_none_or(|lapse| login.ended < lapse || session.begun + NOTICE <= first_asked)
    }

    /// Checks that the client can use the answer.
    fn check_client(&self) -> Result<(), Violation> {
        let client = self.login.client;
        let promise = match (client, self.login.answer) {
            (Client::BrowserFor(_), Answer::New(_)) => {
                "a browser got another desktop than it chose"
            }
            (_, Answer::Resume(_, Some(_))) if client != Client::X2Go => {
                "a client got two servers, but can use only one"
            }
            (_, Answer::New(server) | Answer::Resume(server, _)) if !self.suits_client(server) => {
                "a browser got a server that can't serve it"
            }
            _ => return Ok(()),
        };
        Err((promise, Vec::new()))
    }

    fn suits_client(&self, server: HostName) -> bool {
        !self.login.client.is_browser() || self.schedule.serves_browsers(server)
    }

    /// Returns whether a browser may ask for a desktop that has ended, or that only X2Go Client can resume.
    fn may_want_too_much(&self) -> bool {
        let login = self.login;
        let is_out_of_reach = |it: &Session| {
            it.login.user == login.user
                && it.ended.saturating_add(NOTICE) >= login.begun
                && it.begun <= login.ended
                && !self.suits_client(it.server)
        };
        let is_gone =
            matches!(login.client, Client::BrowserFor(_)) && self.own_desktops().next().is_none();
        is_gone || self.history.sessions.iter().any(is_out_of_reach)
    }

    /// Returns whether the broker gave up on agents that got no CPU time. Such a login still counts as a failed one.
    fn was_overloaded(&self) -> bool {
        self.schedule.shares_the_machine && self.login.ended >= self.login.begun + GIVES_UP
    }

    fn check_own_desktop(&self) -> Result<(), Violation> {
        let mut desktops = self.own_desktops();
        let must_get = |first: &&Session| {
            if self.schedule.is_legacy(first.server) {
                return must_list(self.history, self.login, first.server);
            }
            let may_have_other_profile =
                self.login.client.is_browser() && self.may_be_overtaken(first);
            self.must_count(first) && !self.may_look_dead(first) && !may_have_other_profile
        };
        match desktops.find(must_get) {
            Some(first) => Err(("a user got a second desktop", vec![first.login])),
            None => Ok(()),
        }
    }

    fn check_limits(&self, server: HostName) -> Result<(), Violation> {
        let (
            Self {
                schedule, history, ..
            },
            login,
        ) = (self, self.login);
        // A double click that leads to the same server starts one session.
        let is_same = |it: &Session| it.login.user == login.user && it.server == server;
        let others = history
            .sessions
            .iter()
            .filter(|it| it.login.ended <= login.ended && it.ended > login.ended && !is_same(it))
            .filter(|it| self.had_slot(it))
            // Limits count only sessions that an agent has admitted.
            .filter(|it| !schedule.is_legacy(it.server));
        let within = |max: u32, promise, counts: &dyn Fn(&Session) -> bool| {
            let counted: Vec<Login> = others
                .clone()
                .filter(|it| counts(it))
                .map(|it| it.login)
                .collect();
            if counted.len() < max as usize {
                Ok(())
            } else {
                Err((promise, counted))
            }
        };
        within(schedule.max_of_server, "max_sessions was exceeded", &|it| {
            it.server == server
                && self.was_saved(it)
                && was_admitted(history, &it.login)
                && was_admitted(history, login)
        })?;
        if login.profile == Profile::Limited {
            let max = self.limits().max().unwrap_or(u32::MAX);
            within(max, "broker-max-sessions was exceeded", &|it| {
                it.login.profile == Profile::Limited
                    && self.was_saved(it)
                    && !self.may_be_overtaken(it)
                    && self.must_count(it)
            })?;
        }
        let max = schedule.max_of_user.unwrap_or(u32::MAX);
        within(max, "max-sessions-per-user was exceeded", &|it| {
            it.login.user == login.user && self.must_count(it) && !self.may_look_dead(it)
        })
    }

    /// Returns the sessions that the user could resume during the whole login.
    fn own_desktops(&self) -> impl Iterator<Item = &Session> {
        let login = self.login;
        let is_wanted = move |idx: usize, session: &Session| match login.client {
            Client::X2Go | Client::OldX2Go => true,
            Client::Browser => session.login.profile == login.profile,
            Client::BrowserFor(wanted) => idx == wanted && session.login.profile == login.profile,
        };
        let sessions = self.history.sessions.iter().enumerate();
        let wanted = sessions.filter_map(move |(idx, it)| is_wanted(idx, it).then_some(it));
        wanted.filter(move |it| {
            it.login.user == login.user
                && login.profile.has(it.server)
                && it.begun <= login.begun
                && it.ended > login.ended
        })
    }

    /// Without faults, even simultaneous logins count.
    fn must_count(&self, session: &Session) -> bool {
        self.is_calm(RECOVERY) || must_know(self.history, self.schedule.shape, self.login, session)
    }

    fn may_look_dead(&self, session: &Session) -> bool {
        may_look_dead(self.history, self.schedule, self.login, session.server)
    }

    /// Returns whether an earlier request of the user for another profile may have reached the agent late.
    fn may_be_overtaken(&self, session: &Session) -> bool {
        let own = session.login;
        self.history.logins.iter().any(|other| {
            let arrives = |it: &Conditions| it.can_call(other.broker, session.server);
            other.user == own.user
                && other.profile != own.profile
                && (other.begun..other.ended + RECOVERY).contains(&own.begun)
                && !self.history.always(other.begun, other.ended, arrives)
        })
    }

    /// Returns whether the agent had the space to note a session for its next start.
    fn was_saved(&self, session: &Session) -> bool {
        let had_space = |it: &Conditions| !it.has(&Fault::FullDisk(session.server));
        let end = session.begun + RECOVERY;
        self.history.always(session.login.begun, end, had_space)
    }

    /// Returns whether there was no fault during the login, and for this time before it.
    fn is_calm(&self, before: Duration) -> bool {
        self.always(before, |it| it.0.is_empty())
    }

    fn always(&self, before: Duration, holds: impl Fn(&Conditions) -> bool) -> bool {
        let from = self.login.begun.saturating_sub(before);
        self.history.always(from, self.login.ended, holds)
    }

    /// Returns the limits that the broker may have had in force. A stalled one reads its files later.
    fn limits(&self) -> impl Iterator<Item = u32> {
        let has_worked = self.always(RECOVERY, |it| it.works(self.login.broker));
        let lag = if has_worked {
            RECOVERY
        } else {
            RESERVATION + RECOVERY
        };
        let from = self.login.begun.saturating_sub(lag);
        self.history.limits(from, self.login.ended)
    }

    /// The broker can't know yet whether the user's session or reservation there still exists.
    fn waits_for_silent_host(&self) -> bool {
        let Self { history, login, .. } = *self;
        let is_awaited = |(earlier, server): &(Login, HostName)| {
            earlier.user == login.user
                && earlier.begun <= login.ended
                && has_just_fallen_silent(history, login, *server)
        };
        login.answer == Answer::TryAgain && self.reservations.iter().any(is_awaited)
    }

    /// Returns whether a login should succeed, even if few do not.
    fn is_possible(&self) -> bool {
        let broker = self.login.broker;
        let checks_passwords = self.always(Duration::ZERO, |it| {
            !it.has(&Fault::KillAuthservice(broker)) && !it.has(&Fault::StallAuthservice(broker))
        });
        if self.may_want_too_much() || self.is_unproven() || self.login.answer == Answer::Abandoned
        {
            return false;
        }
        let mut desktops = self.own_desktops().peekable();
        if desktops.peek().is_none() {
            // Requests that timed out leave reservations.
            return checks_passwords && self.has_room(2);
        }
        checks_passwords && desktops.any(|desktop| self.is_reachable(desktop.server))
    }

    /// Returns whether any replica that the broker reaches, or the broker itself, reaches the agent.
    fn is_reachable(&self, server: HostName) -> bool {
        if self.schedule.is_legacy(server) {
            return must_list(self.history, self.login, server);
        }
        self.always(Duration::ZERO, |it| {
            let reaches = |other: &HostName| {
                it.works(*other)
                    && it.connects(self.login.broker, *other)
                    && it.connects(*other, server)
            };
            it.works(server)
                && !it.has(&Fault::NoAccounts(server))
                && self.schedule.shape.brokers().iter().any(reaches)
        })
    }

    /// Returns whether all limits certainly left a place for this login, and `margin` more.
    fn has_room(&self, margin: usize) -> bool {
        self.has_room_on(margin, |server| self.is_reachable(server))
    }

    fn has_room_on(&self, margin: usize, is_usable: impl Fn(HostName) -> bool) -> bool {
        let Self {
            schedule,
            history,
            login,
            ..
        } = *self;
        let taken = self.places();
        let fits = |max: u32, margin, counts: &dyn Fn(&(Login, HostName)) -> bool| {
            taken.iter().filter(|it| counts(it)).count() + margin < max as usize
        };
        let takes_it = |server: HostName| {
            login.profile.has(server)
                && self.suits_client(server)
                && is_usable(server)
                && !history.was_drained(server, login.begun.saturating_sub(NOTICE), login.ended)
                && fits(schedule.max_of_server, margin, &|it| it.1 == server)
        };
        let limit = self.limits().min().unwrap_or(0);
        let max_of_user = schedule.max_of_user.unwrap_or(u32::MAX);
        schedule.shape.servers().into_iter().any(takes_it)
            && fits(max_of_user, 0, &|it| it.0.user == login.user)
            && (login.profile != Profile::Limited
                || fits(limit, margin, &|it| it.0.profile == Profile::Limited))
    }

    /// Returns the places that other logins may have held at some time during this one.
    fn places(&self) -> Vec<(Login, HostName)> {
        let Self { history, login, .. } = *self;
        let is_held = |(other, _): &(Login, HostName)| {
            let session = history.sessions.iter().find(|it| it.login == *other);
            let until = session.map_or(other.ended + RESERVATION, |it| it.ended);
            other != login
                && other.begun <= login.ended
                && until.saturating_add(NOTICE) >= login.begun
        };
        self.reservations.iter().copied().filter(is_held).collect()
    }

    fn report(&self, (promise, mut logins): Violation) -> String {
        logins.push(*self.login);
        let first = logins.iter().map(|it| it.begun).min().unwrap_or_default();
        let excerpt =
            self.history
                .excerpt(first.saturating_sub(RECOVERY), self.login.ended, &logins);
        let Schedule {
            seed,
            max_of_server,
            max_of_user,
            ..
        } = self.schedule;
        let limits: Vec<u32> = self.limits().collect();
        format!(
            "seed {seed}: {promise}\nlimits: {max_of_server} of a server, {limits:?} of the profile, \
             {max_of_user:?} of a user\n{excerpt}"
        )
    }
}

impl Summary {
    /// Adds the numbers of another run.
    pub fn add(&mut self, other: Self) {
        self.n_logins += other.n_logins;
        self.n_possible += other.n_possible;
        self.n_succeeded += other.n_succeeded;
        self.n_waited += other.n_waited;
        self.n_looked_dead += other.n_looked_dead;
        self.n_unknown += other.n_unknown;
    }

    /// Returns whether there were possible logins, and at least this many of a thousand succeeded.
    pub fn reaches(&self, permille: usize) -> bool {
        self.n_possible > 0 && self.n_succeeded * 1000 >= self.n_possible * permille
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} logins; {} of {} possible ones succeeded, {} waited for a silent host; second desktops: {} with a silent host, {} with an unknown session",
            self.n_logins,
            self.n_succeeded,
            self.n_possible,
            self.n_waited,
            self.n_looked_dead,
            self.n_unknown
        )
    }
}

/// The time after a fault until the farm has healed.
const RECOVERY: Duration = Duration::from_secs(20);
/// Longer than a reservation lasts.
const RESERVATION: Duration = Duration::from_secs(65);
/// The time until all replicas know of a change, on a busy machine.
const NOTICE: Duration = Duration::from_secs(3);
/// How long a broker asks the servers.
const GIVES_UP: Duration = Duration::from_secs(2);
