//! Plays one user's way to a desktop on a busy farm, and checks the promises.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use agent::queue::{Needs, Queue};
use broker::profiles::BrowserLogin;
use broker::web::desktop::{DesktopLimits, DesktopServices};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use proto::{SessionId, SessionState, Username};
use tests::faults::{Fault, Mix, Schedule, Shape, Step};
use tests::lab::HostName;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{page, screen, sshd};
use crate::farm::{Farm, run_with};
use crate::replica::Replica;
use crate::{SHAPE, runtime};

#[derive(Clone, Debug)]
pub(super) struct Script {
    pub(super) login: BrowserLogin,
    /// The user's session at the beginning.
    pub(super) session: Option<SessionState>,
    /// Each happens so long after a wait has first begun.
    pub(super) events: Vec<(Wait, Duration, Event)>,
    pub(super) ending: Ending,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    Selection,
    Queue,
    Connection,
    Prompt,
    QueueAfterPrompt,
    Channel,
    Start,
    Takeover,
    Shown,
    Closing,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Drain,
    Logout,
    SecondTab,
    ClosedTab,
    AgentRestart,
    /// For longer than a broker keeps its place in the queue.
    AgentLoss,
}

/// What happens to the session after [`WORKING_TIME`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Suspension,
    Termination,
    LostConnection,
}

pub(super) struct Recording {
    /// What each page, sshd and screen was told.
    pub(super) text: String,
    pub(super) waits: BTreeSet<Wait>,
    violations: Vec<String>,
}

/// The state that the models share.
pub(super) struct Scene<'a> {
    pub(super) script: &'a Script,
    pub(super) farm: &'a Farm<'a>,
    pub(super) replica: Replica,
    pub(super) user: Username,
    /// The last selected server, which events hit.
    pub(super) server: Cell<HostName>,
    pub(super) connections: mpsc::Sender<(HostName, DuplexStream)>,
    /// The number of the newest connection to each session that has an owner.
    pub(super) viewers: RefCell<BTreeMap<SessionId, usize>>,
    pub(super) logout: CancellationToken,
    first_tab_closed: CancellationToken,
    waits: watch::Sender<BTreeSet<Wait>>,
    lines: RefCell<BTreeMap<String, String>>,
    violations: RefCell<Vec<String>>,
}

pub(super) type Services<'a> = DesktopServices<&'a Scene<'a>>;

impl Wait {
    pub(super) const ALL: [Self; 10] = [
        Self::Selection,
        Self::Queue,
        Self::Connection,
        Self::Prompt,
        Self::QueueAfterPrompt,
        Self::Channel,
        Self::Start,
        Self::Takeover,
        Self::Shown,
        Self::Closing,
    ];
}

impl Event {
    pub(super) const ALL: [Self; 6] = [
        Self::Drain,
        Self::Logout,
        Self::SecondTab,
        Self::ClosedTab,
        Self::AgentRestart,
        Self::AgentLoss,
    ];
}

impl Ending {
    pub(super) const ALL: [Self; 3] = [Self::Suspension, Self::Termination, Self::LostConnection];
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            login,
            session,
            events,
            ending,
        } = self;
        write!(f, "{login:?}-{session:?}-{ending:?}")?;
        events
            .iter()
            .try_for_each(|(wait, _, event)| write!(f, "-{event:?}@{wait:?}"))
    }
}

impl Recording {
    pub(super) fn assert_sound(&self) {
        assert!(
            self.violations.is_empty(),
            "{:?} in {}",
            self.violations,
            self.text
        );
    }
}

pub(super) fn play(script: &Script) -> Recording {
    let schedule = Schedule {
        max_of_user: None,
        max_of_server: 100,
        mix: Some(Mix::default()),
        steps: Vec::new(),
        ..Schedule::new(
            0,
            Shape {
                brokers: 1,
                servers: 2,
                ..SHAPE
            },
        )
    };
    let mut recording = None;
    runtime().block_on(run_with(&schedule, async |farm| {
        let (connections, accepted) = mpsc::channel(16);
        let scene = Scene {
            script,
            farm,
            replica: farm.replicas.borrow()[&HostName::broker(1)].clone(),
            user: Username::parse("user0").unwrap(),
            server: Cell::new(SERVERS[0]),
            connections,
            viewers: RefCell::default(),
            logout: CancellationToken::new(),
            first_tab_closed: CancellationToken::new(),
            waits: watch::Sender::default(),
            lines: RefCell::default(),
            violations: RefCell::default(),
        };
        Box::pin(scene.run(accepted)).await;
        let parts = scene
            .lines
            .take()
            .into_iter()
            .map(|(actor, lines)| format!("{actor}\n{lines}"));
        recording = Some(Recording {
            text: format!("{script}\n{}", String::from_iter(parts)),
            waits: scene.waits.borrow().clone(),
            violations: scene.violations.take(),
        });
    }));
    recording.unwrap()
}

impl Scene<'_> {
    pub(super) fn record(&self, actor: &str, line: impl fmt::Display) {
        *self.lines.borrow_mut().entry(actor.to_owned()).or_default() += &format!("  {line}\n");
    }

    pub(super) fn check(&self, holds: bool, promise: &str) {
        self.violations
            .borrow_mut()
            .extend((!holds).then(|| promise.to_owned()));
    }

    pub(super) fn begin(&self, wait: Wait) {
        self.waits.send_if_modified(|waits| waits.insert(wait));
    }

    async fn run(&self, mut accepted: mpsc::Receiver<(HostName, DuplexStream)>) {
        let services = DesktopServices {
            gate: self,
            feed: self.replica.services.feed.clone(),
            clock: self.replica.services.clock.clone(),
            limits: DesktopLimits::new(100),
            turns: TaskTracker::new(),
        };
        SERVERS
            .into_iter()
            .for_each(|server| self.reset_queue(server));
        if let Some(state) = self.script.session {
            let session = screen::create_session(self, SERVERS[0]);
            screen::set_state(self, SERVERS[0], &session, state);
        }
        sleep(Duration::from_millis(200)).await;
        let servers = stream::poll_fn(|context| accepted.poll_recv(context))
            .enumerate()
            .for_each_concurrent(None, |(number, (server, stream))| {
                sshd::serve(self, server, number, stream)
            });
        let events = (2..)
            .zip(&self.script.events)
            .map(|(tab, event)| self.cause(&services, tab, *event));
        let people = async {
            tokio::join!(biased;
                self.keep_queues_busy(),
                page::open(&services, 1, self.first_tab_closed.clone()),
                join_all(events),
                async {
                    sleep(WORKING_TIME).await;
                    self.check_turns(&services);
                },
            );
            sleep(Duration::from_secs(12)).await;
        };
        tokio::select! {
            biased;
            () = servers => {}
            ended = timeout(WORKING_TIME * 4, people) => self.check(ended.is_ok(), "each desktop ends"),
        }
        self.check_turns(&services);
    }

    async fn cause(
        &self,
        services: &Services<'_>,
        tab: u64,
        (wait, delay, event): (Wait, Duration, Event),
    ) {
        let mut waits = self.waits.subscribe();
        if timeout(
            WORKING_TIME * 2,
            waits.wait_for(|waits| waits.contains(&wait)),
        )
        .await
        .is_err()
        {
            return;
        }
        sleep(delay).await;
        let server = self.server.get();
        match event {
            Event::Drain => self.farm.apply(&Step::Drain(Some(server))).await,
            Event::Logout => self.logout.cancel(),
            Event::SecondTab => page::open(services, tab, CancellationToken::new()).await,
            Event::ClosedTab => self.first_tab_closed.cancel(),
            Event::AgentRestart => self.kill_agent(server, Duration::from_secs(2)).await,
            Event::AgentLoss => self.kill_agent(server, Duration::from_secs(25)).await,
        }
    }

    async fn kill_agent(&self, server: HostName, downtime: Duration) {
        self.farm.apply(&Step::Begin(Fault::Kill(server))).await;
        self.reset_queue(server);
        sleep(downtime).await;
        self.farm.apply(&Step::End(Fault::Kill(server))).await;
    }

    /// The queue has one place at sshd, and one for starts.
    fn reset_queue(&self, server: HostName) {
        let mut queue = Queue::new(2);
        queue.set_max_startups(Some(2));
        self.farm.wires.queues.lock().unwrap().insert(server, queue);
    }

    /// On each server, another user logs in for 4 s, and starts a desktop until 14 s.
    async fn keep_queues_busy(&self) {
        let other = Username::parse("other").unwrap();
        for second in 0..=14 {
            for queue in self.farm.wires.queues.lock().unwrap().values_mut() {
                let needs = Needs {
                    script: None,
                    sshd: second < 4,
                    person: false,
                    x2goserver: second < 14,
                    profile: None,
                };
                queue
                    .call(&other, 0, needs, Instant::now().into_std())
                    .unwrap();
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    fn check_turns(&self, services: &Services<'_>) {
        let queues = self.farm.wires.queues.lock().unwrap();
        let tickets = self.farm.wires.tickets.lock().unwrap();
        let is_queued = tickets
            .iter()
            .any(|(server, user, ticket)| queues[server].contains(user, *ticket));
        self.check(
            services.turns.is_empty() && !is_queued,
            "a desktop that is shown or has ended holds no turn",
        );
    }
}

const SERVERS: [HostName; 2] = [HostName::server(1), HostName::server(2)];
/// Longer than any opening, and than the time after which a desktop has not "ended right after its start".
pub(super) const WORKING_TIME: Duration = Duration::from_secs(60);
