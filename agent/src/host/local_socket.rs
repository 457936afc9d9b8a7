//! Answers programs on this server that connect to a Unix socket.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use runtime::socket::LocalSocket;
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Further clients wait in the kernel's queue.
    pub max_clients: usize,
    /// Further connections of a user are closed.
    pub max_of_user: usize,
    /// For each connection.
    pub timeout: Duration,
}

impl Limits {
    /// Enough for a burst of logins, in which sshd sends a query for each key that a client tries. Such clients time out
    /// after a second, too.
    pub const QUERIES: Self = Self {
        max_clients: 64,
        max_of_user: 64,
        timeout: Duration::from_secs(1),
    };
}

/// Runs `answer` for each client until `stop`, with its connection and user ID.
pub async fn serve<F>(
    socket: LocalSocket,
    limits: Limits,
    answer: impl Fn(UnixStream, u32) -> F,
    stop: CancellationToken,
) where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut clients = JoinSet::new();
    let mut user_of_task = HashMap::new();
    loop {
        let (stream, peer) = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(ended) = clients.join_next_with_id() => {
                let task = match ended {
                    Ok((task, ())) => task,
                    Err(panic) => panic.id(),
                };
                user_of_task.remove(&task);
                continue;
            }
            accepted = socket.accept(), if clients.len() < limits.max_clients => accepted,
        };
        let uid = peer.uid();
        let n_of_user = user_of_task.values().filter(|user| **user == uid).count();
        if n_of_user >= limits.max_of_user {
            continue;
        }
        let answered = tokio::time::timeout(limits.timeout, answer(stream, uid));
        let task = clients.spawn(async move {
            let answered = answered.await;
            tracing::debug!(uid, ?answered, "answered a local program");
        });
        user_of_task.insert(task.id(), uid);
    }
}
