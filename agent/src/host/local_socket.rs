//! Answers programs on this server that connect to a Unix socket.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use runtime::socket::LocalSocket;
use tokio::net::UnixStream;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Runs `answer` for each client until `stop`, with its connection and user ID, for at most a
/// second. Closes further connections of a user who has `max_of_user` already.
pub async fn serve<F>(
    socket: LocalSocket,
    max_of_user: usize,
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
            // Further clients wait in the kernel's queue, and time out after a second.
            accepted = socket.accept(), if clients.len() < MAX_CLIENTS => accepted,
        };
        let uid = peer.uid();
        let n_of_user = user_of_task.values().filter(|user| **user == uid).count();
        if n_of_user >= max_of_user {
            continue;
        }
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, answer(stream, uid));
        let task = clients.spawn(async move {
            let answered = answered.await;
            tracing::debug!(uid, ?answered, "answered a local program");
        });
        user_of_task.insert(task.id(), uid);
    }
}

/// Enough for a burst of logins. sshd sends a query for each key that a client tries.
pub const MAX_CLIENTS: usize = 64;
/// The clients time out after a second, too.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
