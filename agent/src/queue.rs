//! The queue in which logins of browsers wait for sshd and x2goserver, and the starts of other clients for x2goserver.
//!
//! sshd drops connections while ten others are not authenticated (`MaxStartups`), and x2gocleansessions removes a
//! session whose start takes more than ten seconds. The queue is on the server, because any broker can send a login.
//!
//! A place for a start stands for the processor. A start that waits for anything else, such as a lock, a hook or a person,
//! leaves its place to the next one. It counts again as soon as it continues.

use std::time::{Duration, Instant};

use proto::{SessionProfileId, Username, v1};

use crate::host::activity::{ActivitySample, StartProcesses};
use crate::inventory::LoginStage;

/// The logins that wait or have their turn, in the order of their arrival. Further tabs of a user come last.
#[derive(Debug)]
pub struct Queue {
    tickets: Vec<Ticket>,
    max_starts: usize,
    max_logins: usize,
    sampled_at: Option<Instant>,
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
    /// None if the name service has not answered.
    uid: Option<u32>,
    needs: Needs,
    /// Whether the user already had a ticket for x2goserver.
    is_further: bool,
    last_call: Instant,
    /// None while it waits.
    turn: Option<Turn>,
}

#[derive(Debug)]
struct Turn {
    since: Instant,
    activity: Activity,
    /// The time of the last sample, and its CPU time.
    last_sample: (Instant, Duration),
    idle_time: Duration,
}

/// What the processes of a start did between the last two samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    /// There is no sample yet, or the agent can't see these processes.
    Unknown,
    Busy,
    Idle,
}

impl Queue {
    /// A start keeps one core busy, and the desktop that follows it another one.
    pub fn new(n_cores: usize) -> Self {
        Self {
            tickets: Vec::new(),
            max_starts: (n_cores / 2).max(1),
            max_logins: DEFAULT_MAX_STARTUPS / 2,
            sampled_at: None,
        }
    }

    /// Takes half of the connections that sshd lets wait. The other half is left to X2Go Client and to administrators.
    pub fn set_max_startups(&mut self, max_startups: Option<usize>) {
        self.max_logins = (max_startups.unwrap_or(DEFAULT_MAX_STARTUPS) / 2).max(1);
    }

    pub(crate) fn set_uid(&mut self, user: &Username, number: u64, uid: u32) {
        let mut tickets = self.tickets.iter_mut();
        if let Some(ticket) = tickets.find(|ticket| ticket.is(user, number)) {
            ticket.uid = Some(uid);
        }
    }

    /// Returns the starts that the caller is to sample for [`Self::record_sample`]. There are none if the last sample is
    /// recent, or if the next start gets a place in any case.
    pub(crate) fn begin_sample(&mut self, now: Instant) -> Vec<StartProcesses> {
        let starts = || self.tickets.iter().filter(|ticket| ticket.needs.x2goserver);
        let is_recent = |at| now.saturating_duration_since(at) < SAMPLE_PERIOD;
        if self.sampled_at.is_some_and(is_recent) || starts().count() < self.max_starts {
            return Vec::new();
        }
        self.sampled_at = Some(now);
        starts().filter_map(Ticket::processes).collect()
    }

    pub(crate) fn record_sample(
        &mut self,
        start: StartProcesses,
        sample: ActivitySample,
        now: Instant,
    ) {
        let sampled = self
            .tickets
            .iter_mut()
            .filter(|ticket| ticket.processes() == Some(start));
        for turn in sampled.filter_map(|ticket| ticket.turn.as_mut()) {
            turn.record(sample, now);
        }
    }

    /// Returns how long a start has taken up a place.
    pub(crate) fn busy_time(&self, user: &Username, number: u64, now: Instant) -> Duration {
        let ticket = self.tickets.iter().find(|ticket| ticket.is(user, number));
        ticket.map_or(Duration::ZERO, |ticket| ticket.busy_time(now))
    }

    pub fn contains(&self, user: &Username, number: u64) -> bool {
        self.tickets.iter().any(|ticket| ticket.is(user, number))
    }

    /// Returns how far the logins of the user's browsers are.
    pub fn stage_of(&self, user: &Username) -> LoginStage {
        let is_own = |ticket: &&Ticket| ticket.user == *user && ticket.needs.script.is_none();
        let own = || self.tickets.iter().filter(is_own);
        // A person who gives up at a prompt has not tried a start.
        match own().find(|ticket| ticket.turn.is_some() && !ticket.needs.person) {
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
                uid: None,
                needs,
                is_further,
                last_call: now,
                turn: None,
            }),
        }
        self.tickets.sort_by_key(|ticket| ticket.is_further);
        self.give_turns(now);
        let mut waiting = self
            .tickets
            .iter()
            .filter(|ticket| ticket.turn.is_none() && ticket.needs.x2goserver == x2goserver);
        let n_ahead = waiting.position(is_caller);
        Ok(n_ahead.map_or(0, |n_ahead| n_ahead + 1))
    }

    /// A login that only needs sshd passes those that wait for x2goserver, so a reload does not wait for a class. Each
    /// user has one turn at a time.
    fn give_turns(&mut self, now: Instant) {
        let mut n_logins = 0;
        let mut n_people = 0;
        let mut n_starts = 0;
        let mut n_low_starts = 0;
        let mut served = Vec::new();
        let (running, waiting): (Vec<_>, Vec<_>) = self
            .tickets
            .iter_mut()
            .partition(|ticket| ticket.turn.is_some());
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
            if ticket.turn.is_none() && is_blocked {
                continue;
            }
            ticket.turn.get_or_insert_with(|| Turn::new(now));
            // sshd counts a connection for as long as it lasts. The broker limits that time.
            n_logins += usize::from(sshd);
            n_people += usize::from(person);
            let takes_place = ticket.takes_place(now);
            n_starts += usize::from(takes_place && !is_low);
            n_low_starts += usize::from(takes_place && is_low);
            // A class can share an account. In contrast, a second tab must find the session of the first.
            if takes_place || script.is_none() {
                served.push(ticket.user.clone());
            }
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

    fn processes(&self) -> Option<StartProcesses> {
        Some(StartProcesses {
            uid: self.uid?,
            since: self.turn.as_ref()?.since,
        })
    }

    /// Returns whether it counts among the starts that need a processor.
    fn takes_place(&self, now: Instant) -> bool {
        let Some(turn) = self.turn.as_ref().filter(|_| self.needs.x2goserver) else {
            return false;
        };
        let is_busy = match turn.activity {
            Activity::Busy => true,
            Activity::Idle => false,
            // A browser may be in a login file, which can take any time.
            Activity::Unknown => self.needs.script.is_some(),
        };
        let limits = self.limits();
        turn.age(now) < limits.min || (is_busy && self.busy_time(now) < limits.max)
    }

    fn busy_time(&self, now: Instant) -> Duration {
        self.turn.as_ref().map_or(Duration::ZERO, |turn| {
            let (age, limits) = (turn.age(now), self.limits());
            let busy = age.saturating_sub(turn.idle_time);
            busy.clamp(age.min(limits.min), limits.max)
        })
    }

    fn limits(&self) -> PlaceLimits {
        match self.needs.script {
            Some(_) => SCRIPT_LIMITS,
            None => BROWSER_LIMITS,
        }
    }
}

impl Turn {
    fn new(now: Instant) -> Self {
        Self {
            since: now,
            activity: Activity::Unknown,
            last_sample: (now, Duration::ZERO),
            idle_time: Duration::ZERO,
        }
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.since)
    }

    /// A sample can miss short processes, so the CPU time counts too. It falls when a process leaves the sample.
    fn record(&mut self, sample: ActivitySample, now: Instant) {
        let (sampled_at, cpu_time) = self.last_sample;
        let period = now.saturating_duration_since(sampled_at);
        let used = sample.cpu_time.abs_diff(cpu_time);
        if sample.is_busy || used >= period * BUSY_PERCENT / 100 {
            self.activity = Activity::Busy;
        } else {
            self.activity = Activity::Idle;
            self.idle_time += period;
        }
        self.last_sample = (now, sample.cpu_time);
    }
}

/// How long a start takes up a place.
#[derive(Clone, Copy, Debug)]
struct PlaceLimits {
    /// Even if it is idle; about the CPU time that it needs. Starts that all wait for the same slow service then continue
    /// at a pace that the processor can follow.
    min: Duration,
    /// Even if it is still busy.
    max: Duration,
}

/// The maximum is the time that x2gocleansessions allows for a start.
const SCRIPT_LIMITS: PlaceLimits = PlaceLimits {
    min: Duration::from_secs(1),
    max: Duration::from_secs(10),
};
/// A browser also needs a login and a screen.
const BROWSER_LIMITS: PlaceLimits = PlaceLimits {
    min: Duration::from_secs(2),
    max: Duration::from_secs(30),
};
/// Of one core. A hook that polls for something stays below it.
const BUSY_PERCENT: u32 = 10;
/// Long enough to measure [`BUSY_PERCENT`] in ticks of 10 ms.
pub(crate) const SAMPLE_PERIOD: Duration = Duration::from_millis(250);
const DEFAULT_MAX_STARTUPS: usize = 10;
/// Brokers call each second. One that is silent for this long has died.
const TICKET_LIFE: Duration = Duration::from_secs(10);
/// More logins than a server can start before brokers give up.
const MAX_TICKETS: usize = 2000;

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use proto::Username;

    use super::{
        ActivitySample, BROWSER_LIMITS, DEFAULT_MAX_STARTUPS, MAX_TICKETS, Needs, Priority, Queue,
        QueueFull, SAMPLE_PERIOD, SCRIPT_LIMITS, TICKET_LIFE,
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
    const SCRIPT: Needs = Needs {
        script: Some(Priority::Normal),
        ..LOGGED_IN
    };
    const DONE: Needs = Needs::NOTHING;

    fn user(number: usize) -> Username {
        Username::parse(&format!("user{number}")).unwrap()
    }

    fn now() -> Instant {
        tokio::time::Instant::now().into_std()
    }

    /// Returns after how many seconds each of four starts gets its turn on a server with one place. None of them ends.
    /// `sample` gets the age of a turn.
    fn turns_of(
        needs: &Needs,
        users: [usize; 4],
        sample: impl Fn(Duration) -> Option<ActivitySample>,
    ) -> [f32; 4] {
        let (mut queue, begun) = (Queue::new(2), now());
        let mut turns = [None; 4];
        for waited in (0..400).map(|n| SAMPLE_PERIOD * n) {
            let now = begun + waited;
            for start in queue.begin_sample(now) {
                if let Some(sample) = sample(now - start.since) {
                    queue.record_sample(start, sample, now);
                }
            }
            for (number, (uid, turn)) in (0..).zip(users.into_iter().zip(&mut turns)) {
                if queue.call(&user(uid), number, needs.clone(), now) == Ok(0) {
                    queue.set_uid(&user(uid), number, uid.try_into().unwrap());
                    turn.get_or_insert(waited.as_secs_f32());
                }
            }
        }
        turns.map(|turn| turn.unwrap_or(f32::INFINITY))
    }

    fn sample(is_busy: bool, cpu_time: Duration) -> ActivitySample {
        ActivitySample { cpu_time, is_busy }
    }

    #[test]
    fn start_keeps_its_place_only_while_it_needs_a_processor() {
        type Behaviour = fn(Duration) -> Option<ActivitySample>;
        let rows: [(&str, Behaviour, f32, f32); 6] = [
            ("sleeps", |_| Some(sample(false, Duration::ZERO)), 1.0, 2.0),
            ("polls", |age| Some(sample(false, age * 9 / 100)), 1.0, 2.0),
            ("forks", |age| Some(sample(false, age / 10)), 10.0, 30.0),
            (
                "starves",
                |_| Some(sample(true, Duration::ZERO)),
                10.0,
                30.0,
            ),
            ("is hidden", |_| None, 10.0, 2.0),
            (
                "works for 3 s",
                |age| Some(sample(false, age.min(Duration::from_secs(3)))),
                3.25,
                3.25,
            ),
        ];
        for (name, behaviour, of_script, of_browser) in rows {
            for (needs, pace) in [(SCRIPT, of_script), (LOGGED_IN, of_browser)] {
                assert_eq!(
                    turns_of(&needs, [1, 2, 3, 4], behaviour).to_vec(),
                    [0.0, pace, 2.0 * pace, 3.0 * pace],
                    "{name}: {needs:?}"
                );
            }
        }
    }

    #[test]
    fn start_that_continues_counts_again() {
        let wakes_up = |age| Some(sample(age > Duration::from_millis(1500), Duration::ZERO));
        assert_eq!(
            turns_of(&SCRIPT, [1, 2, 3, 4], wakes_up).to_vec(),
            [0.0, 1.0, 12.5, 13.5]
        );
    }

    #[test]
    fn idle_start_lets_another_of_its_account_pass_but_no_second_tab() {
        let second = |needs| turns_of(&needs, [1; 4], |_| Some(ActivitySample::default()))[1];
        assert_eq!(
            vec![second(SCRIPT), second(LOGGED_IN)],
            [1.0, f32::INFINITY]
        );
    }

    #[test]
    fn idle_time_is_not_charged_beyond_the_minimum() {
        let (mut queue, begun) = (Queue::new(2), now());
        queue.call(&user(1), 1, SCRIPT, begun).unwrap();
        queue.set_uid(&user(1), 1, 1);
        let later = begun + SCRIPT_LIMITS.max * 2;
        assert_eq!(queue.busy_time(&user(1), 1, later), SCRIPT_LIMITS.max);
        let start = queue.begin_sample(later)[0];
        assert_eq!(queue.begin_sample(later), []);
        queue.record_sample(start, ActivitySample::default(), later);
        assert_eq!(queue.busy_time(&user(1), 1, later), SCRIPT_LIMITS.min);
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
        (0..13).for_each(|number| queue.set_uid(&user(number), 1, 1));
        let later = now + BROWSER_LIMITS.min;
        for start in queue.begin_sample(later) {
            queue.record_sample(start, sample(true, Duration::ZERO), later);
        }
        assert_eq!(n_turns(&mut queue, later), 19);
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
    fn busy_start_of_a_dead_broker_holds_up_others_for_a_limited_time() {
        let (mut queue, begun) = (Queue::new(1), now());
        queue.call(&user(1), 1, LOGGED_IN, begun).unwrap();
        queue.set_uid(&user(1), 1, 1);
        let start = queue.begin_sample(begun)[0];
        queue.record_sample(start, sample(true, Duration::ZERO), begun);
        let gets_turn =
            |waited: &Duration| queue.call(&user(2), 1, START, begun + *waited) == Ok(0);
        let waited = (0..60).map(Duration::from_secs).find(gets_turn);
        assert_eq!(waited, Some(TICKET_LIFE));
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
