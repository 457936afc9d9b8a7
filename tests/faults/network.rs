//! The simulated network. It delays, reorders and loses calls, as TCP connections with pings do.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent::queue::Queue;
use broker::farm::network::{Endpoint, Network, Transport};
use broker::farm::routes;
use futures_util::future::BoxFuture;
use futures_util::stream;
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use pki::{FarmName, PeerIdentity, Role, Subject};
use proto::{NodeId, Username};
use runtime::UnixTime;
use tests::faults::{Conditions, Schedule};
use tests::lab::{HostName, Lab};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;
use tower::util::BoxCloneSyncService;

use crate::database::Databases;
use crate::turns::Turns;

/// A running agent or replica.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) service: BoxCloneSyncService<Request<Body>, Response<Body>, !>,
    pub(crate) end: CancellationToken,
}

/// All hosts, and the faults between them.
#[derive(Debug)]
pub(crate) struct Wires {
    pub(crate) schedule: Schedule,
    /// How often each host has changed its address in the mesh. Its first one stays for clients.
    pub(crate) moves: Mutex<BTreeMap<HostName, u8>>,
    /// The hosts that run a broker or our agent.
    pub(crate) mesh: Vec<HostName>,
    pub(crate) databases: Databases,
    /// The queues for browsers.
    pub(crate) queues: Mutex<BTreeMap<HostName, Queue>>,
    /// Each call to a queue: the server, the user and the ticket.
    pub(crate) tickets: Mutex<BTreeSet<(HostName, Username, u64)>>,
    pub(crate) conditions: watch::Sender<Conditions>,
    pub(crate) programs: Mutex<BTreeMap<HostName, Program>>,
    pub(crate) tasks: TaskTracker,
    pub(crate) turns: Turns,
}

/// The network as one replica sees it.
#[derive(Clone, Debug)]
pub(crate) struct Socket {
    pub(crate) host: HostName,
    pub(crate) wires: Arc<Wires>,
}

/// The way of a call.
#[derive(Clone)]
struct Route {
    wires: Arc<Wires>,
    /// From the caller to the callee.
    hops: Arc<[HostName]>,
    /// The addresses of the hops that the connection uses.
    addresses: Vec<SocketAddr>,
    /// The number of the call.
    number: u64,
}

pub(crate) fn node(host: HostName) -> NodeId {
    NodeId::parse(&host.to_string()).unwrap()
}

impl Wires {
    /// Returns the current address of a member.
    pub(crate) fn address(&self, host: HostName) -> SocketAddr {
        let [a, b, _, d] = Lab::address(host).octets();
        let n_moves = self.moves.lock().unwrap().get(&host).copied();
        (Ipv4Addr::new(a, b, n_moves.unwrap_or(0), d), 7464).into()
    }

    /// Returns the host that has or had this address.
    pub(crate) fn host_at(&self, address: IpAddr) -> HostName {
        let IpAddr::V4(address) = address else {
            unreachable!("{address}")
        };
        let mut hosts = self.schedule.shape.members().into_iter();
        hosts
            .find(|host| host.number() == address.octets()[3])
            .unwrap()
    }

    /// Returns the time that distance and faults add to a round trip.
    fn delay(&self, from: HostName, to: HostName) -> Duration {
        let conditions = self.conditions.borrow();
        [from, to]
            .map(|host| self.schedule.distance_of(host) + conditions.delay_of(host))
            .iter()
            .sum()
    }

    fn program(&self, host: HostName) -> Option<Program> {
        self.programs.lock().unwrap().get(&host).cloned()
    }
}

impl Socket {
    fn transport(&self, hops: &[&Endpoint]) -> Transport {
        let (wires, called) = (Arc::clone(&self.wires), hops[0].address);
        let hops = hops.iter().map(|hop| wires.host_at(hop.address.ip()));
        let hops: Arc<[HostName]> = [self.host].into_iter().chain(hops).collect();
        Transport::new(tower::service_fn(move |request| {
            // A relay knows the address of the agent itself.
            let mut addresses: Vec<_> = hops.iter().map(|hop| wires.address(*hop)).collect();
            addresses[1] = called;
            let route = Route {
                wires: Arc::clone(&wires),
                hops: Arc::clone(&hops),
                addresses,
                number: wires.turns.next_number(),
            };
            // In a task of its own: a call may still arrive after its caller has given up.
            let call = route.wires.tasks.clone().spawn(route.call(request));
            async { call.await.unwrap() }
        }))
    }
}

impl Network for Socket {
    fn to_agent(&self, agent: &Endpoint) -> Transport {
        self.transport(&[agent])
    }

    fn to_agent_through(&self, agent: &Endpoint, replica: &Endpoint) -> Transport {
        self.transport(&[replica, agent])
    }

    fn to_replica(&self, replica: &Endpoint) -> Transport {
        self.transport(&[replica])
    }

    /// Knows no names, since a real resolver would make runs differ.
    fn look_up(&self, route: routes::Route) -> BoxFuture<'_, Vec<SocketAddr>> {
        let address = route.host.parse().map(|ip| SocketAddr::new(ip, route.port));
        Box::pin(std::future::ready(Vec::from_iter(address)))
    }

    fn probe(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let from = self.host;
            let to = self.wires.host_at(address.ip());
            sleep(latency() + self.wires.delay(from, to)).await;
            let conditions = self.wires.conditions.borrow().clone();
            let is_sshd = address.port() == 22;
            let passes =
                conditions.connects(from, to) || (is_sshd && conditions.connects_to_sshd(from, to));
            let is_outdated = !is_sshd && address != self.wires.address(to);
            if !passes || is_outdated || (conditions.is_lossy(from, to) && (is_lost() || is_lost()))
            {
                return pending().await;
            }
            if is_sshd || conditions.runs(to) {
                Ok(())
            } else {
                Err(io::ErrorKind::ConnectionRefused.into())
            }
        })
    }
}

impl Route {
    async fn call(self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let (caller, others) = self.hops.split_first().unwrap();
        request
            .extensions_mut()
            .insert(identity(*caller, self.addresses[0]));
        self.carry().await?;
        let programs: Option<Vec<Program>> =
            others.iter().map(|it| self.wires.program(*it)).collect();
        let programs = programs.ok_or_else(|| Status::unavailable("connection refused"))?;
        let service = programs.last().unwrap().service.clone();
        let ends: Vec<_> = programs.into_iter().map(|program| program.end).collect();
        let Ok(response) = self.unless_broken(&ends, service.oneshot(request)).await?;
        // The headers travel with the first message.
        Ok(response.map(|body| {
            let frames = stream::unfold((self, ends, body), |(route, ends, mut body)| async {
                let next = route.unless_broken(&ends, body.frame()).await;
                let frame = match next {
                    Ok(Some(Ok(frame))) if frame.is_data() => route.carry().await.map(|()| frame),
                    Ok(frame) => frame?,
                    Err(broken) => Err(broken),
                };
                Some((frame, (route, ends, body)))
            });
            Body::new(StreamBody::new(frames))
        }))
    }

    fn is_open(&self, conditions: &Conditions) -> bool {
        let is_open = |hop: &[HostName]| conditions.connects(hop[0], hop[1]);
        let is_stalled = |host: &HostName| conditions.runs(*host) && !conditions.works(*host);
        let addresses = self.hops.iter().map(|hop| self.wires.address(*hop));
        addresses.eq(self.addresses.iter().copied())
            && self.hops.windows(2).all(is_open)
            && !self.hops.iter().any(is_stalled)
    }

    /// Takes the time that a message needs. Fails if the connection is given up meanwhile.
    async fn carry(&self) -> Result<(), Status> {
        self.wires.turns.wait(self.number).await;
        let delays = self
            .hops
            .windows(2)
            .map(|hop| self.wires.delay(hop[0], hop[1]));
        sleep(latency() + delays.sum::<Duration>() / 2).await;
        let mut conditions = self.wires.conditions.subscribe();
        if !self.is_open(&conditions.borrow()) {
            let begun = tokio::time::Instant::now();
            self.wait_for_repair(&mut conditions).await?;
            // TCP doubles its pauses.
            sleep(begun.elapsed().mul_f64(fastrand::f64())).await;
        }
        let is_lossy = |hop: &[HostName]| conditions.borrow().is_lossy(hop[0], hop[1]);
        let mut pause = Duration::from_millis(200);
        while self.hops.windows(2).any(is_lossy) && is_lost() {
            sleep(pause).await;
            pause *= 2;
        }
        Ok(())
    }

    async fn wait_for_repair(
        &self,
        conditions: &mut watch::Receiver<Conditions>,
    ) -> Result<(), Status> {
        self.wires.turns.wait(self.number).await;
        let pings = Duration::from_millis(fastrand::u64(5000..10_000));
        let repaired = timeout(pings, conditions.wait_for(|it| self.is_open(it)))
            .await
            .map(drop);
        self.wires.turns.wait(self.number).await;
        repaired.map_err(|_elapsed| Status::unavailable("no answer to pings"))
    }

    /// Waits for something from the callee. Fails if a program on the way ends, or the pings fail.
    async fn unless_broken<T>(
        &self,
        ends: &[CancellationToken],
        wanted: impl Future<Output = T>,
    ) -> Result<T, Status> {
        let ended = async {
            tokio::select! {
                biased;
                () = ends.first().unwrap().cancelled() => {}
                () = ends.last().unwrap().cancelled() => {}
            }
            let _or_timed_out = self.carry().await;
        };
        let unanswered = async {
            let mut conditions = self.wires.conditions.subscribe();
            loop {
                conditions
                    .wait_for(|it| !self.is_open(it))
                    .await
                    .map(drop)
                    .unwrap();
                if self.wait_for_repair(&mut conditions).await.is_err() {
                    return;
                }
            }
        };
        // A program that has ended sends nothing more.
        let wanted = async {
            let value = wanted.await;
            if ends.iter().any(CancellationToken::is_cancelled) {
                return pending().await;
            }
            value
        };
        tokio::select! {
            biased;
            value = wanted => Ok(value),
            () = ended => Err(Status::unavailable("connection reset")),
            () = unanswered => Err(Status::unavailable("no answer to pings")),
        }
    }
}

/// Mostly a millisecond or two, and sometimes long enough to be overtaken by a whole login.
fn latency() -> Duration {
    let longest = if fastrand::u8(0..20) == 0 { 60 } else { 2 };
    Duration::from_millis(fastrand::u64(1..=longest))
}

fn is_lost() -> bool {
    fastrand::u8(0..5) == 0
}

/// Returns what the certificate of a replica would show.
fn identity(broker: HostName, address: SocketAddr) -> PeerIdentity {
    let never = UnixTime::since_unix_epoch(Duration::ZERO);
    PeerIdentity {
        issuance: pki::Issuance::default(),
        subject: Subject {
            farm: FarmName::parse("simulated").unwrap(),
            role: Role::Broker,
            node: node(broker),
        },
        serial: String::new(),
        not_before: never,
        not_after: never,
        address,
    }
}
