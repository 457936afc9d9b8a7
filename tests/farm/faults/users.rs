//! Users who log in, and their sessions.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use tests::faults::{Account, Answer, Client, Habits, History, Login, Profile, Schedule, Visit};
use tests::lab::{CLIENT_HOST, Caller, Entrance, HostName, Lab, farm_user, password};
use tests::plain::PlainAnswer;
use tests::session_db::SessionDatabase;
use tests::wait::now;

pub(super) struct Users<'a> {
    pub(super) schedule: &'a Schedule,
    caller: Caller,
    servers: BTreeMap<HostName, Entrance>,
    start: Instant,
    record: Mutex<Record>,
}

/// The history, and the sessions that it describes.
pub(super) struct Record {
    pub(super) history: History,
    databases: BTreeMap<HostName, SessionDatabase>,
    /// The IDs of the existing sessions, by their positions in the history.
    ids: BTreeMap<usize, String>,
}

impl<'a> Users<'a> {
    /// Creates the session databases.
    pub(super) fn new(lab: &Lab, schedule: &'a Schedule) -> Self {
        let database = |server: HostName| {
            let path = lab.shared().join(format!("{server}-sessions"));
            (
                server,
                SessionDatabase::create(&path, &server.to_string()).unwrap(),
            )
        };
        let entrance = |server| (server, lab.entrance(server).unwrap());
        let mut history = History::default();
        history.set_limit(Duration::ZERO, schedule.first_limit);
        Self {
            schedule,
            caller: lab.caller(CLIENT_HOST).unwrap(),
            servers: lab.servers().into_iter().map(entrance).collect(),
            start: now(),
            record: Mutex::new(Record {
                history,
                databases: lab.servers().into_iter().map(database).collect(),
                ids: BTreeMap::new(),
            }),
        }
    }

    /// Starts the time of the schedule.
    pub(super) fn begin(&mut self) {
        self.start = now();
    }

    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Lets the time of the schedule pass.
    pub(super) fn pause_until(&self, time: Duration) {
        thread::sleep(time.saturating_sub(self.now()));
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap()
    }

    pub(super) fn into_history(self) -> History {
        self.record.into_inner().unwrap().history
    }

    pub(super) fn act_as(&self, user: u16) {
        let mut habits = Habits::new(self.schedule, user);
        let mut next = Duration::ZERO;
        while next.as_secs() < self.schedule.shape.seconds {
            self.pause_until(next);
            let visit = habits.visit(&self.record().history);
            self.visit(&mut habits, &visit);
            next = habits.next_login(&self.record().history, self.now());
        }
    }

    /// Returns after the sessions of a visit have started, ended or crashed. A user who walks away ignores the answer.
    fn visit(&self, habits: &mut Habits<'_>, visit: &Visit) {
        let user = habits.user();
        let log_in = |brokers: &[HostName]| self.log_in(user, visit.profile, brokers);
        let mut logins: Vec<Option<Login>> = thread::scope(|scope| {
            let clients = visit
                .requests
                .iter()
                .map(|brokers| scope.spawn(|| log_in(brokers)));
            Vec::from_iter(clients)
                .into_iter()
                .map(|it| it.join().unwrap())
                .collect()
        });
        if let Some(pause) = visit.manner.repeats_after() {
            self.pause_until(self.now() + pause);
            logins.push(log_in(&Vec::from_iter(
                visit.requests[0].iter().rev().copied(),
            )));
        }
        self.pause_until(self.now() + visit.start_time);
        let mut record = self.record();
        let changed = habits.act_on(visit, &logins, &mut record.history, self.now());
        for idx in &changed {
            self.apply(&mut record, *idx);
        }
        let doomed = habits.doomed(&changed, &record.history);
        drop(record);
        if !doomed.is_empty() {
            self.pause_until(self.now() + Habits::CRASH);
            for idx in doomed {
                self.record().history.end_session(idx, self.now());
            }
            self.end_lost_sessions();
        }
    }

    /// Ends the sessions that have crashed, or whose hosts have lost their power.
    pub(super) fn end_lost_sessions(&self) {
        let mut record = self.record();
        let has_ended = |idx: &usize| record.history.sessions[*idx].ended != Duration::MAX;
        let ended: Vec<usize> = record.ids.keys().copied().filter(has_ended).collect();
        for idx in ended {
            self.apply(&mut record, idx);
        }
    }

    /// Starts or ends a session, as the history says.
    fn apply(&self, record: &mut Record, idx: usize) {
        let session = record.history.sessions[idx];
        let database = &record.databases[&session.server];
        if let Some(id) = record.ids.remove(&idx) {
            database.delete(&id).unwrap();
            return;
        }
        let user = name(session.login.user);
        let bash = self.servers[&session.server].command(&user, &["bash"]);
        let display = u16::try_from(50 + idx).unwrap();
        let id = database
            .run_with(bash.unwrap(), "DMATE", &user, display)
            .unwrap();
        database.suspend(&id).unwrap();
        record.ids.insert(idx, id);
        record.history.sessions[idx].begun = self.now();
    }

    /// Tries the brokers in this order until one answers, as X2Go Client does.
    fn log_in(&self, user: u16, profile: Profile, brokers: &[HostName]) -> Option<Login> {
        let mut last = None;
        for &broker in brokers {
            let begun = self.now();
            let name = name(user);
            let is_unproven = self.schedule.account(user) == Account::Unproven;
            let fields = [
                ("task", "selectsession"),
                ("sid", profile.id()),
                ("user", &name),
                ("login", if is_unproven { UNPROVEN_ACCOUNT } else { &name }),
                ("password", &password(&name)),
            ];
            let call = self.caller.post(broker, &fields);
            let answer = call
                .answer
                .as_ref()
                .map_or(Answer::Failed, |it| self.read(it));
            last = Some(Login {
                user,
                client: Client::X2Go,
                profile,
                broker,
                begun,
                ended: self.now(),
                answer,
            });
            if call.answer.is_ok() {
                break;
            }
        }
        self.record().history.logins.extend(last);
        last
    }

    fn read(&self, answer: &PlainAnswer) -> Answer {
        let host = |name: &str| {
            self.servers
                .keys()
                .copied()
                .find(|it| it.to_string() == name.trim_end_matches(".lab.test"))
        };
        let Some((server, _)) = answer.server.as_ref().filter(|_| answer.granted) else {
            return Answer::Failed;
        };
        match (answer.session_field(4).and_then(host), host(server)) {
            (Some(old), new) => Answer::Resume(old, new.filter(|new| *new != old)),
            (None, Some(new)) => Answer::New(new),
            (None, None) if server.contains("Try-again") => Answer::TryAgain,
            (None, None) => Answer::NoServer,
        }
    }
}

pub(super) fn name(user: u16) -> String {
    farm_user(u32::from(user) + 1)
}

/// An account that the brokers' rules give to a user, and the agents' rules do not.
pub(super) const UNPROVEN_ACCOUNT: &str = "desk";
