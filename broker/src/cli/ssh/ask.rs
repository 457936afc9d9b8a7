//! Client of the daemon on this host.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use nix::unistd::{Gid, Group};
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::failure::{FAILED, Failure, NOT_ALLOWED, TRY_AGAIN, UNAVAILABLE, WRONG_OPTIONS};
use crate::frontend::ssh::message::{
    LocalAnswer, LocalRequest, MAX_ANSWER, MAX_REQUEST, receive, to_line,
};

/// Sends a request to the daemon, and returns its answer.
pub(super) fn ask(socket: &Path, request: &LocalRequest) -> Result<LocalAnswer, Failure> {
    let line = to_line(request, MAX_REQUEST)
        .map_err(|_long| Failure::new("the options are too long", WRONG_OPTIONS))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(error.to_string(), FAILED))?;
    runtime.block_on(async {
        let mut stream = timeout(CONNECT_TIMEOUT, connect(socket))
            .await
            .unwrap_or_else(|_elapsed| Err(no_daemon(socket)))?;
        timeout(ANSWER_TIMEOUT, exchange(&mut stream, &line))
            .await
            .unwrap_or_else(|_elapsed| {
                let message = "the session broker did not answer in time";
                Err(Failure::new(message, TRY_AGAIN))
            })
    })
}

async fn connect(socket: &Path) -> Result<UnixStream, Failure> {
    loop {
        match UnixStream::connect(socket).await {
            Ok(stream) => return Ok(stream),
            // The queue of the listening socket is full; see unix(7).
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => sleep(RETRY_INTERVAL).await,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let group = group_of(socket);
                let message = format!(
                    "only members of the group {group} may use the session broker on this host"
                );
                return Err(Failure::new(message, NOT_ALLOWED));
            }
            Err(_refused) => return Err(no_daemon(socket)),
        }
    }
}

async fn exchange(stream: &mut UnixStream, line: &[u8]) -> Result<LocalAnswer, Failure> {
    // If the daemon refuses the connection, it sends its answer without reading the request. So
    // read the answer even if the write failed.
    let sent = stream.write_all(line).await;
    receive(stream, MAX_ANSWER).await.map_err(|error| {
        if error.kind() == io::ErrorKind::InvalidData {
            return Failure::new("the answer of the session broker is invalid", FAILED);
        }
        let cause = sent.err().unwrap_or(error);
        let message = format!("the connection to the session broker failed: {cause}");
        Failure::new(message, TRY_AGAIN)
    })
}

fn no_daemon(socket: &Path) -> Failure {
    let socket = socket.display();
    let message = format!("the session broker on this host is not running (no answer at {socket})");
    Failure::new(message, UNAVAILABLE)
}

/// Returns the name of the group that may connect, or other words for it if it can't be determined.
fn group_of(socket: &Path) -> String {
    if let Ok(metadata) = std::fs::metadata(socket)
        && let Ok(Some(group)) = Group::from_gid(Gid::from_raw(metadata.gid()))
    {
        return group.name;
    }
    "of its socket".to_owned()
}

/// Timeout for connecting; a running daemon accepts within milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);

/// Pause between attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Timeout for the answer. The daemon may first suspend a running session, within 15 s, and run
/// hook scripts.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;
    use std::time::Duration;

    use tokio::time::Instant;

    use super::{Failure, UNAVAILABLE, ask};
    use crate::cli::ssh::Options;

    #[test]
    fn missing_daemon_is_reported_soon() {
        let folder = tempfile::tempdir().unwrap();
        let args = ["--task", "testcon"].map(str::to_owned);
        let options = Options::read(&args).unwrap();
        let request = options.request("");
        let stale_socket = folder.path().join("left-over");
        drop(UnixListener::bind(&stale_socket).unwrap());
        let full = folder.path().join("full");
        let listener = UnixListener::bind(&full).unwrap();
        // Without a call of accept, the queue of the socket fills up.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let waiting: Vec<_> = runtime.block_on(async {
            let mut waiting = Vec::new();
            while let Ok(stream) = tokio::net::UnixStream::connect(&full).await {
                waiting.push(stream);
                if waiting.len() > 10_000 {
                    break;
                }
            }
            waiting
        });
        for socket in [folder.path().join("none"), stale_socket, full] {
            let started = Instant::now();
            let Failure { message, exit_code } = ask(&socket, &request).unwrap_err();
            assert_eq!(exit_code, UNAVAILABLE, "{message}");
            assert!(started.elapsed() < Duration::from_secs(10), "{socket:?}");
        }
        drop((waiting, listener));
    }
}
