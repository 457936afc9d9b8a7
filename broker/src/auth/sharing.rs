//! Sends used AUTHIDs and login results to other replicas.
//!
//! Each replica follows every other one. A follower first receives all used AUTHIDs that the
//! other replica remembers, and then each new one. A new one is sent after a second: by then
//! the client has its answer with the next AUTHID. If this replica dies earlier, the client can
//! still send its old AUTHID to another one.
//!
//! A second call streams failed and successful logins, as digests, so that all replicas count
//! wrong passwords. Logins from before the call are not sent. Xpra gateways follow this stream, too,
//! and report the failures at their own port to one of the replicas.
//!
//! The first stream also carries the logins that have been ended, and the tabs of browsers.
//!
//! In the gRPC messages, used AUTHIDs are called spent.

mod follow;
mod messages;

use std::sync::Arc;
use std::time::Duration;

use pki::Role;
use proto::v1::replica_server::{Replica, ReplicaServer};
use proto::v1::{
    self, FollowLoginsRequest, FollowSpentRequest, ReportLoginsResponse, SpentAuthIds,
};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Semaphore, broadcast, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status};
use tracing::debug;

use super::failures::LoginNews;
use super::shared_state::SharedState;
use crate::farm::authorise;
pub use follow::Follower;
pub use follow::follow_logins;
use messages::{login_in, message_of, message_of_ended, message_of_tabs};

/// gRPC service for replicas that follow this one.
#[derive(Debug)]
pub struct UsedAuthIdServer {
    shared: Arc<SharedState>,
    permits: Arc<Semaphore>,
    running: TaskTracker,
    stop: CancellationToken,
}

impl UsedAuthIdServer {
    /// Returns the gRPC service; its streams end after `stop`.
    pub fn into_server(shared: Arc<SharedState>, stop: CancellationToken) -> ReplicaServer<Self> {
        ReplicaServer::new(Self {
            shared,
            permits: Arc::new(Semaphore::new(MAX_FOLLOWERS)),
            running: TaskTracker::new(),
            stop,
        })
    }
}

#[tonic::async_trait]
impl Replica for UsedAuthIdServer {
    type FollowSpentStream = ReceiverStream<Result<SpentAuthIds, Status>>;

    async fn follow_spent(
        &self,
        request: Request<FollowSpentRequest>,
    ) -> Result<Response<Self::FollowSpentStream>, Status> {
        authorise(&request, &[Role::Broker])?;
        let shared = Arc::clone(&self.shared);
        self.stream(|follower, stop| send_used(shared, follower, stop))
    }

    type FollowLoginsStream = ReceiverStream<Result<v1::LoginNews, Status>>;

    async fn follow_logins(
        &self,
        request: Request<FollowLoginsRequest>,
    ) -> Result<Response<Self::FollowLoginsStream>, Status> {
        authorise(&request, &[Role::Broker, Role::Gateway])?;
        let news = self.shared.logins.subscribe();
        self.stream(|follower, stop| send_logins(news, follower, stop))
    }

    async fn report_logins(
        &self,
        request: Request<v1::LoginNews>,
    ) -> Result<Response<ReportLoginsResponse>, Status> {
        authorise(&request, &[Role::Gateway])?;
        // A success would lift a delay. Gateways face the network, and have users of their own.
        if let Some(news @ LoginNews::Failed(_)) = login_in(request.into_inner()) {
            self.shared.report_login(news);
        }
        Ok(Response::new(ReportLoginsResponse {}))
    }
}

impl UsedAuthIdServer {
    /// Opens a stream to a follower. `send` runs until the follower disconnects. After a stop it
    /// may send what is still queued, for at most [`FLUSH_TIMEOUT`].
    fn stream<T: Send + 'static, F: Future<Output = ()> + Send + 'static>(
        &self,
        send: impl FnOnce(mpsc::Sender<Result<T, Status>>, CancellationToken) -> F,
    ) -> Result<Response<ReceiverStream<Result<T, Status>>>, Status> {
        let permit = Arc::clone(&self.permits)
            .try_acquire_owned()
            .or(Err(Status::resource_exhausted("too many brokers follow")))?;
        let (sender, stream) = mpsc::channel(1);
        let sent = send(sender.clone(), self.stop.clone());
        let stop = self.stop.clone();
        let flush_timeout = async move {
            stop.cancelled().await;
            tokio::time::sleep(FLUSH_TIMEOUT).await;
        };
        self.running.spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                () = sent => {}
                () = flush_timeout => {}
            }
            drop(permit);
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Sends each login result. A slow follower misses some, which is acceptable.
async fn send_logins(
    mut receiver: broadcast::Receiver<LoginNews>,
    follower: mpsc::Sender<Result<v1::LoginNews, Status>>,
    stop: CancellationToken,
) {
    loop {
        let news = match next(&mut receiver, &stop).await {
            Ok(news) => news,
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        if follower.send(Ok(news.into())).await.is_err() {
            return;
        }
    }
}

/// Returns the next message. After the stop, returns those that are still queued, and then that the
/// channel is closed.
async fn next<T: Clone>(
    receiver: &mut broadcast::Receiver<T>,
    stop: &CancellationToken,
) -> Result<T, RecvError> {
    tokio::select! {
        biased;
        message = receiver.recv() => message,
        () = stop.cancelled() => Err(RecvError::Closed),
    }
}

/// Sends all used AUTHIDs, and then each new one. Ends if the follower can't keep up: it then
/// reconnects and receives all again.
async fn send_used(
    shared: Arc<SharedState>,
    follower: mpsc::Sender<Result<SpentAuthIds, Status>>,
    stop: CancellationToken,
) {
    // Subscribes before reading the list, so that no AUTHID is missed in between.
    let mut receiver = shared.used.subscribe();
    let mut tabs = shared.tabs.changes.subscribe();
    let (all, all_tabs) = (shared.used_authids().all(), shared.tabs.all());
    let of_tabs = all_tabs.chunks(MAX_PER_MESSAGE).map(message_of_tabs);
    for message in all.chunks(MAX_PER_MESSAGE).map(message_of).chain(of_tabs) {
        if follower.send(Ok(message)).await.is_err() {
            return;
        }
    }
    let mut ended = shared.ended.list.watch();
    if !ended.borrow().is_empty() {
        ended.mark_changed();
    }
    loop {
        let next_used = tokio::select! {
            biased;
            Ok(()) = ended.changed() => {
                let message = message_of_ended(&ended.borrow_and_update());
                if follower.send(Ok(message)).await.is_err() {
                    return;
                }
                continue;
            }
            tab = tabs.recv() => {
                let Ok(tab) = tab else { return };
                if follower.send(Ok(message_of_tabs(&[tab]))).await.is_err() {
                    return;
                }
                continue;
            }
            next_used = next(&mut receiver, &stop) => next_used,
        };
        match next_used {
            Ok((used, at)) => {
                // After the stop all answers have been sent, so there is no need to wait.
                let _ = stop
                    .run_until_cancelled(tokio::time::sleep_until(at + SEND_DELAY))
                    .await;
                if follower.send(Ok(message_of(&[used]))).await.is_err() {
                    return;
                }
            }
            Err(RecvError::Lagged(n_missed)) => {
                debug!(n_missed, "a follower could not keep up; it must reconnect");
                return;
            }
            Err(RecvError::Closed) => return,
        }
    }
}

/// Longer than it takes to send an answer to a client.
const SEND_DELAY: Duration = Duration::from_secs(1);

/// How long a stop waits for a follower that reads no more.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// AUTHIDs per message: about 30 KB.
const MAX_PER_MESSAGE: usize = 1000;

/// Streams at once. Each replica opens two and each gateway one, so this is enough for 40 of each.
const MAX_FOLLOWERS: usize = 128;

#[cfg(test)]
mod tests;
