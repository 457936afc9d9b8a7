//! The process that has a desktop on a VNC server. Connections attach to it, and the newest one wins.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use proto::screen::{ScreenRequest, ScreenSession};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::link::{Endpoints, OwnerCommand, OwnerLink, OwnerStatus};
use super::presentation::Presentation;
use super::runtime_dir::{OwnerListener, RuntimeDir};
use super::session::{ClientState, Hangs, NotInstalled, Session, allowed_clipboard};
use super::sound::Sound;
use super::viewer::{Handover, Viewer};
use crate::workarounds::drawing;
use crate::workarounds::selections::hold_orphans;
use crate::workarounds::start::start_until_listed;

/// A session on a screen.
struct Desktop {
    /// The request of the newest connection.
    request: ScreenRequest,
    session: Session,
    proxy: Child,
    sound: Sound,
    presentation: Presentation,
}

#[derive(Debug, thiserror::Error)]
#[error("another client has the desktop")]
struct Taken;

/// Standard input is the socket of the first connection, and standard output the user's lock.
pub(super) async fn run(stop: CancellationToken) -> Result<()> {
    let first = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let lock = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut first = OwnerLink::new(UnixStream::from_std(first)?);
    let runtime_dir = RuntimeDir::open()?;
    let opening = async {
        let desktop = Desktop::open(&runtime_dir, &mut first).await?;
        let listener = runtime_dir.listen(&desktop.session.id)?;
        lock.unlock()?;
        anyhow::Ok((desktop, listener))
    };
    let (mut desktop, listener) = match Box::pin(opening).await {
        Ok(opened) => opened,
        Err(error) => {
            first.send(&status_of(&error)).await;
            return Ok(());
        }
    };
    first.send(&OwnerStatus::Ready(desktop.endpoints())).await;
    let mut viewer = Viewer::Attached(first);
    let served = Box::pin(desktop.serve(&listener, &mut viewer));
    let last = match stop.run_until_cancelled(served).await {
        Some(Err(error)) => status_of(&error),
        Some(Ok(last)) => last,
        None => OwnerStatus::Ended,
    };
    viewer.send(&last).await;
    // If this fails, x2goserver notices the suspension by itself. Until the end, new connections wait at the listener.
    let _failed = desktop.leave().await;
    let has_orphans =
        desktop.request.clipboard.allows_paste && !desktop.presentation.kind.is_kdrive();
    let display = has_orphans.then(|| desktop.session.display.clone());
    drop(desktop);
    drop(listener);
    if let Some(display) = display {
        if let Viewer::Attached(link) = &mut viewer {
            let _has_ended = timeout(REQUEST_TIMEOUT, link.receive::<OwnerCommand>()).await;
        }
        stop.run_until_cancelled(hold_orphans(display)).await;
    }
    Ok(())
}

impl Desktop {
    /// A start is not abandoned if the connection is lost, since that would leave x2goagent waiting.
    async fn open(runtime_dir: &RuntimeDir, first: &mut OwnerLink) -> Result<Self> {
        let mut request = read_request(first).await?;
        let reconnects = request.tab.reconnects;
        if let ScreenSession::Resume(record) = &request.session
            && reconnects
            && !ClientState::becomes_suspended(&record.id).await
        {
            bail!(Taken);
        }
        // First, so that no session is started or taken from its client without a screen to show it on.
        let mut presentation = Presentation::start(&request, runtime_dir.new_folder()?).await?;
        let (session, proxy) = match &request.session {
            ScreenSession::Start(_, program) => {
                let (session, proxy) =
                    start(program, &request, &mut presentation, runtime_dir).await?;
                request.clipboard = allowed_clipboard(&session.id, request.clipboard);
                (session, proxy)
            }
            ScreenSession::Resume(record) => {
                if ClientState::read(&record.id) != ClientState::Suspended {
                    ensure!(!reconnects, Taken);
                    first.send(&OwnerStatus::InUse).await;
                    let Some(OwnerCommand::GoOn) = first.receive().await? else {
                        bail!("the browser has left");
                    };
                }
                let mut session = Session::from_record(record, presentation.vnc.folder())?;
                let proxy = resume(&mut session, &request, &mut presentation).await?;
                Sound::new(runtime_dir, &session.id)
                    .provide(request.has_sound)
                    .await;
                (session, proxy)
            }
        };
        session.display.create_authority()?;
        session.display.set_layout(&request.keyboard).await?;
        presentation.verify_resizes(&session);
        Ok(Self {
            sound: Sound::new(runtime_dir, &session.id),
            request,
            session,
            proxy,
            presentation,
        })
    }

    /// Serves connections until the desktop is to be left. Returns what the last one is told.
    async fn serve(
        &mut self,
        listener: &OwnerListener,
        viewer: &mut Viewer,
    ) -> Result<OwnerStatus> {
        loop {
            tokio::select! {
                biased;
                _ = self.proxy.wait() => return Ok(OwnerStatus::Ended),
                accepted = listener.socket.accept() => {
                    if let Some(last) = self.accept(OwnerLink::new(accepted?.0), viewer).await {
                        return Ok(last);
                    }
                }
                () = viewer.wait_until_gone() => return Ok(OwnerStatus::Ended),
                () = self.presentation.wait_for_size_mismatch() => {
                    self.end_proxy().await?;
                    self.proxy = resume(&mut self.session, &self.request, &mut self.presentation).await?;
                }
            }
        }
    }

    /// Gives the desktop to a new connection. Returns a last status for the old one if the new one needs another owner.
    async fn accept(&mut self, mut new: OwnerLink, viewer: &mut Viewer) -> Option<OwnerStatus> {
        let request = read_request(&mut new).await.ok()?;
        let state = ClientState::read(&self.session.id);
        match viewer.choose((&self.request).into(), (&request).into(), state) {
            Handover::Accept => {}
            Handover::Refuse => {
                new.send(&OwnerStatus::Taken).await;
                return None;
            }
            Handover::AfterSuspension => return Some(OwnerStatus::Ended),
            Handover::WithNewRule => return Some(OwnerStatus::Replaced),
        }
        let prepared = tokio::select! {
            prepared = self.session.display.set_layout(&request.keyboard) => prepared,
            hangs = self.session.wait_until_hung() => Err(hangs.into()),
        };
        if let Err(error) = prepared {
            new.send(&status_of(&error)).await;
            return None;
        }
        self.sound.provide(request.has_sound).await;
        viewer.send(&OwnerStatus::Replaced).await;
        new.send(&OwnerStatus::Ready(self.endpoints())).await;
        *viewer = Viewer::Attached(new);
        self.request = request;
        None
    }

    fn endpoints(&self) -> Endpoints {
        Endpoints {
            session: self.session.id.to_string(),
            display: self.session.display.clone(),
            session_display: crate::previous_release::session_display(&self.session.display),
            screen: self.presentation.vnc.screen.clone(),
            sound: self.sound.socket(),
        }
    }

    /// Suspends the session, unless something else has ended nxproxy: another client may have the session by now.
    async fn leave(&mut self) -> Result<()> {
        if self.proxy.try_wait()?.is_none() {
            self.end_proxy().await?;
            self.session.record_suspension().await?;
        }
        Ok(())
    }

    async fn end_proxy(&mut self) -> Result<()> {
        if !self.presentation.kind.is_kdrive() {
            return Ok(self.proxy.kill().await?);
        }
        let Session { id, display, .. } = &self.session;
        let _grab_if_possible = drawing::stop(id, display.clone()).await;
        self.proxy.kill().await?;
        ClientState::becomes_suspended(id).await;
        Ok(())
    }
}

async fn read_request(link: &mut OwnerLink) -> Result<ScreenRequest> {
    let Some(OwnerCommand::Show(bytes)) = timeout(REQUEST_TIMEOUT, link.receive()).await?? else {
        bail!("no request has arrived");
    };
    let mut request = ScreenRequest::from_bytes(&bytes)?;
    if let ScreenSession::Resume(record) = &request.session {
        // At a resume, x2goagent would prefer the client's rule to the server's.
        request.clipboard = allowed_clipboard(&record.id, request.clipboard);
    }
    Ok(request)
}

async fn start(
    program: &str,
    request: &ScreenRequest,
    presentation: &mut Presentation,
    runtime_dir: &RuntimeDir,
) -> Result<(Session, Child)> {
    let folder = presentation.vnc.folder().to_owned();
    let (session, proxy) = start_until_listed(request, program, &folder, async |session| {
        let sound = Sound::new(runtime_dir, &session.id);
        tokio::join!(
            presentation.attach(session),
            sound.provide(request.has_sound)
        )
        .0
    })
    .await?;
    session
        .run_program(presentation.kind, program, &folder)
        .await?;
    Ok((session, proxy))
}

async fn resume(
    session: &mut Session,
    request: &ScreenRequest,
    presentation: &mut Presentation,
) -> Result<Child> {
    let hung = session.wait_until_hung();
    let gone = session.wait_until_gone();
    let resumed = async {
        session.resume(request, presentation.vnc.folder()).await?;
        presentation.reattach(session).await
    };
    tokio::select! {
        proxy = resumed => proxy,
        hangs = hung => Err(hangs.into()),
        () = gone => bail!("the session has ended"),
    }
}

fn status_of(error: &anyhow::Error) -> OwnerStatus {
    if error.is::<Hangs>() {
        return OwnerStatus::Hangs;
    }
    if error.is::<NotInstalled>() {
        return OwnerStatus::NotInstalled;
    }
    if error.is::<Taken>() {
        return OwnerStatus::Taken;
    }
    OwnerStatus::Failed(format!("{error:#}"))
}

/// A connection sends its request at once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::{Hangs, OwnerCommand, OwnerLink, OwnerStatus, Taken, read_request, status_of};

    #[tokio::test(start_paused = true)]
    async fn connection_without_a_valid_request_does_not_hold_the_owner() {
        for first in [
            None,
            Some(OwnerCommand::GoOn),
            Some(OwnerCommand::Show(vec![0xff])),
        ] {
            let (mut own, mut other) = OwnerLink::pair();
            if let Some(command) = first {
                other.send(&command).await;
            }
            assert!(read_request(&mut own).await.is_err());
        }
    }

    #[test]
    fn cause_of_a_failure_reaches_the_connection() {
        let status = |cause: anyhow::Error| status_of(&cause.context("no resume"));
        assert!(matches!(status(Hangs.into()), OwnerStatus::Hangs));
        assert!(matches!(status(Taken.into()), OwnerStatus::Taken));
        let other = status(anyhow::anyhow!("disk full"));
        assert!(matches!(other, OwnerStatus::Failed(why) if why == "no resume: disk full"));
    }
}
