//! Client of the daemon on this host.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use nix::unistd::{Gid, Group};
use runtime::Clock;
use runtime::files::directory_of;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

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
        let begun = Instant::now();
        loop {
            if let Some(mut stream) = connect(socket).await? {
                let late =
                    |_elapsed| Failure::new("the session broker did not answer in time", TRY_AGAIN);
                let answer = timeout(ANSWER_TIMEOUT, exchange(&mut stream, &line)).await;
                if let Some(answer) = answer.map_err(late)?? {
                    return Ok(answer);
                }
            }
            let limit = if may_be_restarting(socket) {
                RESTART_TIMEOUT
            } else if socket.exists() {
                CRASH_TIMEOUT
            } else {
                Duration::ZERO
            };
            if begun.elapsed() >= limit {
                return Err(no_daemon(socket));
            }
            sleep(RETRY_INTERVAL).await;
        }
    })
}

/// Returns None if nothing listens, or if the queue of the listening socket is full.
async fn connect(socket: &Path) -> Result<Option<UnixStream>, Failure> {
    // A new socket gets its group a moment later.
    let is_new = std::fs::metadata(socket).map_or(true, |file| file.mode() & 0o060 == 0);
    match UnixStream::connect(socket).await {
        Err(error)
            if error.kind() == io::ErrorKind::PermissionDenied
                && !(is_new && may_be_restarting(socket)) =>
        {
            let group = group_of(socket);
            let message = format!(
                "only members of the group {group} may use the session broker on this host"
            );
            Err(Failure::new(message, NOT_ALLOWED))
        }
        connected => Ok(connected.ok()),
    }
}

/// A daemon that stops removes its socket, so the directory tells when. A broker that has been off for longer is reported
/// at once, so that the user can turn to another.
fn may_be_restarting(socket: &Path) -> bool {
    let changed = directory_of(socket)
        .metadata()
        .map(|directory| directory.mtime());
    let now = Clock::system().since_epoch().as_secs();
    changed.is_ok_and(|changed| now.abs_diff(changed.unsigned_abs()) < RESTART_TIMEOUT.as_secs())
}

/// Returns None if the daemon has closed the connection without reading the request, as it does when it stops.
async fn exchange(stream: &mut UnixStream, line: &[u8]) -> Result<Option<LocalAnswer>, Failure> {
    // If the daemon refuses the connection, it sends its answer without reading the request. So
    // read the answer even if the write failed.
    let sent = stream.write_all(line).await;
    match receive(stream, MAX_ANSWER).await {
        Ok(answer) => Ok(Some(answer)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(Failure::new(
            "the answer of the session broker is invalid",
            FAILED,
        )),
        Err(error) if sent.is_err() || error.kind() == io::ErrorKind::ConnectionReset => Ok(None),
        Err(error) => {
            let message = format!("the connection to the session broker failed: {error}");
            Err(Failure::new(message, TRY_AGAIN))
        }
    }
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

/// A daemon that crashes leaves its socket behind, and systemd starts it again after 3 s.
const CRASH_TIMEOUT: Duration = Duration::from_secs(8);

/// A daemon finishes its requests for up to 20 s, and then waits for up to ten rounds of gossip before it listens again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(45);

/// Pause between attempts to connect.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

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
        let long_ago = std::time::UNIX_EPOCH;
        let directory = std::fs::File::open(folder.path()).unwrap();
        directory.set_modified(long_ago).unwrap();
        for socket in [folder.path().join("none"), stale_socket, full] {
            let started = Instant::now();
            let Failure { message, exit_code } = ask(&socket, &request).unwrap_err();
            assert_eq!(exit_code, UNAVAILABLE, "{message}");
            assert!(started.elapsed() < Duration::from_secs(10), "{socket:?}");
        }
        drop((waiting, listener));
    }
}
