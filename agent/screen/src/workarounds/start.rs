//! The workarounds for starts that x2gocleansessions gives up.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use agent::config::SESSIONS_SOCKET;
use agent::service::local_starts::{CONNECTION_TIMEOUT, SOCKET_NAME};
use anyhow::{Result, bail};
use proto::screen::ScreenRequest;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::time::{Instant, sleep, timeout};

use crate::processes::is_running;
use crate::session::Session;

/// Prints a line when the process `script` may start a session, and keeps its turn until it ends. Without an agent, it
/// fails at once, and the script goes on.
pub(crate) async fn hold_turn(script: u32) -> Result<()> {
    let turn = async {
        let socket = Path::new(SESSIONS_SOCKET).with_file_name(SOCKET_NAME);
        let mut agent = UnixStream::connect(socket).await?;
        agent.read_u8().await?;
        writeln!(io::stdout())?;
        let _closed = agent.read_u8().await;
        Ok(())
    };
    let end_of_script = async {
        while is_running(script) {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        result = timeout(CONNECTION_TIMEOUT, turn) => result?,
        () = end_of_script => Ok(()),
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
const PAUSE: Duration = Duration::from_millis(100);
