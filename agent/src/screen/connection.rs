//! The process for one browser: attaches to the owner of the desktop, and carries VNC.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::thread;

use anyhow::{Context as _, Result, bail};
use proto::SessionId;
use proto::screen::{PROGRAM, Report, SILENCE_LIMIT, ScreenRequest, ScreenSession};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::clipboard::Clipboard;
use super::commands::command;
use super::input::{self, Action};
use super::keymap::Keymap;
use super::link::{Link, Order, Place, Status};
use super::rendezvous::Rendezvous;
use super::session::{connect_x, own_sessions};
use super::window::size_of;

/// Returns when the session is suspended or has ended, or the browser is gone.
pub(super) async fn run(stop: CancellationToken) -> Result<()> {
    let mut owner = None;
    let shown = stop.run_until_cancelled(Box::pin(show(&mut owner))).await;
    if let (None, Some(owner)) = (&shown, &mut owner) {
        owner.send(&Order::Suspend).await;
    }
    shown.context("the connection was stopped on the server")?
}

async fn show(owner: &mut Option<Link>) -> Result<()> {
    let bytes = timeout(SILENCE_LIMIT, spawn_blocking(read_request)).await;
    let bytes = bytes.context("no request has arrived")???;
    let request = ScreenRequest::from_bytes(&bytes)?;
    let rendezvous = Rendezvous::open()?;
    for _ in 0..MAX_OWNERS {
        let lock = rendezvous.lock().await?;
        let uncounted = uncounted_sessions(&request);
        if !uncounted.is_empty() {
            return report(&Report::Found(uncounted));
        }
        let owner = owner.insert(find_owner(&rendezvous, &request, lock).await?);
        owner.send(&Order::Show(bytes.clone())).await;
        if let Some(place) = wait_until_ready(owner).await? {
            return serve(owner, place, request).await;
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
    let (ScreenSession::Start(_), Some(known)) = (&request.session, &request.known) else {
        return Vec::new();
    };
    let mut sessions = own_sessions();
    sessions.retain(|session| !known.contains(session));
    sessions
}

/// Connects to the owner of the desktop, or starts one. That keeps the lock until others can find it.
async fn find_owner(rendezvous: &Rendezvous, request: &ScreenRequest, lock: File) -> Result<Link> {
    if let ScreenSession::Resume(record) = &request.session
        && let Some(stream) = rendezvous.connect(&record.id).await
    {
        return Ok(Link::new(stream));
    }
    let (own_end, other_end) = UnixStream::pair()?;
    let mut start = command("setsid");
    start.arg("--fork").arg(PROGRAM).arg("--own");
    start
        .stdin(OwnedFd::from(other_end.into_std()?))
        .stdout(lock);
    start.status().await.context("setsid can't be started")?;
    Ok(Link::new(own_end))
}

/// Returns None if the owner was just leaving.
async fn wait_until_ready(owner: &mut Link) -> Result<Option<Place>> {
    loop {
        match owner.receive().await? {
            Some(Status::InUse) => {
                report(&Report::InUse)?;
                let answer = spawn_blocking(|| io::stdin().read_exact(&mut [0]));
                let answer = timeout(SILENCE_LIMIT, answer).await;
                answer.context("the broker does not answer")???;
                owner.send(&Order::GoOn).await;
            }
            Some(Status::Ready(place)) => return Ok(Some(place)),
            last => return finish(last).map(|()| None),
        }
    }
}

async fn serve(owner: &mut Link, place: Place, request: ScreenRequest) -> Result<()> {
    let started = timeout(
        SILENCE_LIMIT,
        spawn_blocking(move || relay(&place, &request)),
    )
    .await;
    let mut browser = started.context("the session's display does not answer")???;
    loop {
        tokio::select! {
            biased;
            status = owner.receive() => {
                return finish(Some(status?.context("the process that shows the desktop has ended")?));
            }
            heard = timeout(SILENCE_LIMIT, browser.changed()) => {
                if !matches!(heard, Ok(Ok(()))) {
                    bail!("the connection to the screen was lost");
                }
            }
        }
    }
}

/// Passes the owner's last status on.
fn finish(status: Option<Status>) -> Result<()> {
    match status {
        Some(Status::Replaced) => Ok(writeln!(io::stderr(), "{}", Report::Replaced)?),
        Some(Status::Hangs) => {
            writeln!(io::stderr(), "{}", Report::Hangs)?;
            bail!("the session does not respond")
        }
        Some(Status::Failed(why)) => bail!(why),
        Some(Status::Ended | Status::InUse | Status::Ready(_)) | None => Ok(()),
    }
}

fn report(report: &Report) -> Result<()> {
    Ok(writeln!(io::stdout(), "{report}")?)
}

/// Announces the session, and starts the threads that copy VNC. The result changes with each message of the browser,
/// and closes with the connection. Blocks.
fn relay(place: &Place, request: &ScreenRequest) -> Result<watch::Receiver<()>> {
    let mut keymap = Keymap::new(&place.session_display, &place.screen)?;
    let clipboard = Clipboard::start(connect_x(&place.session_display)?)?;
    let allows_paste = request.clipboard.allows_paste;
    // The screen may have been made for another browser.
    let is_resized = size_of(&place.screen.connect_x()?)? != request.size;
    let new_size = is_resized.then_some(request.size);
    let to_vnc = place.screen.connect_vnc()?;
    let mut from_vnc = to_vnc.try_clone()?;
    report(&Report::Shows(SessionId::parse(&place.session)?))?;
    // Unlike standard output, a file has no line buffer.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (heard, browser) = watch::channel(());
    thread::spawn(move || {
        // Not `io::copy`: splice(2) locks the pipe while it waits, so that sshd can't read what is in it.
        let mut buffer = vec![0; 64 * 1024];
        while let n_read @ 1.. = from_vnc.read(&mut buffer)? {
            output.write_all(buffer.get(..n_read).unwrap_or_default())?;
        }
        io::Result::Ok(())
    });
    thread::spawn(move || {
        input::forward(io::stdin().lock(), to_vnc, new_size, |action| {
            heard.send_replace(());
            // Without a change of the map, the keys of the layout still arrive.
            let _failed = match action {
                Action::Key(keysym) => keymap.provide(keysym),
                Action::Paste(text) if allows_paste => clipboard.set(text),
                Action::Paste(_) | Action::Other => Ok(()),
            };
        })
    });
    Ok(browser)
}

/// One owner may be leaving, and its successor may be replaced at once by another tab.
const MAX_OWNERS: usize = 3;
