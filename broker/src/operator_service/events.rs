//! Recent events of all replicas. Each replica remembers only the logins that it answered.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pki::{ChannelLimits, Expect, IdentityWatch, Role};
use proto::operator::operator_client::OperatorClient;
use proto::operator::{Event, EventsRequest, EventsResponse, Replica};
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;

/// An event, and the replica that reports it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReplicaEvent {
    pub replica: String,
    #[serde(flatten)]
    pub event: Event,
}

/// The answers of several replicas.
#[derive(Debug, Default)]
pub struct Events {
    /// The oldest first.
    pub events: Vec<ReplicaEvent>,
    /// The accepted and refused authentications of the wanted user, in any order.
    pub attempts: Vec<ReplicaEvent>,
    /// The replicas that did not answer.
    pub silent: Vec<String>,
}

/// The time of the last known event of each replica.
pub type SeenEvents = BTreeMap<String, u64>;

/// Clients of replicas. Their connections stay open, because a handshake costs more than an answer.
#[derive(Debug)]
pub struct ReplicaClients {
    pub identity: IdentityWatch,
    clients: Mutex<HashMap<SocketAddr, OperatorClient<Channel>>>,
}

impl ReplicaClients {
    pub fn new(identity: IdentityWatch) -> Self {
        Self {
            identity,
            clients: Mutex::default(),
        }
    }

    /// Returns a client of the replica at this address. It connects with the first call.
    pub fn at(&self, address: SocketAddr) -> OperatorClient<Channel> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = clients.get(&address) {
            return client.clone();
        }
        if clients.len() >= MAX_CLIENTS {
            clients.clear();
        }
        let expect = Expect::AnyOf(&[Role::Broker]);
        let limits = ChannelLimits::default();
        let channel = pki::mesh_channel(address, expect, self.identity.clone(), limits);
        let client = OperatorClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        clients.insert(address, client.clone());
        client
    }
}

/// Asks the live replicas for the wanted events after those in `seen`, and updates `seen`. Only the replica
/// `reporter` also reports changes of servers, since all see the same.
pub async fn events(
    clients: &ReplicaClients,
    replicas: Vec<Replica>,
    reporter: &str,
    wanted: &EventsRequest,
    seen: &mut SeenEvents,
) -> Events {
    let mut all = Events::default();
    let mut asked = JoinSet::new();
    for Replica { node, address, .. } in replicas.into_iter().filter(|replica| replica.live) {
        let Ok(address) = address.parse() else {
            all.silent.push(node);
            continue;
        };
        let mut client = clients.at(address);
        let request = EventsRequest {
            after: seen.get(&node).copied().unwrap_or(0),
            only_logins: node != reporter,
            ..wanted.clone()
        };
        asked.spawn(async move {
            match timeout(ANSWER_TIMEOUT, client.events(request)).await {
                Ok(Ok(answer)) => (node, Some(answer.into_inner())),
                Ok(Err(_)) | Err(_) => (node, None),
            }
        });
    }
    for (node, answer) in asked.join_all().await {
        // A replica that does not answer is asked again for the same events.
        let Some(answer) = answer else {
            all.silent.push(node);
            continue;
        };
        if let Some(last) = answer.events.last() {
            seen.insert(node.clone(), last.time);
        }
        all.add(&node, answer);
    }
    all.silent.sort();
    all.events.sort_by_key(|shown| shown.event.time);
    all
}

impl Events {
    pub(super) fn add(&mut self, replica: &str, answer: EventsResponse) {
        let at_replica = |event| ReplicaEvent {
            replica: replica.to_owned(),
            event: crate::previous_release::with_kind(event),
        };
        self.events
            .extend(answer.events.into_iter().map(at_replica));
        self.attempts
            .extend(answer.attempts.into_iter().map(at_replica));
    }

    /// Returns events and attempts, the oldest first.
    pub fn timeline(&self) -> Vec<ReplicaEvent> {
        let mut all = [&self.attempts[..], &self.events].concat();
        all.sort_by_key(|shown| shown.event.time);
        all
    }
}

/// A replica answers within milliseconds; the rest is for the connection.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Enough for 100,000 sessions, which x2gobrokerctl lists through these clients.
const MAX_ANSWER_BYTES: usize = 32 * 1024 * 1024;

/// Far more replicas than a farm has. Clients of addresses that are no longer in use count, too.
const MAX_CLIENTS: usize = 64;
