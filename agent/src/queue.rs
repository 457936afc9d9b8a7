//! The queue in which logins of browsers wait for sshd and x2goserver, and the starts of other clients for x2goserver.
//!
//! sshd drops connections while ten others are not authenticated (`MaxStartups`), and x2gocleansessions removes a
//! session whose start takes more than ten seconds. The queue is on the server, because any broker can send a login.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::{SessionProfileId, Username, v1};

use crate::inventory::LoginStage;

/// The logins that wait or have their turn, in the order of their arrival. Further tabs of a user come last.
#[derive(Debug)]
pub struct Queue {
    tickets: Vec<Ticket>,
    max_starts: usize,
    max_logins: usize,
    /// How many scripts of x2goserver start or resume a session, without the scripts that have a ticket.
    n_scripts: usize,
    counted_at: Option<Instant>,
}

/// What a login has yet to use.
#[derive(Clone, Debug)]
pub struct Needs {
    pub sshd: bool,
    /// Whether sshd may wait for a person.
    pub person: bool,
    pub x2goserver: bool,
    /// Set if it waits inside x2gostartagent, and so is past the login files.
    pub script: Option<Priority>,
    /// The profile of a new session.
    pub profile: Option<SessionProfileId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    Normal,
    /// It waits for all other starts, but only its own kind waits for it.
    Low,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many logins are waiting")]
pub struct QueueFull;

#[derive(Debug)]
struct Ticket {
    number: u64,
    user: Username,
    needs: Needs,
    /// Whether the user already had a ticket for x2goserver.
    is_further: bool,
    last_call: Instant,
    /// None while it waits.
    turn_since: Option<Instant>,
}

impl Queue {
    /// A start keeps one core busy, and the desktop that follows it another one.
    pub fn new(n_cores: usize) -> Self {
        Self {
            tickets: Vec::new(),
            max_starts: (n_cores / 2).max(1),
            max_logins: DEFAULT_MAX_STARTUPS / 2,
            n_scripts: 0,
            counted_at: None,
        }
    }

    /// Takes half of the connections that sshd lets wait. The other half is left to X2Go Client and to administrators.
    pub fn set_max_startups(&mut self, max_startups: Option<usize>) {
        self.max_logins = (max_startups.unwrap_or(DEFAULT_MAX_STARTUPS) / 2).max(1);
    }

    /// Returns whether the caller is to count the scripts, for [`Self::set_scripts`].
    pub fn begin_count(&mut self, now: Instant) -> bool {
        let is_due = self
            .tickets
            .iter()
            .any(|ticket| ticket.turn_since.is_none())
            && self
                .counted_at
                .is_none_or(|at| now.saturating_duration_since(at) >= COUNT_PAUSE);
        if is_due {
            self.counted_at = Some(now);
        }
        is_due
    }

    pub fn set_scripts(&mut self, n_scripts: usize) {
        let in_scripts = self
            .tickets
            .iter()
            .filter(|ticket| ticket.needs.script.is_some());
        let users = BTreeSet::from_iter(in_scripts.map(|ticket| &ticket.user));
        self.n_scripts = n_scripts.saturating_sub(users.len());
    }

    pub fn contains(&self, user: &Username, number: u64) -> bool {
        self.tickets.iter().any(|ticket| ticket.is(user, number))
    }

    pub fn stage_of(&self, user: &Username) -> LoginStage {
        let own = || self.tickets.iter().filter(|ticket| ticket.user == *user);
        // A person who gives up at a prompt has not tried a start.
        match own().find(|ticket| ticket.turn_since.is_some() && !ticket.needs.person) {
            Some(turn) => turn
                .needs
                .profile
                .clone()
                .map_or(LoginStage::Other, LoginStage::Starting),
            None if own().next().is_some() => LoginStage::Waiting,
            None => LoginStage::Other,
        }
    }

    /// Adds, renews or removes a ticket. Returns its position among those that wait for the same; 0 if it has its turn.
    pub fn call(
        &mut self,
        user: &Username,
        number: u64,
        needs: Needs,
        now: Instant,
    ) -> Result<usize, QueueFull> {
        let is_caller = |ticket: &Ticket| ticket.is(user, number);
        let is_done = !needs.sshd && !needs.x2goserver;
        self.tickets.retain(|ticket| {
            let is_current = now.saturating_duration_since(ticket.last_call) < TICKET_LIFE;
            if is_caller(ticket) {
                !is_done
            } else {
                is_current
            }
        });
        if is_done {
            return Ok(0);
        }
        let x2goserver = needs.x2goserver;
        let is_further = self
            .tickets
            .iter()
            .any(|ticket| ticket.user == *user && ticket.needs.x2goserver);
        let is_full = self.tickets.len() >= MAX_TICKETS;
        match self.tickets.iter_mut().find(|ticket| is_caller(ticket)) {
            Some(ticket) => {
                ticket.needs = needs;
                ticket.last_call = now;
            }
            None if is_full => return Err(QueueFull),
            None => self.tickets.push(Ticket {
                number,
                user: user.clone(),
                needs,
                is_further,
                last_call: now,
                turn_since: None,
            }),
        }
        self.tickets.sort_by_key(|ticket| ticket.is_further);
        self.give_turns(now);
        let mut waiting = self
            .tickets
            .iter()
            .filter(|ticket| ticket.turn_since.is_none() && ticket.needs.x2goserver == x2goserver);
        let n_ahead = waiting.position(is_caller);
        Ok(n_ahead.map_or(0, |n_ahead| n_ahead + 1))
    }

    /// A login that only needs sshd passes those that wait for x2goserver, so a reload does not wait for a class. Each
    /// user has one turn at a time.
    ///
    /// After [`LOGIN_GRACE`], turns count for x2goserver only as far as it is at work. The others are in login files.
    fn give_turns(&mut self, now: Instant) {
        let mut n_logins = 0;
        let mut n_people = 0;
        let mut n_starts = 0;
        let mut n_low_starts = 0;
        let mut served = Vec::new();
        let (running, waiting): (Vec<_>, Vec<_>) = self
            .tickets
            .iter_mut()
            .partition(|ticket| ticket.turn_since.is_some());
        let mut n_scripts = self.n_scripts;
        for ticket in running.into_iter().chain(waiting) {
            let Needs {
                sshd,
                person,
                x2goserver,
                script,
                ..
            } = ticket.needs;
            let is_low = script == Some(Priority::Low);
            let is_blocked = (sshd && n_logins >= self.max_logins)
                // One place stays free of people.
                || (person && n_people >= (self.max_logins - 1).max(1))
                || (x2goserver && n_starts >= self.max_starts)
                || (is_low && n_starts + n_low_starts >= self.max_starts) || served.contains(&ticket.user);
            if ticket.turn_since.is_none() && is_blocked {
                continue;
            }
            let since = *ticket.turn_since.get_or_insert(now);
            // sshd counts a connection for as long as it lasts. The broker limits that time.
            n_logins += usize::from(sshd);
            n_people += usize::from(person);
            let age = now.saturating_duration_since(since);
            if is_low {
                n_low_starts += 1;
            } else if script.is_some() || (x2goserver && age < LOGIN_GRACE) {
                n_starts += 1;
            } else if x2goserver && age < START_TIMEOUT && n_scripts > 0 {
                n_scripts -= 1;
                n_starts += 1;
            }
            served.push(ticket.user.clone());
        }
    }
}

impl Needs {
    pub(crate) const NOTHING: Self = Self {
        sshd: false,
        person: false,
        x2goserver: false,
        script: None,
        profile: None,
    };

    pub(crate) fn of_script(priority: Priority) -> Self {
        Self {
            x2goserver: true,
            script: Some(priority),
            ..Self::NOTHING
        }
    }
}

impl From<&v1::TakeTurnRequest> for Needs {
    fn from(request: &v1::TakeTurnRequest) -> Self {
        Self {
            sshd: request.needs_sshd,
            person: request.needs_sshd && request.asks_person,
            x2goserver: request.needs_x2goserver,
            script: None,
            profile: SessionProfileId::parse(&request.profile).ok(),
        }
    }
}

impl Ticket {
    fn is(&self, user: &Username, number: u64) -> bool {
        self.number == number && self.user == *user
    }
}

const DEFAULT_MAX_STARTUPS: usize = 10;
/// A usual login has reached x2goserver by then, and the scripts have been counted since.
const LOGIN_GRACE: Duration = Duration::from_secs(3);
const COUNT_PAUSE: Duration = Duration::from_millis(500);
/// A start that takes longer waits for something else than a processor, such as a hook.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Brokers call each second. One that is silent for this long has died.
const TICKET_LIFE: Duration = Duration::from_secs(10);
/// More logins than a server can start before brokers give up.
const MAX_TICKETS: usize = 2000;

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use proto::Username;

    use super::{
        DEFAULT_MAX_STARTUPS, LOGIN_GRACE, MAX_TICKETS, Needs, Priority, Queue, QueueFull,
        START_TIMEOUT, TICKET_LIFE,
    };

    const MAX_LOGINS: usize = DEFAULT_MAX_STARTUPS / 2;
    const START: Needs = Needs {
        sshd: true,
        person: false,
        x2goserver: true,
        script: None,
        profile: None,
    };
    const LOGGED_IN: Needs = Needs {
        sshd: false,
        person: false,
        x2goserver: true,
        script: None,
        profile: None,
    };
    const RELOAD: Needs = Needs {
        sshd: true,
        person: false,
        x2goserver: false,
        script: None,
        profile: None,
    };
    const DONE: Needs = Needs::NOTHING;

    fn user(number: usize) -> Username {
        Username::parse(&format!("user{number}")).unwrap()
    }

    fn now() -> Instant {
        tokio::time::Instant::now().into_std()
    }

    #[test]
    fn starts_take_turns_in_their_order_and_a_reload_passes_them() {
        let (mut queue, now) = (Queue::new(4), now());
        let mut call = |number, needs| queue.call(&user(number), 1, needs, now).unwrap();
        assert_eq!([1, 2, 3, 4].map(|number| call(number, START)), [0, 0, 1, 2]);
        assert_eq!(call(5, RELOAD), 0);
        assert_eq!([call(1, LOGGED_IN), call(3, START)], [0, 1]);
        call(1, DONE);
        assert_eq!([call(4, START), call(3, START)], [1, 0]);
    }

    #[test]
    fn sshd_gets_few_logins_at_once_however_many_cores_there_are() {
        let (mut queue, now) = (Queue::new(64), now());
        let mut call = |number, needs| queue.call(&user(number), 1, needs, now).unwrap();
        let n_turns = (0..30).filter(|number| call(*number, START) == 0).count();
        assert_eq!(n_turns, MAX_LOGINS);
        call(0, LOGGED_IN);
        assert_eq!(
            [call(MAX_LOGINS, START), call(MAX_LOGINS + 1, START)],
            [0, 1]
        );
    }

    #[test]
    fn server_with_32_cores_runs_16_starts_and_fills_the_places_of_slow_logins() {
        let (mut queue, now) = (Queue::new(32), now());
        let n_turns = |queue: &mut Queue, now| {
            (0..30)
                .filter(|number| queue.call(&user(*number), 1, LOGGED_IN, now) == Ok(0))
                .count()
        };
        assert_eq!(n_turns(&mut queue, now), 16);
        assert_eq!(
            [queue.begin_count(now), queue.begin_count(now)],
            [true, false]
        );
        queue.set_scripts(13);
        assert_eq!(n_turns(&mut queue, now + LOGIN_GRACE), 19);
    }

    #[test]
    fn people_at_prompts_count_for_sshd_and_leave_room_for_keys() {
        let prompts = Needs {
            person: true,
            ..RELOAD
        };
        for (max_startups, expected) in [(None, 4), (Some(40), 19)] {
            let (mut queue, now) = (Queue::new(2), now());
            queue.set_max_startups(max_startups);
            let mut call = |number, needs| queue.call(&user(number), 1, needs, now).unwrap();
            let n_turns = (0..30)
                .filter(|number| call(*number, prompts.clone()) == 0)
                .count();
            assert_eq!(n_turns, expected);
            assert_eq!(call(30, START), 0);
            assert_ne!(call(31, RELOAD), 0);
        }
    }

    #[test]
    fn user_with_many_tabs_gets_one_turn_at_a_time() {
        let (mut queue, now) = (Queue::new(64), now());
        let tabs = [1, 2, 3].map(|tab| queue.call(&user(1), tab, RELOAD, now).unwrap());
        assert_eq!(tabs, [0, 1, 2]);
        assert_eq!(queue.call(&user(2), 1, RELOAD, now), Ok(0));
        // Tickets of another user stay as they are.
        queue.call(&user(2), 1, DONE, now).unwrap();
        assert!(queue.contains(&user(1), 1));
    }

    #[test]
    fn many_tabs_of_one_user_do_not_hold_up_the_next_user() {
        let (mut queue, now) = (Queue::new(1), now());
        let mut call = |number, tab, needs| queue.call(&user(number), tab, needs, now).unwrap();
        assert_eq!([1, 2, 3].map(|tab| call(1, tab, START)), [0, 1, 2]);
        assert_eq!(call(2, 1, START), 1);
        call(1, 1, DONE);
        assert_eq!([call(1, 2, START), call(2, 1, START)], [1, 0]);
    }

    #[test]
    fn dead_broker_and_slow_start_hold_up_others_for_a_limited_time() {
        let second = Duration::from_secs(1);
        for (is_broker_alive, n_scripts, limit) in [
            (false, 1, TICKET_LIFE),
            (true, 1, START_TIMEOUT),
            (true, 0, LOGIN_GRACE),
        ] {
            let (mut queue, begun) = (Queue::new(1), now());
            queue.set_scripts(n_scripts);
            queue.call(&user(1), 1, LOGGED_IN, begun).unwrap();
            let gets_turn = |waited: &Duration| {
                if is_broker_alive {
                    assert_eq!(queue.call(&user(1), 1, LOGGED_IN, begun + *waited), Ok(0));
                }
                queue.call(&user(2), 1, START, begun + *waited) == Ok(0)
            };
            assert_eq!((0..60).map(|n| second * n).find(gets_turn), Some(limit));
        }
    }

    #[test]
    fn waiting_scripts_pass_a_slow_login_file_but_not_each_other() {
        let (mut queue, begun) = (Queue::new(2), now());
        queue.call(&user(1), 1, LOGGED_IN, begun).unwrap();
        let positions = [0, 1, 2].map(|n_periods| {
            let now = begun + LOGIN_GRACE * n_periods;
            let found = [2, 3].map(|number| {
                queue
                    .call(&user(number), 1, Needs::of_script(Priority::Normal), now)
                    .unwrap()
            });
            queue.set_scripts(2);
            found
        });
        assert_eq!(positions, [[1, 2], [0, 1], [0, 1]]);
    }

    #[test]
    fn start_with_low_priority_holds_up_only_its_own_kind() {
        let mut queue = Queue::new(2);
        let now = now();
        let mut call = |number, priority| {
            queue
                .call(&user(number), 1, Needs::of_script(priority), now)
                .unwrap()
        };
        assert_eq!(
            [
                call(1, Priority::Low),
                call(2, Priority::Low),
                call(3, Priority::Normal)
            ],
            [0, 1, 0]
        );
    }

    #[test]
    fn full_queue_takes_no_new_ticket() {
        let (mut queue, now) = (Queue::new(1), now());
        let mut call = |number| queue.call(&user(number), 1, START, now);
        assert_eq!(
            (0..MAX_TICKETS).map(&mut call).last(),
            Some(Ok(MAX_TICKETS - 1))
        );
        assert_eq!([call(MAX_TICKETS), call(1)], [Err(QueueFull), Ok(1)]);
    }
}
