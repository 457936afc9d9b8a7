//! The ways to choose a server, and the count of their failures.

use std::collections::VecDeque;

use broker::placement::{Ask, CapacityBounds, Context, Estimates, NewSession, Placement, Server};
use proto::NodeState;

use super::host::Host;
use super::morning::{Machine, Morning, Session};
use crate::replica::KEY;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    /// The product, with this number of brokers.
    Broker(usize, Agents),
    /// Knows what this session and all earlier ones will need, but no later login.
    Oracle,
    /// The fewest sessions for the server's memory.
    Weighted,
    /// The fewest sessions.
    Fewest,
}

/// Legacy agents report neither young sessions nor what profiles need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agents {
    Current,
    HalfEarlier,
    Earlier,
}

/// What the sessions of a server need when all have grown and are resumed.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    n_sessions: usize,
    memory: f64,
    cpu: f64,
}

impl Total {
    fn with(self, session: &Session) -> Self {
        Self {
            n_sessions: self.n_sessions + 1,
            memory: self.memory + session.memory,
            cpu: self.cpu + session.cpu,
        }
    }

    /// Returns the shares of the machine's memory and cores.
    fn shares(self, machine: &Machine) -> (f64, f64) {
        let cpu = self.cpu + machine.jobs;
        (
            self.memory / machine.memory_for_users(),
            cpu / machine.capacity(),
        )
    }
}

/// Returns the number of new sessions on servers that then lack memory or cores.
pub(super) fn count_without_room(morning: &Morning, policy: Policy) -> usize {
    let machines = &morning.machines;
    let of_residents = |it: &Machine| it.residents.iter().fold(Total::default(), Total::with);
    let mut totals = Vec::from_iter(machines.iter().map(of_residents));
    let mut farm = match policy {
        Policy::Broker(n_brokers, agents) => Some(Farm::new(morning, n_brokers, agents)),
        Policy::Oracle | Policy::Weighted | Policy::Fewest => None,
    };
    let mut chosen = Vec::new();
    for login in &morning.logins {
        let cost = |server: usize| {
            let machine = &machines[server];
            let total = totals[server].with(login);
            let (memory, cpu) = total.shares(machine);
            match policy {
                Policy::Weighted => total.n_sessions as f64 / machine.memory,
                Policy::Fewest => total.n_sessions as f64,
                Policy::Oracle | Policy::Broker(..) => {
                    memory.max(cpu) + 1e3 * f64::from(memory > 1.0)
                }
            }
        };
        let allowed = (0..machines.len()).filter(|server| machines[*server].takes(login.profile));
        let server = match &mut farm {
            Some(farm) => farm.place(login, &Vec::from_iter(allowed)),
            None => allowed
                .min_by(|a, b| cost(*a).total_cmp(&cost(*b)))
                .unwrap(),
        };
        totals[server] = totals[server].with(login);
        chosen.push(server);
    }
    let lacks_room = |server: &&usize| {
        let (memory, cpu) = totals[**server].shares(&machines[**server]);
        memory > 1.0 || cpu > 1.0
    };
    chosen.iter().filter(lacks_room).count()
}

/// Agents and brokers.
struct Farm<'m> {
    hosts: Vec<Host<'m>>,
    agents: Agents,
    brokers: Vec<Broker>,
    bounds: CapacityBounds,
    interval: f64,
    next_measurement: f64,
}

/// What one broker knows.
#[derive(Clone)]
struct Broker {
    states: Vec<NodeState>,
    estimates: Estimates,
    /// States with the reservations of other brokers, and when they arrive.
    on_the_way: VecDeque<(f64, usize, NodeState)>,
    /// When it has sent users to each server.
    placed: Vec<Vec<f64>>,
}

impl<'m> Farm<'m> {
    fn new(morning: &'m Morning, n_brokers: usize, agents: Agents) -> Self {
        let machines = morning.machines.iter().enumerate();
        let broker = Broker {
            states: Vec::new(),
            estimates: Estimates::default(),
            on_the_way: VecDeque::new(),
            placed: vec![Vec::new(); morning.machines.len()],
        };
        let mut farm = Self {
            hosts: Vec::from_iter(machines.map(|(number, machine)| Host::new(number, machine))),
            agents,
            brokers: vec![broker; n_brokers],
            bounds: morning.bounds,
            interval: morning.interval,
            next_measurement: morning.interval,
        };
        farm.publish(0.0);
        farm
    }

    fn publish(&mut self, now: f64) {
        let hosts = self.hosts.iter().enumerate();
        let states = Vec::from_iter(hosts.map(|(idx, host)| self.agents.state(idx, host, now)));
        let estimates = Estimates::from_states(&Vec::from_iter(&states));
        for broker in &mut self.brokers {
            broker.states.clone_from(&states);
            broker.estimates.clone_from(&estimates);
            broker.on_the_way.clear();
        }
    }

    /// Returns which of the allowed servers gets the session.
    fn place(&mut self, login: &'m Session, allowed: &[usize]) -> usize {
        let now = login.login_at;
        while self.next_measurement <= now {
            for host in &mut self.hosts {
                host.measure(self.next_measurement);
            }
            self.publish(self.next_measurement);
            self.next_measurement += self.interval;
        }
        let asked = login.number % self.brokers.len();
        let broker = &mut self.brokers[asked];
        while broker.on_the_way.front().is_some_and(|next| next.0 <= now) {
            let (_, server, state) = broker.on_the_way.pop_front().unwrap();
            broker.states[server] = state;
        }

        let nodes = Vec::from_iter(allowed.iter().map(|it| self.hosts[*it].node.clone()));
        let server_at = |position: usize| {
            let placed = broker.placed[allowed[position]].iter().rev();
            Some(Server {
                node: &nodes[position],
                state: &broker.states[allowed[position]],
                placed: Some(placed.take_while(|at| now < **at + 60.0).count() as u32),
                suspect: false,
            })
        };
        let profile = login.profile_id();
        let session = NewSession {
            user: &login.user(),
            profile: Some(&profile),
            preferred: &[],
        };
        let context = Context {
            estimates: &broker.estimates,
            bounds: self.bounds,
            key: KEY,
        };
        let mut placement = Placement::begin(session, allowed.len(), server_at, context);
        let (server, state) = loop {
            let Ask { server_idx, forced } = placement.step().unwrap();
            let server = allowed[server_idx];
            let is_admitted = self.hosts[server].admit(login, forced);
            let state = self.agents.state(server, &self.hosts[server], now);
            if is_admitted {
                break (server, state);
            }
            placement.refused(&state);
        };

        broker.placed[server].push(now);
        broker.on_the_way.retain(|(_, other, _)| *other != server);
        broker.states[server] = state.clone();
        for (_, other) in self
            .brokers
            .iter_mut()
            .enumerate()
            .filter(|it| it.0 != asked)
        {
            let on_the_way = (now + STREAM_DELAY, server, state.clone());
            other.on_the_way.push_back(on_the_way);
        }
        server
    }
}

impl Agents {
    fn state(self, server: usize, host: &Host<'_>, now: f64) -> NodeState {
        let is_earlier = match self {
            Self::Current => false,
            Self::HalfEarlier => server % 2 == 1,
            Self::Earlier => true,
        };
        let mut state = host.state(now);
        state.demand.take_if(|_| is_earlier);
        state
    }
}

/// Seconds until an agent's stream has told the other brokers of a reservation, on a busy server.
const STREAM_DELAY: f64 = 0.2;
