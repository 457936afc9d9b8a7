//! Follows the other replicas to learn of used AUTHIDs and logins there.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip::Members;
use pki::{ChannelLimits, Expect, IdentityWatch, Role};
use proto::v1::replica_client::ReplicaClient;
use proto::v1::{FollowLoginsRequest, FollowSpentRequest};
use proto::{MAX_SKEW, NodeId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};
use tracing::debug;

use super::messages::{authids_in, login_in, scope_in};
use crate::auth::failures::LoginNews;
use crate::auth::guard::FailureCounts as _;
use crate::auth::shared_state::SharedState;

/// Follows every replica that gossip reports.
#[derive(Debug)]
pub struct Follower {
    shared: Arc<SharedState>,
    members: watch::Receiver<Arc<Members>>,
    identity: IdentityWatch,
    /// The address of each replica, and the token that ends following it.
    followed: HashMap<NodeId, (SocketAddr, CancellationToken)>,
}

impl Follower {
    /// Creates a follower of the replicas among `members`, except `identity` itself.
    pub fn new(
        shared: Arc<SharedState>,
        members: watch::Receiver<Arc<Members>>,
        identity: IdentityWatch,
    ) -> Self {
        Self {
            shared,
            members,
            identity,
            followed: HashMap::new(),
        }
    }

    /// Runs until told to stop.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut following = JoinSet::new();
        loop {
            self.update_members(&mut following, &stop);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                // Removes a task that `update_members` has cancelled.
                Some(_) = following.join_next() => {}
                changed = self.members.changed() => if changed.is_err() {
                    // Gossip has ended, because the process is stopping.
                    return stop.cancelled().await;
                },
            }
        }
    }

    fn update_members(&mut self, following: &mut JoinSet<()>, stop: &CancellationToken) {
        let own = self.identity.borrow().subject().node.clone();
        let members = Arc::clone(&self.members.borrow_and_update());
        let others: HashMap<NodeId, SocketAddr> = members
            .live(Role::Broker)
            .filter(|member| member.node != own)
            .map(|member| (member.node.clone(), member.address))
            .collect();
        let gone_or_moved = self
            .followed
            .extract_if(|node, (address, _)| others.get(node) != Some(address));
        for (_node, (_address, stop_following)) in gone_or_moved {
            stop_following.cancel();
        }
        for (node, address) in others {
            if self.followed.contains_key(&node) {
                continue;
            }
            let expect = Expect::Node {
                role: Role::Broker,
                node: node.clone(),
            };
            let identity = self.identity.clone();
            let channel = pki::mesh_channel(address, expect, identity, ChannelLimits::default());
            let stop_following = stop.child_token();
            following.spawn(follow(
                node.clone(),
                channel,
                Arc::clone(&self.shared),
                stop_following.clone(),
            ));
            self.followed.insert(node, (address, stop_following));
        }
    }
}

/// Follows one replica until `stop`, and reconnects when a stream ends.
pub(super) async fn follow(
    node: NodeId,
    channel: Channel,
    shared: Arc<SharedState>,
    stop: CancellationToken,
) {
    let connected = || {};
    let learn = |news| shared.learn(news);
    let all = async {
        tokio::join!(
            retry(&node, || read_used_authids(&channel, &shared)),
            retry(&node, || follow_logins(&channel, connected, learn))
        )
    };
    let _ = stop.run_until_cancelled(all).await;
}

/// Reads a stream, and opens it again with a growing delay when it ends.
async fn retry<F: Future<Output = Result<(), Status>>>(node: &NodeId, read: impl Fn() -> F) {
    let mut backoff = FIRST_BACKOFF;
    loop {
        let begun = Instant::now();
        if let Err(status) = read().await {
            debug!(%node, error = status.message(), "the stream from another broker failed");
        }
        // Only attempts that fail quickly need a growing delay.
        if begun.elapsed() > LAST_BACKOFF {
            backoff = FIRST_BACKOFF;
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(LAST_BACKOFF);
    }
}

async fn read_used_authids(channel: &Channel, shared: &SharedState) -> Result<(), Status> {
    let mut client = ReplicaClient::new(channel.clone());
    let mut stream = opened(client.follow_spent(FollowSpentRequest {})).await?;
    while let Some(message) = stream.message().await? {
        let now = shared.now();
        for ended in &message.ended {
            if ended.until <= now.saturating_add(MAX_SKEW)
                && let Some(scope) = scope_in(ended)
            {
                shared.ended.list.learn(scope, ended.until);
            }
        }
        for tab in &message.tabs {
            shared.tabs.learn(*tab);
        }
        let mut used_authids = shared.used_authids();
        for used in authids_in(message) {
            used_authids.learn(used, now);
        }
    }
    Ok(())
}

/// Passes each login at a replica to `learn`, after `connected` was called once.
pub async fn follow_logins(
    channel: &Channel,
    connected: impl FnOnce(),
    learn: impl Fn(LoginNews),
) -> Result<(), Status> {
    let mut client = ReplicaClient::new(channel.clone());
    let mut stream = opened(client.follow_logins(FollowLoginsRequest {})).await?;
    connected();
    while let Some(message) = stream.message().await? {
        if let Some(news) = login_in(message) {
            learn(news);
        }
    }
    Ok(())
}

async fn opened<T>(
    call: impl Future<Output = Result<Response<Streaming<T>>, Status>>,
) -> Result<Streaming<T>, Status> {
    match tokio::time::timeout(OPEN_DEADLINE, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_elapsed) => Err(Status::deadline_exceeded("no answer")),
    }
}

const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const LAST_BACKOFF: Duration = Duration::from_secs(5);

/// Includes the time to connect.
const OPEN_DEADLINE: Duration = Duration::from_secs(10);
