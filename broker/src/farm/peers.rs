//! The other brokers. No login depends on them, but they make up for what this one does not know:
//!
//! * In each round of gossip, this broker compares notes with each of them. So it learns of sessions on servers
//!   that it does not hear.
//! * Near a limit, a login asks them for the logins that compete with it.
//! * They carry connections to servers that this broker can't reach.

pub(crate) mod claims;
mod compare;
mod notes;
pub mod service;
pub(crate) mod stored;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use gossip::Members;
use pki::Role;
use proto::v1::peer_client::PeerClient;
use proto::{NodeId, PamFactor, SessionProfileId, Username};
use runtime::{LogLimit, locked};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

use super::network::{Endpoint, Transport};
use super::view::feed::{FarmEvent, FeedHandle};
use claims::{Claim, Claims, Competitors, Usage};
pub use compare::PeerStatus;
use compare::{MAX_NEWS, compare};
use notes::{read_admitted, read_claim};

/// Handle of the other brokers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Peers {
    /// The name of this broker.
    own: NodeId,
    feed: FeedHandle,
    members: watch::Receiver<Arc<Members>>,
    claims: Claims,
    known: Arc<Mutex<Vec<Peer>>>,
    /// Limits the warnings about brokers that do not answer a claim.
    unanswered: Arc<LogLimit<NodeId>>,
    own_logins: Arc<Mutex<Logins>>,
}

/// How a broker checks logins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Logins {
    /// Whether other brokers may leave their clients to it.
    pub(crate) are_served: bool,
    pub(crate) factors: Vec<PamFactor>,
    /// The character after which a password has a one-time code.
    pub(crate) code_separator: Option<char>,
}

#[derive(Clone, Debug)]
struct Peer {
    endpoint: Endpoint,
    client: PeerClient<Transport>,
    /// Whether gossip hears it.
    is_heard: bool,
    /// None until the first comparison has ended.
    status: Option<PeerStatus>,
    factors: Vec<PamFactor>,
    /// When the last successful comparison began.
    compared_at: Option<Instant>,
    /// Since when all comparisons have failed.
    silent_since: Option<Instant>,
    is_comparing: bool,
}

impl Peer {
    fn is_active(&self) -> bool {
        self.is_heard || self.status > Some(PeerStatus::Silent)
    }

    /// Returns how long a login near a limit waits for it.
    fn compete_timeout(&self) -> Duration {
        let silent_for = self.silent_since.map_or(Duration::ZERO, |at| at.elapsed());
        COMPETE_TIMEOUT
            .saturating_sub(silent_for)
            .max(SILENT_TIMEOUT)
    }
}

impl Peers {
    pub fn new(own: NodeId, feed: FeedHandle, members: watch::Receiver<Arc<Members>>) -> Self {
        Self {
            own,
            feed,
            members,
            claims: Claims::default(),
            known: Arc::default(),
            own_logins: Arc::default(),
            unanswered: Arc::new(LogLimit::new(Duration::from_secs(60))),
        }
    }

    /// The logins of this broker.
    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    pub(crate) fn own_logins(&self) -> MutexGuard<'_, Logins> {
        locked(&self.own_logins)
    }

    /// Returns the other brokers that serve logins, each with its second factors.
    pub(crate) fn serving(&self) -> Vec<(NodeId, Vec<PamFactor>)> {
        let known = self.known();
        let serving = known
            .iter()
            .filter(|peer| peer.status.is_some_and(PeerStatus::serves_logins));
        serving
            .map(|peer| (peer.endpoint.node.clone(), peer.factors.clone()))
            .collect()
    }

    /// Returns the best status of any other broker. None if gossip lists none.
    pub fn status(&self) -> Option<PeerStatus> {
        let known = self.known();
        let statuses = known.iter().map(|peer| peer.status);
        statuses
            .map(|status| status.unwrap_or(PeerStatus::Silent))
            .max()
    }

    /// Compares notes with each broker once in each `round`, until `stop`.
    pub async fn run(self, round: Duration, stop: CancellationToken) {
        let mut comparisons = JoinSet::new();
        loop {
            self.update_known();
            for peer in self.known().iter_mut().filter(|peer| !peer.is_comparing) {
                peer.is_comparing = true;
                let peers = self.clone();
                let peer = peer.clone();
                comparisons.spawn(async move {
                    let endpoint = peer.endpoint.clone();
                    peers.compare_with(peer).await;
                    peers.change(&endpoint, |peer| peer.is_comparing = false);
                });
            }
            if stop.run_until_cancelled(sleep(round)).await.is_none() {
                return;
            }
            while let Some(ended) = comparisons.try_join_next() {
                if let Err(panic) = ended {
                    // The end of this task restarts the broker.
                    return error!(error = %panic, "a comparison with another broker panicked");
                }
            }
        }
    }

    /// Compares notes with all brokers now.
    pub async fn compare_with_all(&self) {
        self.update_known();
        // Right after a start, gossip may not call a broker live yet.
        let mut asked = self.known().clone();
        asked.retain(|peer| peer.is_active() || peer.status.is_none());
        join_all(asked.into_iter().map(|peer| self.compare_with(peer))).await;
        self.feed.flush().await;
    }

    /// Returns the brokers without a recent comparison, unless the streams of all servers make up for that.
    fn behind(&self) -> Vec<Peer> {
        let is_behind = |peer: &&Peer| {
            let is_fresh = peer.compared_at.is_some_and(|at| at.elapsed() < FRESH_FOR);
            let streams_tell = || {
                peer.silent_since
                    .is_some_and(|at| at.elapsed() >= STREAMS_CHECKED)
                    && self
                        .feed
                        .view()
                        .counted(Instant::now())
                        .all(|server| server.reachability.is_streaming())
            };
            !is_fresh && !streams_tell()
        };
        self.known().iter().filter(is_behind).cloned().collect()
    }

    /// If the view may lack sessions that other brokers have placed, gives them a moment to answer: the network may
    /// have just been repaired, or this broker resumed.
    pub(crate) async fn catch_up(&self) {
        let behind = self.behind();
        if behind.is_empty() {
            return;
        }
        let asked = behind.into_iter().map(|peer| {
            // The old connection may be dead, or wait before it repeats a packet.
            let client = self.client(&peer.endpoint);
            timeout(SILENT_TIMEOUT, self.compare_with(Peer { client, ..peer }))
        });
        join_all(asked).await;
        self.feed.flush().await;
    }

    async fn compare_with(&self, peer: Peer) {
        let begun = Instant::now();
        let replica = &peer.endpoint.node;
        let (status, factors) =
            compare(&self.feed, replica, peer.client.clone(), peer.compared_at).await;
        self.change(&peer.endpoint, |known| {
            if known.compared_at > Some(begun) {
                return;
            }
            known.status = Some(status);
            known.factors = factors;
            if status == PeerStatus::Silent {
                known.silent_since.get_or_insert(begun);
                // A new connection notices a repair sooner.
                known.client = self.client(&peer.endpoint);
            } else {
                known.silent_since = None;
                known.compared_at = Some(begun);
                known.client = peer.client;
            }
        });
        let known = self.known();
        let relays = known
            .iter()
            .filter(|peer| peer.status >= Some(PeerStatus::WithServers));
        self.feed
            .set_relays(relays.map(|peer| peer.endpoint.clone()).collect());
    }

    fn change(&self, endpoint: &Endpoint, change: impl FnOnce(&mut Peer)) {
        if let Some(peer) = self
            .known()
            .iter_mut()
            .find(|peer| peer.endpoint == *endpoint)
        {
            change(peer);
        }
    }

    /// Applies the brokers that gossip lists.
    fn update_known(&self) {
        let members = Arc::clone(&self.members.borrow());
        let others = members
            .iter()
            .filter(|member| member.role == Role::Broker && member.node != self.own);
        let mut known = self.known();
        let updated = others.take(MAX_PEERS).map(|member| {
            let endpoint = Endpoint {
                node: member.node.clone(),
                address: member.address,
            };
            let same = known.iter().find(|peer| peer.endpoint == endpoint).cloned();
            Peer {
                is_heard: member.live,
                ..same.unwrap_or_else(|| self.new_peer(endpoint))
            }
        });
        *known = updated.collect();
    }

    fn new_peer(&self, endpoint: Endpoint) -> Peer {
        Peer {
            client: self.client(&endpoint),
            endpoint,
            is_heard: false,
            status: None,
            factors: Vec::new(),
            compared_at: None,
            silent_since: None,
            is_comparing: false,
        }
    }

    fn client(&self, replica: &Endpoint) -> PeerClient<Transport> {
        let transport = self.feed.network().to_replica(replica);
        PeerClient::new(transport).max_decoding_message_size(MAX_ANSWER_BYTES)
    }

    /// Announces a login that needs a place under a limit, and returns those that go first. Without `usage`,
    /// the limit counts as near.
    pub(crate) async fn claim(
        &self,
        user: &Username,
        profile: &SessionProfileId,
        usage: Option<Usage>,
    ) -> (Claim, Competitors) {
        self.update_known();
        let mut peers = self.known().clone();
        // Gossip needs some rounds to call a new broker live.
        peers.retain(|peer| peer.is_active() || peer.status.is_none());
        let n_replicas = u32::try_from(peers.len() + 1).unwrap_or(u32::MAX);
        let allowance = usage.map_or(0, |usage| {
            claims::allowance(usage.n_sessions, usage.max, n_replicas)
        });
        let names = peers.iter().map(|peer| peer.endpoint.node.clone());
        let (claim, mut competitors) = self.claims.enter(user, profile, allowance, names.collect());
        if claim.must_ask() {
            let asked = peers.into_iter().map(|peer| self.compete(peer, &claim));
            for theirs in join_all(asked).await {
                competitors.claims.extend(theirs.claims);
                competitors.admitted.extend(theirs.admitted);
            }
        }
        (claim, competitors)
    }

    /// Returns the logins at a broker that go before this one. None if it does not answer.
    async fn compete(&self, mut peer: Peer, claim: &Claim) -> Competitors {
        let replica = &peer.endpoint.node;
        let limit = peer.compete_timeout();
        let own = claim.slot();
        let answer = match timeout(limit, peer.client.compete(proto::v1::Claim::from(own))).await {
            Ok(Ok(answer)) => answer.into_inner(),
            failed => {
                if let Some(n_times) = self.unanswered.record(replica.clone()) {
                    let why = match &failed {
                        Ok(Err(status)) => status.message(),
                        _ => "it has not answered in time",
                    };
                    warn!(node = %replica, why, n_times, "a session limit is checked without this broker, so it may be exceeded");
                }
                return Competitors::default();
            }
        };
        let claims = answer.claims.iter().filter_map(read_claim);
        let admitted = answer.admitted.iter().filter_map(read_admitted);
        let competitors = Competitors {
            claims: claims
                .filter(|other| (other.ticket, replica) < (own.ticket, &self.own))
                .collect(),
            admitted: admitted.collect(),
        };
        let view = self.feed.view();
        let news = competitors
            .admitted
            .iter()
            .filter(|admitted| !view.counts(admitted));
        for admitted in news.take(MAX_NEWS) {
            self.feed.report(FarmEvent::Expected(admitted.clone()));
        }
        competitors
    }

    fn known(&self) -> MutexGuard<'_, Vec<Peer>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A busy broker must not be left out, or the limit could be exceeded. It can miss a comparison, so only a silence of
/// this length counts as a fault. Gossip needs longer to notice a dead host.
const COMPETE_TIMEOUT: Duration = Duration::from_secs(6);
/// For a broker that probably does not answer.
const SILENT_TIMEOUT: Duration = Duration::from_millis(250);

/// Two rounds of gossip. No user starts a desktop and logs in again within this time.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// If a stream was cut together with the link to a broker, its pings have shown that after this time.
const STREAMS_CHECKED: Duration = Duration::from_secs(15);

/// Far more brokers than a farm has.
const MAX_PEERS: usize = 64;
/// An answer has the sessions of a few large servers, and the admissions of a minute.
const MAX_ANSWER_BYTES: usize = 16 * 1024 * 1024;
