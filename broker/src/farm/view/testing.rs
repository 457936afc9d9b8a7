//! Members, states and sessions for unit tests.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use gossip::{Member, Members};
use pki::Role;
use proto::{
    Advert, Counts, Elsewhere, FailedStart, Generation, HostNames, Load, NodeId, NodeState,
    Problem, Readiness, Session, SessionId, SessionProfileId, SessionState, StartReport, Username,
    Version,
};

use runtime::Clock;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::event::{Changes, NoticeChanges, UpdateKind, WatchUpdate};
use super::reachability::RECONNECT_TIMEOUT;
use super::state::FarmState;
use super::{FarmView, State};
use crate::farm::agents::AgentLink;
use crate::farm::network::{Endpoint, Network, Transport};
use crate::net::probe::is_open;
use crate::placement::CapacityBounds;
use crate::telemetry::audit::Audit;
use crate::telemetry::history::History;
use crate::telemetry::outcomes::Outcomes;

/// A network without other members.
#[derive(Debug)]
pub(crate) struct OnlyProbes;

impl Network for OnlyProbes {
    fn to_agent(&self, _: &Endpoint) -> Transport {
        Transport::new(tower::service_fn(|_| std::future::pending()))
    }

    fn to_agent_through(&self, agent: &Endpoint, _: &Endpoint) -> Transport {
        self.to_agent(agent)
    }

    fn to_replica(&self, replica: &Endpoint) -> Transport {
        self.to_agent(replica)
    }

    fn probe(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(is_open(address))
    }
}

pub(crate) fn problem() -> Problem {
    Problem::new(proto::Code::PortClosed, "its port is closed")
}

pub(crate) fn node(name: &str) -> NodeId {
    NodeId::parse(name).unwrap()
}

pub(crate) fn user(name: &str) -> Username {
    Username::parse(name).unwrap()
}

pub(crate) fn session(user_name: &str, id: &str) -> Session {
    let id = SessionId::parse(id).unwrap();
    Session {
        id,
        user: user(user_name),
        state: SessionState::Running,
        last_used: 0,
        limits: proto::policy::Limits::default(),
        profile: None,
        client: proto::Client::default(),
    }
}

pub(crate) fn state(generation: u64, version: u64, active: u32) -> NodeState {
    NodeState {
        generation: Generation(generation),
        version: Version(version),
        counts: Counts {
            active,
            ..Counts::default()
        },
        load: Some(Load {
            cores: 4,
            mhz: 2400,
            memory_total_mb: 64_000,
            ..Load::default()
        }),
        demand: None,
        readiness: Readiness::Ready,
        shutdown_at: None,
        drained_at: None,
        planned: None,
        closes_soon: false,
    }
}

/// Returns a member. The address of `s1` is 10.0.0.1.
pub(crate) fn member(name: &str, live: bool) -> Arc<Member> {
    let number = name.trim_start_matches(|c: char| !c.is_ascii_digit());
    let number = number.parse().unwrap_or(u8::MAX);
    let names = HostNames {
        names: vec![node(name)],
        addresses: vec![],
    };
    Arc::new(Member {
        node: node(name),
        role: Role::Agent,
        generation: Generation(1),
        address: ([10, 0, 0, number], 7464).into(),
        live,
        certificate_end: None,
        advert: Advert {
            names,
            ..Advert::default()
        },
    })
}

pub(crate) fn snapshot(generation: u64, version: u64, sessions: Vec<Session>) -> WatchUpdate {
    let n_sessions = u32::try_from(sessions.len()).unwrap();
    WatchUpdate {
        state: state(generation, version, n_sessions),
        profiles: BTreeMap::new(),
        max_sessions: None,
        installs_keys: false,
        browser_sshd: Err(String::new()),
        problems: None,
        failed_starts: Vec::new(),
        starts: None,
        notices: NoticeChanges::default(),
        clock_difference: 0,
        kind: UpdateKind::Snapshot,
        changes: Changes {
            upserted: sessions,
            ..Changes::default()
        },
    }
}

/// A server in a view for tests.
#[derive(Debug)]
pub(crate) struct TestServer {
    pub(crate) name: String,
    pub(crate) state: State,
    pub(crate) snapshot: WatchUpdate,
}

/// Returns a session that ended after two seconds, 1000 s after 1970.
pub(crate) fn failed_start(user_name: &str, profile: &str) -> FailedStart {
    FailedStart {
        user: user(user_name),
        profile: SessionProfileId::parse(profile).ok(),
        time: 1_000_000,
        lasted: Some(2),
        stage: proto::AttemptStage::Connected,
        is_resume: false,
        elsewhere: Elsewhere::Unknown,
        has_known_cause: false,
    }
}

pub(crate) fn server_with_starts(
    name: &str,
    failed: Vec<FailedStart>,
    sessions: Vec<Session>,
) -> TestServer {
    TestServer {
        name: name.to_owned(),
        state: State::Direct,
        snapshot: WatchUpdate {
            starts: Some(StartReport {
                failed,
                ..StartReport::default()
            }),
            ..snapshot(1, 1, sessions)
        },
    }
}

/// Returns a view in which each server has sent its snapshot at `now`, and has then reached its state.
pub(crate) fn view_with(servers: Vec<TestServer>, now: Instant) -> FarmView {
    let mut farm = empty_farm(now);
    let gossip = |is_first: bool| {
        let members = servers
            .iter()
            .map(|server| member(&server.name, is_first || server.state != State::Down));
        Members::from_iter(members)
    };
    let (first, last) = (gossip(true), gossip(false));
    for ((node, address), server) in farm.apply_members(&first, now).into_iter().zip(servers) {
        let agent = Endpoint {
            node: node.clone(),
            address,
        };
        let link = AgentLink::new(&agent, &OnlyProbes);
        farm.set_link(
            &node,
            link.clone(),
            CancellationToken::new().drop_guard(),
            now,
        );
        farm.watched(&node, server.snapshot, now);
        match server.state {
            State::Direct => {}
            State::Relayed => farm.rerouted(link.relayed(&agent, &OnlyProbes), now),
            State::Disconnected | State::Down => _ = farm.watch_broke(&node, now),
        }
    }
    farm.apply_members(&last, now + RECONNECT_TIMEOUT);
    farm.view().clone()
}

/// Returns the state of a broker that has just started.
pub(super) fn empty_farm(now: Instant) -> FarmState {
    FarmState::new(
        now,
        CapacityBounds::default(),
        outcomes_in(&History::new(Clock::system())),
    )
}

pub(super) fn outcomes_in(history: &History) -> Outcomes {
    Outcomes::new(history.clone(), Audit::off())
}

/// Returns the view after the gossip had each of these states, one after the other. The servers in
/// `sessions` report them after the first, and are ready. Streams of dead servers break.
pub(crate) fn view_after(
    gossip: &[Members],
    sessions: Vec<(&str, Vec<Session>)>,
    now: Instant,
) -> FarmView {
    let reports = sessions.into_iter().map(|(name, sessions)| {
        let n_sessions = u32::try_from(sessions.len()).unwrap();
        (name, state(1, 1, n_sessions), sessions)
    });
    view_of(gossip, reports.collect(), now)
}

/// Like [`view_after`], with the states of the servers.
pub(crate) fn view_of(
    gossip: &[Members],
    reports: Vec<(&str, NodeState, Vec<Session>)>,
    now: Instant,
) -> FarmView {
    let mut farm = empty_farm(now);
    let mut gossip = gossip.iter();
    if let Some(first) = gossip.next() {
        farm.apply_members(first, now);
    }
    for (name, state, sessions) in reports {
        let update = WatchUpdate {
            state,
            ..snapshot(1, 1, sessions)
        };
        farm.watched(&node(name), update, now);
    }
    farm.reindex();
    for members in gossip {
        for silent in members.iter().filter(|member| !member.live) {
            farm.watch_broke(&silent.node, now);
        }
        farm.apply_members(members, now);
        farm.tick(now + RECONNECT_TIMEOUT);
    }
    farm.view().clone()
}

/// Returns a view without servers, in which the CA lists this one as revoked, with the address 192.0.2.9.
pub(crate) fn view_with_revoked(name: &str) -> FarmView {
    let mut farm = empty_farm(Instant::now());
    farm.set_revoked([(node(name), Some([192, 0, 2, 9].into()))].into());
    farm.view().clone()
}
