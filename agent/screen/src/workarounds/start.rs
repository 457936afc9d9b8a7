//! The workarounds for starts that x2gocleansessions gives up.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use agent::config::SESSIONS_SOCKET;
use agent::service::local_starts::{CONNECTION_TIMEOUT, SOCKET_NAME};
use anyhow::{Result, bail};
use nix::unistd::dup2_stdin;
use proto::screen::ScreenRequest;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use crate::processes::is_running;
use crate::session::Session;

/// Prints an empty line when the process `script` may start a session, and keeps its turn until it ends. Without an agent
/// that answers, the script needs no turn.
///
/// Standard input is a copy of the script's output. If nobody reads that any more, the line is [`CLIENT_LEFT`].
pub(crate) async fn hold_turn(script: u32) -> Result<()> {
    tokio::select! {
        result = timeout(CONNECTION_TIMEOUT, take_turn()) => result?,
        () = wait_until(|| !is_running(script)) => Ok(()),
    }
}

async fn take_turn() -> Result<()> {
    let socket = Path::new(SESSIONS_SOCKET).with_file_name(SOCKET_NAME);
    let turn = tokio::select! {
        biased;
        () = wait_until(has_client_left) => None,
        turn = wait_for_turn(&socket) => turn.ok(),
        () = wait_until_silent(&socket) => None,
    };
    if has_client_left() {
        return Ok(writeln!(io::stdout(), "{CLIENT_LEFT}")?);
    }
    // The client waits for the end of the script's output.
    dup2_stdin(File::open("/dev/null")?)?;
    writeln!(io::stdout())?;
    if let Some(mut agent) = turn {
        let _closed = agent.read_u8().await;
    }
    Ok(())
}

async fn wait_for_turn(socket: &Path) -> io::Result<UnixStream> {
    let mut agent = UnixStream::connect(socket).await?;
    agent.read_u8().await?;
    Ok(agent)
}

/// Returns when the agent misses a ping. The kernel accepts connections even for an agent that hangs.
async fn wait_until_silent(socket: &Path) {
    let ping = async || {
        let mut agent = UnixStream::connect(socket).await?;
        agent.shutdown().await?;
        agent.read(&mut [0]).await
    };
    loop {
        sleep(PING_PAUSE).await;
        if !matches!(timeout(PING_TIMEOUT, ping()).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// sshd sends no signal to a command without a terminal. It only closes its end of the pipe or socket.
fn has_client_left() -> bool {
    let output = io::stdin();
    let mut polled = [PollFd::new(&output, PollFlags::empty())];
    let is_polled = poll(&mut polled, Some(&Timespec::default())).is_ok();
    let [polled] = polled;
    is_polled && polled.revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

async fn wait_until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(PAUSE).await;
    }
}

/// Starts a session, and returns it with the nxproxy that `attach` has started.
///
/// x2gocleansessions removes the record of a slow start, but not its processes. Such a desktop would count for no limit,
/// and could never be resumed. So it is ended before its programs start.
///
/// Symptom: on a busy server, a running desktop is missing from x2golistsessions. Affects x2goserver 4.1.0.3 and 4.1.0.6.
pub(crate) async fn start_until_listed(
    request: &ScreenRequest,
    program: &str,
    folder: &Path,
    mut attach: impl AsyncFnMut(&Session) -> Result<Child>,
) -> Result<(Session, Child)> {
    for _ in 0..MAX_STARTS {
        let begun = Instant::now();
        let session = Session::start(request, program, folder).await?;
        let is_safe = begun.elapsed() < SAFE_START;
        let proxy = attach(&session).await?;
        if is_safe || session.is_listed().await {
            return Ok((session, proxy));
        }
        session.discard().await;
    }
    bail!("the server is so busy that x2goserver gives up each start; try again later")
}

/// x2gocleansessions allows ten seconds, and counts whole ones.
const SAFE_START: Duration = Duration::from_secs(8);
const MAX_STARTS: usize = 3;
/// `deploy/x2goserver/tuning` ends the script after this line.
const CLIENT_LEFT: &str = "client-left";
/// Most starts have their turn before the first ping.
const PING_PAUSE: Duration = Duration::from_secs(2);
/// A false alarm lets a whole class start at once.
const PING_TIMEOUT: Duration = Duration::from_secs(7);
const PAUSE: Duration = Duration::from_millis(100);
