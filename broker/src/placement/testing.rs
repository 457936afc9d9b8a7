//! Sample servers and farms for the placement tests.

use std::sync::LazyLock;

use proto::{
    Counts, Generation, Load, NodeId, NodeState, ProfileDemand, Readiness, Resources,
    SessionProfileId, Username, Version,
};

use super::{Ask, Context, Estimates, NewSession, Placement, PlacementKey, Server};

/// Returns the state of a ready server.
pub(super) fn ready(counts: Counts, load: Load) -> NodeState {
    NodeState {
        generation: Generation(1),
        version: Version(1),
        counts,
        load: Some(load),
        demand: Some([].into()),
        readiness: Readiness::Ready,
        shutdown_at: None,
        drained_at: None,
        planned: None,
        closes_soon: false,
    }
}

/// Returns a server with this many reference cores, of which `predicted` are in use.
pub(super) fn sized(cores: u32, predicted: f64) -> NodeState {
    let load = Load {
        cores,
        mhz: 2400,
        memory_total_mb: u64::from(cores) * 4000 + 2000,
        memory_used_mb: 2000,
        predicted: Some(predicted),
        pressure_cpu: Some(0.0),
        pressure_memory: Some(0.0),
        ..Load::default()
    };
    ready(Counts::default(), load)
}

pub(super) fn with_demand(
    state: NodeState,
    rows: impl IntoIterator<Item = ProfileDemand>,
) -> NodeState {
    NodeState {
        demand: Some(rows.into_iter().collect()),
        ..state
    }
}

/// Returns the need of a session with this much memory, and little CPU demand.
pub(super) fn gb(memory_gb: f64) -> Resources {
    Resources::from_gb_and_cores(memory_gb, 0.2)
}

pub(super) fn profile(id: &str) -> SessionProfileId {
    SessionProfileId::parse(id).unwrap()
}

pub(super) fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

pub(super) fn node(name: &str) -> NodeId {
    NodeId::parse(name).unwrap()
}

/// An owned server of a test farm.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) node: NodeId,
    pub(super) state: NodeState,
    pub(super) placed: u32,
    pub(super) suspect: bool,
}

impl Member {
    pub(super) fn new(name: &str, state: NodeState) -> Self {
        Self {
            node: node(name),
            state,
            placed: 0,
            suspect: false,
        }
    }

    fn server(&self) -> Server<'_> {
        Server {
            node: &self.node,
            state: &self.state,
            placed: Some(self.placed),
            suspect: self.suspect,
        }
    }
}

/// Returns `n` equally sized servers named s0, s1, … with increasing load.
pub(super) fn farm(n: u32) -> Vec<Member> {
    (0..n)
        .map(|i| Member::new(&format!("s{i}"), sized(16, f64::from(i % 10))))
        .collect()
}

pub(super) fn servers(members: &[Member]) -> Vec<Server<'_>> {
    members.iter().map(Member::server).collect()
}

pub(super) const KEY: PlacementKey = PlacementKey::new(*b"sixteen bytes ok");

/// Starts a placement on a farm that consists of these servers.
pub(super) fn begin<'s>(user: &Username, servers: &'s [Server<'s>]) -> Placement<'s> {
    static ESTIMATES: LazyLock<Estimates> = LazyLock::new(Estimates::default);
    let server_at = |idx: usize| servers.get(idx).copied();
    let session = NewSession {
        user,
        profile: None,
        preferred: &[],
    };
    Placement::begin(session, servers.len(), server_at, context(&ESTIMATES))
}

pub(super) fn context(estimates: &Estimates) -> Context<'_> {
    Context {
        estimates,
        key: KEY,
    }
}

/// Returns the name of the server to ask, followed by `!` if forced, or `none`.
pub(super) fn asked(placement: &mut Placement<'_>, servers: &[Server<'_>]) -> String {
    match placement.step() {
        Some(Ask { server_idx, forced }) => {
            let node = servers[server_idx].node;
            format!("{node}{}", if forced { "!" } else { "" })
        }
        None => "none".to_owned(),
    }
}
