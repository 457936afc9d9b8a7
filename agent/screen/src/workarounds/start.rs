//! The workaround for starts that x2gocleansessions gives up.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use proto::screen::ScreenRequest;
use tokio::process::Child;
use tokio::time::Instant;

use crate::session::Session;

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
