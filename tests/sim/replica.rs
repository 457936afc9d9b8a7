//! A simulated replica, whose view of the farm is delayed by gossip.

use std::time::Duration;

use broker::placement::{
    Ask, Context, Estimates, NewSession, Placement, PlacementKey, Score, Server,
};
use proto::{Counts, NodeState, Username, Version};

use crate::rng::{hash3, normal_of};
use crate::server::{Answer, SimServer};

/// A replica's information about one server.
#[derive(Debug)]
struct View {
    state: NodeState,
    /// The version of the newest publication that has arrived.
    version: u64,
    taken_at: f64,
    /// The logins of the last minute that the replica knows of.
    logins: Vec<Login>,
}

impl View {
    /// Stops counting logins that this version of the state includes.
    fn settle(&mut self, version: Version) {
        for login in &mut self.logins {
            login.is_pending &= login.visible_version > version;
        }
    }

    /// Returns the state with the logins that it does not include yet.
    fn with_logins(&self) -> NodeState {
        let mut state = self.state.clone();
        for _ in self.logins.iter().filter(|login| login.is_pending) {
            state.add_reservation(None);
        }
        state
    }
}

/// A simulated replica.
#[derive(Debug)]
pub(crate) struct Replica {
    number: u64,
    views: Vec<View>,
}

/// A login that was sent to a server.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) server: usize,
    pub(crate) n_asks: u32,
    user: Username,
    at: f64,
    /// The first version of the server's state that includes it.
    visible_version: Version,
    is_pending: bool,
}

impl Replica {
    pub(crate) fn new(number: usize, servers: &mut [SimServer]) -> Self {
        let view = |server: &mut SimServer| View {
            state: server.state(0.0),
            version: 0,
            taken_at: 0.0,
            logins: Vec::new(),
        };
        Self {
            number: number as u64,
            views: servers.iter_mut().map(view).collect(),
        }
    }

    /// Updates the view with all publications that have arrived by now.
    pub(crate) fn refresh(&mut self, seed: u64, servers: &[SimServer], now: f64) {
        let typical = 0.39 * (servers.len() as f64).log2() - 0.13;
        for (number, (server, view)) in servers.iter().zip(&mut self.views).enumerate() {
            view.logins.retain(|login| now < login.at + 60.0);
            let unseen = server
                .history
                .iter()
                .rev()
                .take_while(|p| p.version > view.version);
            let arrived = unseen.map(|published| {
                let path = hash3(seed, 31_337, 1, 1);
                let z = normal_of(path, number as u64, published.version, self.number);
                let rounds = (typical + 0.8 * z).clamp(0.05, 8.0);
                (
                    published.at + GOSSIP_ROUND.as_secs_f64() * rounds,
                    published,
                )
            });
            let mut arrived = arrived.filter(|(arrival, _)| *arrival <= now);
            let Some((_, published)) = arrived.next() else {
                continue;
            };
            view.version = published.version;
            if published.at >= view.taken_at {
                view.taken_at = published.at;
                view.state = published.state.clone();
                view.state.version = Version(published.version);
            }
            view.settle(Version(view.version));
        }
    }

    /// Chooses a server with the real placement code. The simulated agents answer its calls.
    pub(crate) fn place(
        &mut self,
        user: &Username,
        servers: &mut [SimServer],
        estimates: &Estimates,
        now: f64,
    ) -> Option<Login> {
        let nodes = servers.iter().map(|server| server.node.clone());
        let known: Vec<_> = nodes
            .zip(self.views.iter().map(View::with_logins))
            .collect();
        let server_at = |idx: usize| {
            let (node, state) = &known[idx];
            Some(Server {
                node,
                state,
                placed: Some(self.views[idx].logins.len() as u32),
                suspect: false,
            })
        };
        let session = NewSession {
            user,
            profile: None,
            preferred: &[],
        };
        let context = Context {
            estimates,
            key: KEY,
        };
        let mut placement = Placement::begin(session, known.len(), server_at, context);
        let mut n_asks = 0;
        let mut answers: Vec<(usize, NodeState)> = Vec::new();
        let server = loop {
            let Some(Ask { server_idx, forced }) = placement.step() else {
                break None;
            };
            n_asks += 1;
            match servers[server_idx].admit(user, forced, now) {
                Answer::Admitted(state) => {
                    answers.push((server_idx, state));
                    break Some(server_idx);
                }
                Answer::Refused(state) => {
                    placement.refused(&state);
                    answers.push((server_idx, state));
                }
            }
        };
        for (server, state) in answers {
            self.update_view(server, state, now);
        }
        let server = server?;
        Some(Login {
            server,
            n_asks,
            user: user.clone(),
            at: now,
            visible_version: Version(servers[server].next_version()),
            is_pending: true,
        })
    }

    /// Learns of a login, through this replica or another one.
    pub(crate) fn learn(&mut self, login: Login) {
        let logins = &mut self.views[login.server].logins;
        logins.retain(|known| known.user != login.user);
        logins.push(login);
    }

    /// Returns the server for a user who retries with this replica: the one with the reservation,
    /// if this replica knows about it, else a newly chosen one.
    pub(crate) fn retry(
        &mut self,
        first: &Login,
        servers: &mut [SimServer],
        estimates: &Estimates,
        now: f64,
    ) -> Option<usize> {
        let mut known = self.views.iter().flat_map(|view| &view.logins);
        if let Some(reserved) = known.find(|login| login.user == first.user) {
            return Some(reserved.server);
        }
        self.place(&first.user, servers, estimates, now)
            .map(|login| login.server)
    }

    /// Chooses the server with the lowest last known load, which sends many users to the same
    /// server.
    pub(crate) fn naive(&self, estimates: &Estimates) -> Option<usize> {
        let total = |view: &View| {
            let counts = Counts {
                recently_started: 0,
                reserved: 0,
                ..view.state.counts
            };
            let state = NodeState {
                counts,
                demand: None,
                ..view.state.clone()
            };
            let score = Score {
                growth: 0.0,
                ..Score::from_state(&state, None, estimates)
            };
            score.load()
        };
        let ready = self
            .views
            .iter()
            .enumerate()
            .filter(|(_, v)| v.state.readiness.is_ready());
        let totals = ready.map(|(server, view)| (server, total(view)));
        totals
            .min_by(|a, b| a.1.total_cmp(&b.1))
            .map(|(server, _)| server)
    }

    /// Updates the view with the state from an agent's answer.
    fn update_view(&mut self, server: usize, state: NodeState, now: f64) {
        let view = &mut self.views[server];
        view.settle(state.version);
        view.taken_at = now;
        view.state = state;
    }
}

pub(crate) const GOSSIP_ROUND: Duration = Duration::from_secs(1);

pub(crate) const KEY: PlacementKey = PlacementKey::new(*b"simulated farms.");
