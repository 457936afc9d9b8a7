//! The process for one browser: attaches to the owner of the desktop, and runs the relay.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;

use anyhow::{Context as _, Result, bail};
use proto::SessionId;
use proto::screen::{PROGRAM, Report, SILENCE_TIMEOUT, ScreenRequest, ScreenSession};
use tokio::net::UnixStream;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::commands::user_command;
use super::crash::has_crashed;
use super::link::{Endpoints, OwnerCommand, OwnerLink, OwnerStatus};
use super::relay::Relay;
use super::runtime_dir::RuntimeDir;
use super::session::{NotInstalled, is_ending, own_sessions};
use super::supervisor;

/// Returns when the session is suspended or has ended, or the browser is gone.
pub(super) async fn run(stop: CancellationToken) -> Result<()> {
    let mut owner = None;
    let mut session = None;
    let shown = stop
        .run_until_cancelled(Box::pin(show(&mut owner, &mut session)))
        .await;
    if let (None, Some(owner)) = (&shown, &mut owner) {
        owner.send(&OwnerCommand::Suspend).await;
    }
    if let Some(report) = session.as_ref().and_then(supervisor::read_report) {
        writeln!(io::stderr(), "{report}")?;
    }
    // Any step can be the first to fail after a crash.
    if session.as_ref().is_some_and(has_crashed) {
        writeln!(io::stderr(), "{}", Report::Crashed)?;
        bail!("x2goagent or KDrive has crashed or was killed");
    }
    shown.context("the connection was stopped on the server")?
}

/// Sets `owner` and `session` as soon as they are known.
async fn show(owner: &mut Option<OwnerLink>, session: &mut Option<SessionId>) -> Result<()> {
    let bytes = timeout(SILENCE_TIMEOUT, spawn_blocking(read_request)).await;
    let bytes = bytes.context("no request has arrived")???;
    let request = ScreenRequest::from_bytes(&bytes)?;
    if let ScreenSession::Resume(record) = &request.session {
        *session = Some(record.id.clone());
    }
    let runtime_dir = RuntimeDir::open()?;
    for _ in 0..MAX_OWNERS {
        let lock = runtime_dir.lock().await?;
        let uncounted = uncounted_sessions(&request);
        if !uncounted.is_empty() {
            return report(&Report::Found(uncounted));
        }
        let owner = owner.insert(find_owner(&runtime_dir, &request, lock).await?);
        owner.send(&OwnerCommand::Show(bytes.clone())).await;
        match wait_for_answer(owner).await? {
            Some(OwnerStatus::Ready(endpoints)) => {
                *session = SessionId::parse(&endpoints.session).ok();
                return serve(owner, endpoints, request).await;
            }
            Some(OwnerStatus::Taken) => return report(&Report::Taken),
            // Unless that fails, the owner was just leaving.
            last => finish(last)?,
        }
    }
    bail!("the process that shows the desktop keeps ending")
}

fn read_request() -> Result<Vec<u8>> {
    let mut input = io::stdin();
    let mut length = [0; 2];
    input.read_exact(&mut length).context("no request")?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    input.read_exact(&mut bytes).context("no request")?;
    Ok(bytes)
}

/// Returns the sessions that have appeared since the broker has decided on a new one, as after a double click.
fn uncounted_sessions(request: &ScreenRequest) -> Vec<SessionId> {
    if !matches!(request.session, ScreenSession::Start(..)) {
        return Vec::new();
    }
    let mut sessions = own_sessions();
    sessions.retain(|session| !request.known.contains(session) && !is_ending(session));
    sessions
}

/// Connects to the owner of the desktop, or starts one. That keeps the lock until others can find it.
async fn find_owner(
    runtime_dir: &RuntimeDir,
    request: &ScreenRequest,
    lock: File,
) -> Result<OwnerLink> {
    if let ScreenSession::Resume(record) = &request.session
        && let Some(stream) = runtime_dir.connect(&record.id).await
    {
        return Ok(OwnerLink::new(stream));
    }
    let (own_end, other_end) = UnixStream::pair()?;
    let mut start = user_command("/usr/bin/setsid");
    start.arg("--fork").arg(PROGRAM).arg("--own");
    start
        .stdin(OwnedFd::from(other_end.into_std()?))
        .stdout(lock);
    start.status().await.context("setsid can't be started")?;
    Ok(OwnerLink::new(own_end))
}

/// Returns the first status other than [`OwnerStatus::InUse`].
async fn wait_for_answer(owner: &mut OwnerLink) -> Result<Option<OwnerStatus>> {
    loop {
        match owner.receive().await? {
            Some(OwnerStatus::InUse) => {
                report(&Report::InUse)?;
                let answer = spawn_blocking(|| io::stdin().read_exact(&mut [0]));
                let answer = timeout(SILENCE_TIMEOUT, answer).await;
                answer.context("the broker does not answer")???;
                owner.send(&OwnerCommand::GoOn).await;
            }
            other => return Ok(other),
        }
    }
}

async fn serve(owner: &mut OwnerLink, endpoints: Endpoints, request: ScreenRequest) -> Result<()> {
    let started = timeout(
        SILENCE_TIMEOUT,
        spawn_blocking(move || Relay::start(endpoints, request)),
    )
    .await;
    let mut relay = started.context("the session's display does not answer")???;
    loop {
        tokio::select! {
            biased;
            status = owner.receive() => {
                return finish(Some(status?.context("the process that shows the desktop has ended")?));
            }
            heard = timeout(SILENCE_TIMEOUT, relay.heard.changed()) => {
                if !matches!(heard, Ok(Ok(()))) {
                    bail!("the connection to the screen was lost");
                }
            }
        }
    }
}

/// Passes the owner's last status on.
fn finish(status: Option<OwnerStatus>) -> Result<()> {
    match status {
        Some(OwnerStatus::Replaced) => Ok(writeln!(io::stderr(), "{}", Report::Replaced)?),
        Some(OwnerStatus::Hangs) => {
            writeln!(io::stderr(), "{}", Report::Hangs)?;
            bail!("the session does not respond")
        }
        Some(OwnerStatus::NotInstalled) => {
            writeln!(io::stderr(), "{}", Report::NotInstalled)?;
            bail!(NotInstalled)
        }
        Some(OwnerStatus::Failed(why)) => bail!(why),
        Some(
            OwnerStatus::Ended | OwnerStatus::InUse | OwnerStatus::Taken | OwnerStatus::Ready(_),
        )
        | None => Ok(()),
    }
}

fn report(report: &Report) -> Result<()> {
    Ok(writeln!(io::stdout(), "{report}")?)
}

/// One owner may be leaving, and its successor may be replaced at once by another tab.
const MAX_OWNERS: usize = 3;

#[cfg(test)]
mod tests {
    use super::{OwnerLink, OwnerStatus, finish, wait_for_answer};

    #[tokio::test]
    async fn only_a_failure_of_the_owner_fails_the_connection() {
        for (last, expected) in [
            (None, Ok(())),
            (Some(OwnerStatus::Ended), Ok(())),
            (Some(OwnerStatus::Replaced), Ok(())),
            (
                Some(OwnerStatus::Hangs),
                Err("the session does not respond"),
            ),
            (
                Some(OwnerStatus::Failed("disk full".to_owned())),
                Err("disk full"),
            ),
        ] {
            let (mut own, mut owner) = OwnerLink::pair();
            if let Some(status) = last {
                owner.send(&status).await;
            }
            drop(owner);
            let finished = finish(wait_for_answer(&mut own).await.unwrap());
            assert_eq!(
                finished.map_err(|error| error.to_string()),
                expected.map_err(str::to_owned)
            );
        }
    }

    #[tokio::test]
    async fn unknown_status_is_blamed_on_another_version() {
        let (mut own, mut owner) = OwnerLink::pair();
        owner.send(&"OfLaterVersion").await;
        let error = wait_for_answer(&mut own).await.err().unwrap();
        assert!(error.to_string().contains("another version"), "{error}");
    }
}
