//! Thousands of X2Go servers with agents, simulated in this process.
//!
//! Each simulated agent has its own certificate and mesh port, serves `Watch` and `Admit`, and
//! takes part in gossip. All simulated agents share one gossip state and don't gossip with each
//! other, because this would need more CPU time than two cores have. A program under test still
//! gets as many gossip messages as in a real farm of this size, and can contact any member.

mod agent;
mod gossip_initiator;
mod gossip_state;
mod requests;
mod servers;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use gossip::Settings;
use pki::{ListenerLimits, MeshListener, Role};
use proto::NodeId;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::agent::SimulatedAgent;
use self::gossip_state::GossipState;
pub use self::requests::{profile_of_all, request, user};
pub use self::servers::Server;
use crate::site::LoopbackSite;

/// Running simulated agents. Dropping this value stops them.
#[derive(Debug)]
pub struct SimulatedAgents {
    agents: Vec<SimulatedAgent>,
    restarts: watch::Sender<Duration>,
    tasks: JoinSet<()>,
    // Declared last: the tasks end before their runtime.
    runtime: Runtime,
}

impl SimulatedAgents {
    /// Starts an agent for each of `servers`. Other members learn about them only after
    /// [`Self::gossip_with`].
    pub fn start(site: &LoopbackSite, servers: Vec<Server>) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .context("starting the runtime of the simulated agents")?;
        let mut listening = Vec::with_capacity(servers.len());
        for server in servers {
            let identity = site.identity("agent", server.node.as_str());
            let any = ([127, 0, 0, 1], 0).into();
            let _entered = runtime.enter();
            let listener = MeshListener::bind(any, identity.clone(), ListenerLimits::default())?;
            listening.push((server, identity, listener));
        }
        let members: Vec<_> = listening
            .iter()
            .map(|(server, identity, listener)| {
                (server.clone(), identity.clone(), listener.local_addr())
            })
            .collect();
        let gossip_state = Arc::new(GossipState::new(&members)?);
        let (mut tasks, mut agents) = (JoinSet::new(), Vec::new());
        let restarts = watch::Sender::default();
        for (server, identity, listener) in listening {
            let agent = SimulatedAgent::new(server, identity, Arc::clone(&gossip_state));
            let served = agent.clone().serve(listener, restarts.subscribe());
            tasks.spawn_on(served, runtime.handle());
            agents.push(agent);
        }
        Ok(Self {
            agents,
            restarts,
            tasks,
            runtime,
        })
    }

    /// Restarts all agents, one after the other, in this time. Returns at once.
    pub fn restart_all(&self, within: Duration) {
        let n_agents = u32::try_from(self.agents.len()).unwrap_or(u32::MAX);
        self.restarts.send_replace(within / n_agents.max(1));
    }

    /// Lets the first half of the agents stop answering and reporting. Their connections and their gossip go on, so
    /// replicas know no more than in the first seconds after a lost link.
    pub fn silence_half(&self) {
        for agent in self.agents.iter().take(self.agents.len() / 2) {
            agent.is_silent.store(true, Ordering::Relaxed);
        }
    }

    /// Starts to gossip with the broker at `peer`. It then receives all simulated agents.
    pub fn gossip_with(&mut self, peer: SocketAddr, role: Role) {
        for cell in 0..=Settings::lan().cells {
            self.gossip_in(cell, peer, role);
        }
    }

    /// Starts to gossip with the agent `node` at `peer`. It then receives the simulated agents of its
    /// cell.
    pub fn gossip_with_agent(&mut self, peer: SocketAddr, node: &NodeId) {
        self.gossip_in(Settings::lan().cell_of(node), peer, Role::Agent);
    }

    fn gossip_in(&mut self, cell: u8, peer: SocketAddr, role: Role) {
        // Two agents of each cell call a replica, and an agent is on average the partner of three others.
        let n_callers = if role == Role::Broker { 2 } else { 3 };
        let agents = self.agents.iter().filter(|agent| agent.cell() == cell);
        for agent in agents.take(n_callers).cloned() {
            self.tasks.spawn_on(agent.call(peer), self.runtime.handle());
        }
    }
}
