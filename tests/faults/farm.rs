//! Runs a schedule: starts and ends the programs, and lets the users log in.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use agent::inventory::Inventory;
use broker::config::Config;
use broker::live_config::Settings;
use broker::profiles::SessionProfiles;
use broker::requests::WantedDesktop;
use futures_util::future::join_all;
use proto::{Drain, SessionRecord, Username};
use runtime::{Clock, UnixTime};
use tempfile::TempDir;
use tests::faults::{Answer, Client, Fault, Habits, History, Login, Manner, Schedule, Step, Visit};
use tests::lab::{HostName, Lab};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::task::TaskTracker;

use crate::database::Databases;
use crate::network::{Program, Wires};
use crate::replica::{Replica, read_config};
use crate::turns::Turns;

pub(crate) struct Farm<'a> {
    pub(crate) schedule: &'a Schedule,
    pub(crate) wires: Arc<Wires>,
    /// The state directories of the agents.
    folder: TempDir,
    clock: Clock,
    start: Instant,
    inventories: RefCell<BTreeMap<HostName, Inventory>>,
    pub(crate) replicas: RefCell<BTreeMap<HostName, Replica>>,
    config: Config,
    settings: watch::Sender<Arc<Settings>>,
    pub(crate) history: RefCell<History>,
}

/// Lets all users follow their habits. With people, the farm is watched for a good minute after the last one has left.
pub(crate) async fn run(schedule: &Schedule) -> History {
    run_with(schedule, async |farm| {
        let users = join_all((0..schedule.shape.users).map(|user| farm.act_as(user)));
        users.await;
        if schedule.people.is_some() {
            sleep_until(farm.start + Duration::from_secs(schedule.shape.seconds)).await;
            sleep(AFTERMATH).await;
        }
    })
    .await
}

/// Applies the steps of the schedule while `script` plays the users.
pub(crate) async fn run_with(schedule: &Schedule, script: impl AsyncFnOnce(&Farm<'_>)) -> History {
    let (clock, manual) = Clock::manual(UnixTime::since_unix_epoch(EPOCH));
    let begun = Instant::now();
    let keep_time = async {
        loop {
            sleep(Duration::from_millis(500)).await;
            manual.set(UnixTime::since_unix_epoch(EPOCH + begun.elapsed()));
        }
    };
    // A folder in memory is several times as fast.
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    // The product varies its pauses with this generator. Temporary files use it, too, so they come first.
    let config = read_config(schedule);
    fastrand::seed(schedule.seed);
    let farm = Farm {
        schedule,
        wires: Arc::new(Wires {
            schedule: schedule.clone(),
            moves: std::sync::Mutex::default(),
            mesh: schedule.mesh(),
            databases: Databases::default(),
            queues: std::sync::Mutex::default(),
            tickets: std::sync::Mutex::default(),
            conditions: watch::Sender::default(),
            programs: std::sync::Mutex::default(),
            tasks: TaskTracker::new(),
            turns: Turns::default(),
        }),
        folder: folder.unwrap(),
        clock,
        start: begun + START,
        inventories: RefCell::default(),
        replicas: RefCell::default(),
        settings: watch::Sender::new(Arc::new(Settings::new(&config, Arc::default()))),
        config,
        history: RefCell::default(),
    };
    farm.set_limit(schedule.first_limit);
    farm.update_programs();
    let wires = Arc::clone(&farm.wires);
    farm.wires
        .tasks
        .spawn(async move { wires.turns.run().await });
    let users = async {
        sleep_until(farm.start).await;
        script(&farm).await;
    };
    tokio::select! {
        biased;
        () = keep_time => {}
        () = farm.watch(), if schedule.people.is_some() => {}
        _ = async { tokio::join!(biased; farm.apply_steps(), users) } => {}
    }
    // The services and the network refer to each other.
    farm.wires.programs.lock().unwrap().clear();
    farm.history.into_inner()
}

impl Farm<'_> {
    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Records what operators see at each broker. Never returns.
    async fn watch(&self) {
        sleep_until(self.start).await;
        loop {
            for (host, replica) in self.replicas.borrow().iter() {
                if replica.ready.is_cancelled() && self.wires.conditions.borrow().works(*host) {
                    self.history
                        .borrow_mut()
                        .statuses
                        .push(replica.status(self.now()));
                }
            }
            sleep(Duration::from_secs(2)).await;
        }
    }

    async fn apply_steps(&self) {
        for (at, step) in &self.schedule.steps {
            sleep_until(self.start + *at).await;
            self.apply(step).await;
        }
    }

    pub(crate) async fn apply(&self, step: &Step) {
        match step {
            Step::Begin(fault) => self.begin(fault).await,
            Step::End(fault) => self.history.borrow_mut().end(self.now(), fault),
            Step::Drain(server) => self.drain(*server),
            Step::Limit(limit) => self.set_limit(*limit),
        }
        self.update_programs();
    }

    async fn begin(&self, fault: &Fault) {
        if let Fault::Stop(host) = fault {
            let inventory = self.inventories.borrow().get(host).cloned();
            inventory.inspect(Inventory::leave);
            // The last message of the agent is on its way.
            sleep(Duration::from_millis(5)).await;
        }
        self.history.borrow_mut().begin(self.now(), fault);
        match fault {
            Fault::PowerCut(host) => self.write_sessions(*host),
            Fault::NewAddress(host) => {
                *self.wires.moves.lock().unwrap().entry(*host).or_default() += 1;
            }
            _ => {}
        }
    }

    /// Lets exactly those programs run that no fault has ended.
    fn update_programs(&self) {
        let conditions = self.history.borrow().current();
        let mut programs = self.wires.programs.lock().unwrap();
        for &host in &self.wires.mesh {
            if !conditions.runs(host) {
                programs.remove(&host).inspect(|it| it.end.cancel());
                self.inventories.borrow_mut().remove(&host);
                self.replicas.borrow_mut().remove(&host);
            } else {
                programs.entry(host).or_insert_with(|| self.start(host));
            }
        }
        self.wires.conditions.send_replace(conditions);
    }

    fn start(&self, host: HostName) -> Program {
        if host.is_broker() {
            let (program, replica) =
                Replica::start(host, &self.wires, self.settings.subscribe(), &self.clock);
            self.replicas.borrow_mut().insert(host, replica);
            return program;
        }
        let state = &self.folder.path().join(host.to_string());
        fs::create_dir_all(state).unwrap();
        let (program, inventory) = crate::agent::start(host, state, &self.clock, &self.wires);
        self.inventories.borrow_mut().insert(host, inventory);
        self.read_sessions(host);
        program
    }

    /// Brings the session database of a server up to date with the history.
    fn write_sessions(&self, server: HostName) {
        let history = self.history.borrow();
        let sessions = history.sessions.iter().enumerate();
        let here = sessions.filter(|(_, it)| it.server == server && it.ended == Duration::MAX);
        self.wires
            .databases
            .write(server, here.map(|(idx, _)| self.row(idx)));
    }

    /// Returns the first row of the session with this position in the history.
    fn row(&self, idx: usize) -> SessionRecord {
        let session = self.history.borrow().sessions[idx];
        let (user, server, display) = (session.login.user, session.server, 50 + idx);
        let state = if self.schedule.mix.is_some() {
            'R'
        } else {
            'S'
        };
        let started = (EPOCH + session.begun).as_secs();
        let time = "2026-12-01T12:00:00";
        let line = format!(
            "1|user{user}-{display}-{started}_stDMATE_dp24|{display}|{server}|{state}|{time}|c00c1e|10.77.0.20|1|2|{time}|user{user}|0|3"
        );
        SessionRecord::parse(&line).unwrap()
    }

    /// Does the work of the poller of an agent.
    pub(crate) fn read_sessions(&self, server: HostName) {
        if let Some(inventory) = self.inventories.borrow().get(&server) {
            inventory.apply_reading(self.wires.databases.read(server));
        }
    }

    fn drain(&self, drained: Option<HostName>) {
        for (&server, inventory) in self.inventories.borrow().iter() {
            let now = self.now();
            let is_drained = drained == Some(server);
            if is_drained != self.history.borrow().was_drained(server, now, now) {
                let setting = inventory.set_drain(is_drained.then(Drain::default));
                // It writes its file in another thread. No task must run meanwhile, or their order would vary.
                let runtime = Handle::current();
                thread::scope(|scope| drop(scope.spawn(|| runtime.block_on(setting).unwrap())));
                self.history
                    .borrow_mut()
                    .set_drained(now, server, is_drained);
            }
        }
    }

    fn set_limit(&self, limit: u32) {
        let host = |server| format!("{server} ({})", Lab::address(server));
        let text = self.schedule.profiles(limit, host);
        // The simulated sessions are desktops.
        let text = text.replace("command=TERMINAL", "command=MATE");
        let (profiles, _) = SessionProfiles::parse("profiles", &text).unwrap();
        let settings = Settings::new(&self.config, Arc::new(profiles));
        self.settings.send_replace(Arc::new(settings));
        self.history.borrow_mut().set_limit(self.now(), limit);
    }

    async fn act_as(&self, user: u16) {
        let mut habits = Habits::new(self.schedule, user);
        let mut next = Duration::ZERO;
        while next.as_secs() < self.schedule.shape.seconds {
            sleep_until(self.start + next).await;
            let visit = habits.visit(&self.history.borrow());
            self.visit(&mut habits, &visit).await;
            next = habits.next_login(&self.history.borrow(), self.now());
        }
    }

    /// Returns the logins of a visit, after its sessions have started, ended or crashed.
    pub(crate) async fn visit(&self, habits: &mut Habits<'_>, visit: &Visit) -> Vec<Option<Login>> {
        let user = habits.user();
        let log_in = |brokers| self.log_in(user, visit, brokers);
        let mut logins = join_all(visit.requests.iter().cloned().map(log_in)).await;
        if let Some(pause) = visit.manner.repeats_after() {
            sleep(pause).await;
            logins.push(log_in(visit.requests[0].iter().rev().copied().collect()).await);
        }
        sleep(visit.start_time).await;
        let changed = habits.act_on(visit, &logins, &mut self.history.borrow_mut(), self.now());
        self.apply_sessions(&changed);
        let doomed = habits.doomed(&changed, &self.history.borrow());
        if !doomed.is_empty() {
            sleep(Habits::CRASH).await;
            for idx in &doomed {
                self.history.borrow_mut().end_session(*idx, self.now());
            }
            self.apply_sessions(&doomed);
        }
        logins
    }

    /// Tells the servers of the sessions with these positions in the history.
    fn apply_sessions(&self, changed: &[usize]) {
        for idx in changed {
            let server = self.history.borrow().sessions[*idx].server;
            self.write_sessions(server);
            self.read_sessions(server);
        }
    }

    /// Tries the brokers in this order until one answers.
    async fn log_in(&self, user: u16, visit: &Visit, brokers: Vec<HostName>) -> Option<Login> {
        let Visit {
            profile,
            client,
            manner,
            ..
        } = *visit;
        let name = Username::parse(&format!("user{user}")).unwrap();
        let wanted = match client {
            Client::X2Go | Client::OldX2Go => None,
            Client::Browser => Some(WantedDesktop::Any),
            Client::BrowserFor(idx) => Some(WantedDesktop::Only(self.row(idx).id)),
        };
        for broker in brokers {
            let replica = self.replicas.borrow().get(&broker).cloned();
            let Some(replica) = replica.filter(|it| it.ready.is_cancelled()) else {
                continue;
            };
            let begun = self.now();
            let answering = async {
                while self.wires.conditions.borrow().has(&Fault::Stall(broker)) {
                    if self.now() > begun + PATIENCE {
                        return None;
                    }
                    sleep(Duration::from_millis(100)).await;
                }
                Some(
                    replica
                        .select(&name, profile, client, wanted.as_ref())
                        .await,
                )
            };
            let answering = Box::pin(async {
                match manner {
                    Manner::WalksAway(after) => timeout(after, answering)
                        .await
                        .unwrap_or(Some(Answer::Abandoned)),
                    _ => answering.await,
                }
            });
            if let Some(Some(answer)) = replica.end.run_until_cancelled(answering).await {
                let login = Login {
                    user,
                    client,
                    profile,
                    broker,
                    begun,
                    ended: self.now(),
                    answer,
                };
                self.history.borrow_mut().logins.push(login);
                return Some(login);
            }
        }
        None
    }
}

/// Returns the number in the name of a user.
pub(crate) fn user_number(name: &str) -> u16 {
    name.strip_prefix("user").unwrap().parse().unwrap()
}

/// Longer than the farm may take to heal.
const AFTERMATH: Duration = Duration::from_secs(70);
const EPOCH: Duration = Duration::from_secs(1_796_126_400);
/// The time from the start of the programs to the first login.
const START: Duration = Duration::from_secs(5);
/// How long a client waits for a stalled broker.
const PATIENCE: Duration = Duration::from_secs(30);
