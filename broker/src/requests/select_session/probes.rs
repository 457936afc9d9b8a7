//! Finds out whether hosts are up.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use proto::NodeId;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::action::Probe;
use super::facts::MeshServer;
use super::progress::ASKING_TIMEOUT;
use crate::farm::network::Network;
use crate::farm::routes::{Route, Routes};
use crate::profiles::{DEFAULT_SSH_PORT, ProfileHost};

/// Returns whether a host answers at the port of its agent or of sshd.
pub(super) async fn is_host_alive(network: &dyn Network, probe: &Probe<'_>) -> bool {
    let sshd_answers = async {
        match probe.sshd.clone() {
            Some(sshd) => {
                accepts_ssh(network, Route::like_clients(sshd).into(), probe.allowance).await
            }
            None => false,
        }
    };
    tokio::select! {
        biased;
        true = host_answers(network, probe.agent, probe.allowance) => true,
        true = host_answers(network, (probe.agent.ip(), DEFAULT_SSH_PORT).into(), probe.allowance) => true,
        true = sshd_answers => true,
        else => false,
    }
}

/// Returns whether a host accepts or refuses a connection. A dead one does neither. Tries several times, since the
/// kernel would repeat a lost packet only after a second. Earlier attempts stay open, since the host may be distant.
pub(super) async fn host_answers(
    network: &dyn Network,
    address: SocketAddr,
    allowance: Duration,
) -> bool {
    let attempt = |number| async move {
        sleep(PROBE_PAUSE * number).await;
        network.probe(address).await
    };
    let mut attempts: FuturesUnordered<_> = (0..N_PROBES).map(attempt).collect();
    match timeout(PROBE_PAUSE * N_PROBES + allowance, attempts.next()).await {
        Ok(Some(Ok(()))) => true,
        Ok(Some(Err(error))) => error.kind() == ErrorKind::ConnectionRefused,
        Ok(None) | Err(_) => false,
    }
}

/// Pings agents at the same time. Returns the first few that answer, which leaves placement a choice.
pub(super) async fn first_to_answer(servers: Vec<MeshServer<'_>>) -> Vec<&NodeId> {
    let mut pings = FuturesUnordered::new();
    for server in servers {
        pings.push(async move {
            server
                .link
                .measure_round_trip()
                .await
                .map(|_| &server.view.node)
        });
    }
    let until = Instant::now() + PING_TIMEOUT;
    let mut answering = Vec::new();
    while answering.len() < ENOUGH_ANSWERS
        && let Ok(Some(answer)) = timeout_at(until, pings.next()).await
    {
        answering.extend(answer);
    }
    answering
}

/// Returns whether one of the routes leads to an open port.
pub(super) async fn accepts_ssh(
    network: &dyn Network,
    routes: Routes,
    allowance: Duration,
) -> bool {
    let is_open = |route| async move {
        for address in network.look_up(route).await {
            if network.probe(address).await.is_ok() {
                return true;
            }
        }
        false
    };
    let attempts: FuturesUnordered<_> = routes.iter().cloned().map(is_open).collect();
    timeout(SSH_TIMEOUT + allowance, attempts.any(std::future::ready))
        .await
        .unwrap_or(false)
}

/// Returns the first of these hosts that passes a check. Usually, this is the first of all. If it is down, probably
/// many are, for example at night, so the others are checked at the same time.
pub(super) async fn first_passing<'p, F: Future<Output = bool>>(
    hosts: &[&'p ProfileHost],
    check: impl Fn(&'p ProfileHost) -> F,
) -> Option<&'p ProfileHost> {
    let search = async {
        let (first, others) = hosts.split_first()?;
        if check(first).await {
            return Some(*first);
        }
        let checks: Vec<F> = others.iter().copied().map(&check).collect();
        let mut results = stream::iter(checks).buffered(MAX_CHECKS);
        for host in others {
            if results.next().await? {
                return Some(*host);
            }
        }
        None
    };
    timeout(ASKING_TIMEOUT, search).await.unwrap_or(None)
}

/// The kernel of a host answers at once, however busy the host is.
const PROBE_PAUSE: Duration = Duration::from_millis(50);
const N_PROBES: u32 = 10;

/// Hosts that a login checks at the same time. Within [`ASKING_TIMEOUT`], it gets past 96 that are switched off.
const MAX_CHECKS: usize = 32;

/// Time to look up the name of a host, and to connect to its SSH port.
const SSH_TIMEOUT: Duration = Duration::from_millis(500);

const PING_TIMEOUT: Duration = Duration::from_millis(500);
const ENOUGH_ANSWERS: usize = 4;
