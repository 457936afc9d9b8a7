//! The product's agents and brokers, on simulated hosts.

use std::collections::VecDeque;

use broker::placement::{Ask, Context, Estimates, NewSession, Placement, Preferred, Room, Server};
use proto::{NodeState, ProfileDemand, SessionProfileId};

use super::host::Host;
use super::morning::Machine;
use super::session::Session;
use crate::replica::KEY;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agents {
    Current,
    /// Every other one lists neither users nor older sessions, like those of the previous release.
    HalfPrevious,
    /// Legacy agents report neither young sessions nor what profiles need.
    HalfLegacy,
    Legacy,
}

/// Agents and brokers.
pub(super) struct Farm<'m> {
    hosts: Vec<Host<'m>>,
    agents: Agents,
    brokers: Vec<Broker>,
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
    /// The agents measure every `interval` seconds.
    pub(super) fn new(
        machines: &'m [Machine],
        interval: f64,
        n_brokers: usize,
        agents: Agents,
    ) -> Self {
        let broker = Broker {
            states: Vec::new(),
            estimates: Estimates::default(),
            on_the_way: VecDeque::new(),
            placed: vec![Vec::new(); machines.len()],
        };
        let mut farm = Self {
            hosts: Vec::from_iter(
                machines
                    .iter()
                    .enumerate()
                    .map(|(number, machine)| Host::new(number, machine)),
            ),
            agents,
            brokers: vec![broker; n_brokers],
            interval,
            next_measurement: interval,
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

    pub(super) fn advance(&mut self, now: f64) {
        while self.next_measurement <= now {
            let time = self.next_measurement;
            self.next_measurement += self.interval;
            let is_last = self.next_measurement > now;
            // Nights are skipped, to save time.
            if is_last || self.hosts.iter().any(|host| host.is_in_use(time)) {
                for host in &mut self.hosts {
                    host.measure(time);
                }
            }
            if is_last {
                self.publish(time);
            }
        }
    }

    /// Returns `ROOM FOR` of `x2gobrokerctl status`.
    pub(super) fn room_for(&self, profile: &SessionProfileId) -> u32 {
        let Broker {
            states, estimates, ..
        } = &self.brokers[0];
        let room = |state| {
            Room::from_state(state, Some(profile), estimates)
                .unwrap()
                .sessions()
        };
        states.iter().map(room).sum()
    }

    /// Returns which of the allowed servers gets the session. The `preferred` ones are positions among them.
    pub(super) fn place(
        &mut self,
        login: &'m Session,
        allowed: &[usize],
        preferred: &[Vec<usize>],
    ) -> usize {
        let now = login.login_at;
        self.advance(now);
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
            preferred: &Vec::from_iter(preferred.iter().map(|servers| Preferred {
                name: "preferred",
                servers: servers.into(),
            })),
        };
        let context = Context {
            estimates: &broker.estimates,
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
        let is_legacy = match self {
            Self::Current | Self::HalfPrevious => false,
            Self::HalfLegacy => server % 2 == 1,
            Self::Legacy => true,
        };
        let mut state = host.state(now);
        state.demand.take_if(|_| is_legacy);
        if self == Self::HalfPrevious
            && server % 2 == 1
            && let Some(rows) = &mut state.demand
        {
            let previous = |row: &ProfileDemand| ProfileDemand {
                users: Vec::new(),
                stages: Vec::new(),
                ..row.clone()
            };
            *rows = rows.iter().map(previous).collect();
        }
        state
    }
}

/// Seconds until an agent's stream has told the other brokers of a reservation, on a busy server.
const STREAM_DELAY: f64 = 0.2;
