//! A simulated X2Go server with its agent.

use std::collections::{HashMap, VecDeque};

use proto::{
    Counts, Drain, Generation, Load, NodeId, NodeState, ProfileDemand, Readiness, Resources,
    Username, Version,
};

use crate::workload::Hardware;

/// The CPU use of a session, as measured by its server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Account {
    pub(crate) level: f64,
    pub(crate) cpu_used: f64,
    pub(crate) active_seconds: f64,
    since: f64,
}

impl Account {
    pub(crate) fn new(cpu_used: f64, active_seconds: f64, now: f64) -> Self {
        Self {
            level: 0.0,
            cpu_used,
            active_seconds,
            since: now,
        }
    }

    /// Returns the expected CPU use: at first that of an average session, later that of this one.
    fn predicted(&self, now: f64) -> f64 {
        let elapsed = now - self.since;
        let cpu = self.cpu_used + self.level * elapsed;
        (0.2 * 600.0 + cpu) / (600.0 + self.active_seconds + elapsed)
    }

    fn set_level(&mut self, level: f64, now: f64) {
        self.cpu_used += self.level * (now - self.since);
        self.active_seconds += now - self.since;
        self.since = now;
        self.level = level;
    }
}

/// A published state. It is kept until all replicas have received it.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) version: u64,
    pub(crate) at: f64,
    pub(crate) state: NodeState,
}

/// An agent's answer to a replica that wants to place a session.
#[derive(Debug)]
pub(crate) enum Answer {
    Admitted(NodeState),
    Refused(NodeState),
}

/// A simulated server.
#[derive(Debug)]
pub(crate) struct SimServer {
    pub(crate) node: NodeId,
    pub(crate) hardware: Hardware,
    pub(crate) draining: bool,
    /// The active sessions by slot.
    accounts: Vec<Option<Account>>,
    free_slots: Vec<usize>,
    pub(crate) n_suspended: u32,
    /// The memory in use, in GB.
    pub(crate) memory: f64,
    /// The memory that the current sessions will use at their full size, in GB.
    pub(crate) grown_memory: f64,
    /// The number of young sessions, and the memory that they use, in GB.
    pub(crate) young: (u32, f64),
    /// The sum of the true mean CPU demands of the active sessions.
    pub(crate) true_cpu: f64,
    /// The current CPU demand, including logins.
    demand: f64,
    demand_since: f64,
    pressure: f64,
    predicted: (f64, f64),
    recent_starts: VecDeque<f64>,
    reservations: HashMap<Username, f64>,
    pub(crate) history: VecDeque<Published>,
    n_published: u64,
}

impl SimServer {
    pub(crate) fn new(server: usize) -> Self {
        Self {
            node: NodeId::parse(&format!("s{server:03}")).unwrap(),
            hardware: Hardware::of(server),
            draining: false,
            accounts: Vec::new(),
            free_slots: Vec::new(),
            n_suspended: 0,
            memory: 0.0,
            grown_memory: 0.0,
            young: (0, 0.0),
            true_cpu: 0.0,
            demand: 0.0,
            demand_since: 0.0,
            pressure: 0.0,
            predicted: (0.0, f64::NEG_INFINITY),
            recent_starts: VecDeque::new(),
            reservations: HashMap::new(),
            history: VecDeque::new(),
            n_published: 0,
        }
    }

    /// Changes the CPU demand after updating the pressure average.
    pub(crate) fn change_demand(&mut self, change: f64, now: f64) {
        self.update_pressure(now);
        self.demand = (self.demand + change).max(0.0);
    }

    /// Sets the CPU demand of the active session in this slot.
    pub(crate) fn set_level(&mut self, slot: usize, level: f64, now: f64) {
        let Some(account) = &mut self.accounts[slot] else {
            return;
        };
        let change = level - account.level;
        account.set_level(level, now);
        self.change_demand(change, now);
    }

    /// Starts or resumes a session. Returns its slot.
    pub(crate) fn activate(&mut self, account: Account, cpu: f64, now: f64) -> usize {
        self.true_cpu += cpu;
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.accounts.push(None);
            self.accounts.len() - 1
        });
        self.accounts[slot] = Some(Account {
            since: now,
            ..account
        });
        slot
    }

    /// Suspends or ends a session. Returns its account.
    pub(crate) fn deactivate(&mut self, slot: usize, cpu: f64, now: f64) -> Option<Account> {
        self.set_level(slot, 0.0, now);
        self.true_cpu -= cpu;
        self.free_slots.push(slot);
        self.accounts[slot].take()
    }

    /// Counts a session as recently started.
    pub(crate) fn add_recent_start(&mut self, now: f64) {
        self.recent_starts.push_back(now);
    }

    /// Returns the share of the demanded CPU time that is available.
    pub(crate) fn share(&self) -> f64 {
        (self.hardware.capacity() / self.demand.max(1e-9)).min(1.0)
    }

    /// Returns the true utilisation, calculated from the mean demands of the sessions.
    pub(crate) fn utilisation(&self) -> f64 {
        let cpu = self.true_cpu / self.hardware.capacity();
        cpu.max(self.grown_memory / self.hardware.memory())
    }

    pub(crate) fn publish(&mut self, now: f64) {
        self.n_published += 1;
        let state = self.state(now);
        self.history.push_back(Published {
            version: self.n_published,
            at: now,
            state,
        });
        if self.history.len() > MAX_HISTORY {
            self.history.pop_front();
        }
    }

    /// Returns the current state as seen by the agent. Its version is that of the next publication,
    /// which is the first one to include this state.
    pub(crate) fn state(&mut self, now: f64) -> NodeState {
        self.update_pressure(now);
        self.expire(now);
        if now - self.predicted.1 >= 5.0 {
            let accounts = self.accounts.iter().flatten();
            let sum = accounts.map(|account| account.predicted(now)).sum();
            self.predicted = (sum, now);
        }
        let run = self.demand / self.hardware.speed();
        let fullness = self.memory / self.hardware.memory();
        let load = Load {
            cores: self.hardware.cores,
            mhz: self.hardware.mhz,
            memory_total_mb: u64::from(self.hardware.gb) * 1000,
            memory_used_mb: ((self.memory + 2.0) * 1000.0) as u64,
            predicted: Some(self.predicted.0),
            load1: run,
            load5: run,
            pressure_cpu: Some(self.pressure),
            pressure_memory: Some(((fullness - 0.9) / 0.1).clamp(0.0, 1.0)),
            busy: None,
        };
        let (young, young_memory) = self.young;
        let demand = ProfileDemand {
            reserved: self.reservations.len() as u32,
            young,
            young_use: Resources::from_gb_and_cores(young_memory, 0.2 * f64::from(young)),
            ..ProfileDemand::default()
        };
        NodeState {
            generation: Generation(1),
            version: Version(self.n_published + 1),
            counts: self.counts(),
            load: Some(load),
            demand: Some([demand].into()),
            readiness: if self.draining {
                Readiness::Draining(Drain::default())
            } else {
                Readiness::Ready
            },
            shutdown_at: None,
            drained_at: None,
            planned: None,
            closes_soon: false,
        }
    }

    /// Decides whether a user may start a session here, with the same rule as the real agent.
    pub(crate) fn admit(&mut self, user: &Username, forced: bool, now: f64) -> Answer {
        self.expire(now);
        let counts = self.counts();
        let n_starting = f64::from(counts.reserved + counts.recently_started);
        let crowded = !forced && n_starting >= 2.0 * self.hardware.capacity();
        if self.draining || (crowded && !self.reservations.contains_key(user)) {
            return Answer::Refused(self.state(now));
        }
        self.reservations.entry(user.clone()).or_insert(now);
        Answer::Admitted(self.state(now))
    }

    /// Removes the reservation of a session that has started.
    pub(crate) fn end_reservation(&mut self, user: &Username) {
        self.reservations.remove(user);
    }

    pub(crate) fn next_version(&self) -> u64 {
        self.n_published + 1
    }

    fn counts(&self) -> Counts {
        Counts {
            active: (self.accounts.len() - self.free_slots.len()) as u32,
            suspended: self.n_suspended,
            recently_started: self.recent_starts.len() as u32,
            reserved: self.reservations.len() as u32,
            failed_starts: 0,
            unused_places: 0,
            unexplained_starts: 0,
        }
    }

    /// Removes expired reservations and recent starts.
    fn expire(&mut self, now: f64) {
        while self
            .recent_starts
            .front()
            .is_some_and(|started| now - started >= 30.0)
        {
            self.recent_starts.pop_front();
        }
        self.reservations.retain(|_, since| now - *since < 60.0);
    }

    /// Updates the 10 s average of waiting tasks.
    fn update_pressure(&mut self, now: f64) {
        let run = self.demand / self.hardware.speed();
        let excess = (run - f64::from(self.hardware.cores)) / run.max(1.0).sqrt();
        let waiting = 1.0 / (1.0 + (-1.702 * excess).exp());
        let weight = (-(now - self.demand_since) / 10.0).exp();
        self.pressure = waiting + (self.pressure - waiting) * weight;
        self.demand_since = now;
    }
}

/// Enough, since each publication reaches all replicas within eight rounds.
const MAX_HISTORY: usize = 12;
