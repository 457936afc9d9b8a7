//! Simulated servers with names, loads and sessions like in a real farm.

use proto::{
    Counts, Demand, Generation, HostNames, Load, NodeId, NodeState, ProfileDemand, Readiness,
    Resources, Session, SessionId, SessionProfileId, SessionState, Username, Version,
};

use super::requests::user;

/// A simulated server.
#[derive(Clone, Debug)]
pub struct Server {
    /// The node name.
    pub node: NodeId,
    /// The published names and addresses.
    pub names: HostNames,
    /// The sessions. Every fifth is suspended.
    pub sessions: Vec<Session>,
    /// The load that it always reports. None: one that changes a little each second.
    pub load: Option<Load>,
    pub(super) generation: u64,
    pub(super) idx: u32,
}

impl Server {
    /// Returns servers named `srv0000.farm.example`, …, each with `n_sessions` sessions. Each
    /// session has a different user.
    pub fn many(n_servers: usize, n_sessions: usize) -> anyhow::Result<Vec<Self>> {
        (0..n_servers)
            .map(|idx| Self::numbered(idx, n_sessions))
            .collect()
    }

    fn numbered(idx: usize, n_sessions: usize) -> anyhow::Result<Self> {
        let node = NodeId::parse(&format!("srv{idx:04}.farm.example"))?;
        let short = NodeId::parse(&format!("srv{idx:04}"))?;
        let [high, low] = u16::try_from(idx)?.to_be_bytes();
        let names = HostNames {
            names: vec![node.clone(), short],
            addresses: vec![[10, 77, high, low].into()],
        };
        let sessions = (0..n_sessions).map(|n| session(idx * n_sessions + n, n));
        Ok(Self {
            node,
            names,
            sessions: sessions.collect::<anyhow::Result<_>>()?,
            load: None,
            generation: GENERATION,
            idx: u32::try_from(idx)?,
        })
    }

    /// Returns the state in second `tick`, with its load.
    pub fn state(&self, tick: u64) -> NodeState {
        let n_sessions = u32::try_from(self.sessions.len()).unwrap_or(u32::MAX);
        let swing = u32::try_from((u64::from(self.idx) * 7 + tick) % 50).unwrap_or(0);
        let cores = 16 << (self.idx % 3);
        let load = Load {
            cores,
            mhz: 2900,
            memory_total_mb: 128_000,
            memory_used_mb: 40_000 + 100 * u64::from(swing),
            predicted: Some(f64::from(cores) * (0.3 + 0.004 * f64::from(swing))),
            load1: 5.0 + 0.1 * f64::from(swing),
            load5: 6.0,
            pressure_cpu: Some(0.01 * f64::from(swing)),
            pressure_memory: Some(0.0),
            busy: None,
        };
        NodeState {
            generation: Generation(self.generation),
            version: Version(tick),
            counts: Counts {
                active: n_sessions - n_sessions / SUSPENDED_EVERY,
                suspended: n_sessions / SUSPENDED_EVERY,
                ..Counts::default()
            },
            load: Some(self.load.unwrap_or(load)),
            demand: Some(demand()),
            readiness: Readiness::Ready,
            shutdown_at: None,
            drained_at: None,
            planned: None,
            closes_soon: false,
        }
    }
}

/// Returns the report of a server that has measured four profiles, each with a young session.
fn demand() -> Demand {
    let row = |n: u32| ProfileDemand {
        profile: SessionProfileId::parse(&format!("measured{n}")).ok(),
        reserved: 0,
        young: 1,
        young_use: Resources::from_gb_and_cores(0.5, 0.1),
        largest: Resources::from_gb_and_cores(4.0, 1.0),
        measured_users: 20,
        typical: Resources::from_gb_and_cores(f64::from(n), 0.2),
        users: Vec::from_iter((0..20).map(|tag| proto::MeasuredUser {
            tag,
            need: Resources::from_gb_and_cores(f64::from(n), 0.2),
        })),
        stages: vec![
            proto::Stage {
                sessions: 1,
                grown_mb: 0,
                measured_sessions: 20,
                typical_mb: 0
            };
            proto::N_STAGES
        ],
    };
    (1..=4).map(row).collect()
}

/// Returns session `number` of the farm, which is session `idx` of its server.
fn session(number: usize, idx: usize) -> anyhow::Result<Session> {
    let user = user(number);
    let display = 50 + idx;
    let state = if idx % 5 == 4 {
        SessionState::Suspended
    } else {
        SessionState::Running
    };
    Ok(Session {
        id: SessionId::parse(&format!("{user}-{display}-1795323502_stDXFCE_dp24"))?,
        user: Username::parse(&user)?,
        state,
        last_used: 0,
        limits: proto::policy::Limits::default(),
        profile: None,
        client: proto::Client::default(),
    })
}

/// Milliseconds since the epoch, like real generations.
const GENERATION: u64 = 1_795_323_502_000;
const SUSPENDED_EVERY: u32 = 5;
