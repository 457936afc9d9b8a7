//! Accepts SSH requests on the Unix socket, with limits on concurrency and time.

use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use nix::unistd::{self, Uid};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::message::{LocalAnswer, MAX_ANSWER, MAX_REQUEST, receive, to_line};
use super::{SshFrontend, SshSocket};
use crate::keyed_limiter::{KeyedLimiter, Permit};
use crate::net::socket::end_all;
use crate::process::Phase;

impl SshFrontend {
    /// Serves until `stop` is cancelled. Then waits for running requests, for at most `grace`.
    pub async fn serve(
        self,
        socket: SshSocket,
        phase: watch::Receiver<Phase>,
        stop: CancellationToken,
        grace: Duration,
    ) {
        let Some(socket) = stop.run_until_cancelled(socket.opened()).await else {
            return;
        };
        let limits = KeyedLimiter::new(MAX_TOTAL, MAX_PER_USER);
        let mut running = JoinSet::new();
        socket.announce("SSH");
        while let Some((stream, peer)) = stop.run_until_cancelled(socket.accept()).await {
            while running.try_join_next().is_some() {}
            if phase.borrow().sends_clients_on() {
                refuse(&stream, &LocalAnswer::CutOff);
                continue;
            }
            let uid = peer.uid();
            let Some(permit) = admit(&stream, uid, &limits) else {
                continue;
            };
            let frontend = self.clone();
            running.spawn(async move {
                serve(&frontend, uid, stream).await;
                drop(permit);
            });
        }
        drop(socket);
        end_all(running, grace).await;
    }
}

/// Returns a permit for the request of a client.
fn admit(stream: &UnixStream, uid: u32, limits: &KeyedLimiter<u32>) -> Option<Permit> {
    // The daemon's own account sends requests for other users.
    let permit = if uid == Uid::effective().as_raw() {
        limits.try_acquire_up_to(MAX_FOR_OTHERS, uid)
    } else {
        limits.try_acquire(uid)
    };
    if permit.is_none() {
        debug!(uid, "SSH request refused: too many");
        refuse(stream, &LocalAnswer::Busy);
    }
    permit
}

fn refuse(stream: &UnixStream, answer: &LocalAnswer) {
    // The buffer of a new connection is empty, so this write can't block. tokio would refuse it:
    // it does not know yet that the connection is writable.
    if let Ok(line) = to_line(answer, MAX_ANSWER) {
        let _ = unistd::write(stream, &line);
    }
}

async fn serve(frontend: &SshFrontend, uid: u32, mut stream: UnixStream) {
    let request = match timeout(IDLE_TIMEOUT, receive(&mut stream, MAX_REQUEST)).await {
        Ok(Ok(request)) => request,
        Ok(Err(error)) => return debug!(uid, error = %error, "invalid SSH request"),
        Err(_elapsed) => return debug!(uid, "timeout while reading an SSH request"),
    };
    // Fails only if there are no file descriptors left. Then agents get no proof of the login.
    let socket = stream.as_fd().try_clone_to_owned().ok().map(Arc::new);
    // Boxed, so that a connection which waits for its request takes little memory.
    let answer = Box::pin(frontend.answer(uid, socket, &request)).await;
    let line = to_line(&answer, MAX_ANSWER).or_else(|error| {
        warn!(uid, error = %error, "the answer to an SSH request can't be encoded");
        to_line(&LocalAnswer::Unavailable, MAX_ANSWER)
    });
    let Ok(line) = line else { return };
    match timeout(IDLE_TIMEOUT, stream.write_all(&line)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            debug!(uid, error = %error, "sending the answer to an SSH request failed");
        }
        Err(_elapsed) => debug!(uid, "timeout while sending the answer to an SSH request"),
    }
}

/// Maximum number of concurrent requests per user. A client sends one at a time.
const MAX_PER_USER: usize = 16;

/// Maximum number of concurrent requests. Each normally takes less than a second.
const MAX_TOTAL: usize = 512;

/// Maximum number of concurrent requests of the daemon's own account.
const MAX_FOR_OTHERS: usize = MAX_TOTAL / 2;

/// Timeout for reading a request and for sending its answer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::UnixStream;

    use super::{KeyedLimiter, admit};

    #[tokio::test]
    async fn refused_client_is_told_that_the_daemon_is_busy() {
        let (stream, mut client) = UnixStream::pair().unwrap();
        assert!(admit(&stream, 0, &KeyedLimiter::new(0, 0)).is_none());
        drop(stream);
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, b"\"Busy\"\n");
    }
}
