//! The workaround for KDrive's crash at the end of a connection.
//!
//! When its client leaves, KDrive frees its pictures, also one that another thread is still sending. That thread then
//! writes to the freed memory.
//!
//! Symptom: a session with moving pictures crashes at a suspension, or at the next resume. Affects x2gokdrive 0.0.0.3.

use std::io::{self, Write as _};
use std::thread;
use std::time::Duration;

use agent::host::sockets::has_unsent_data;
use anyhow::{Context as _, Result};
use proto::SessionId;
use runtime::procfs::Status;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use x11rb::protocol::xproto::ConnectionExt as _;
use x11rb::rust_connection::RustConnection;

use super::nx_options::NxOptions;
use crate::session::{ClientState, agent_of};
use crate::session_id::is_kdrive;
use crate::x11::Display;

/// The X server of a session.
pub(crate) struct KDrive {
    pub(super) display: Display,
    pub(super) pid: i32,
    /// For its client.
    pub(super) port: u16,
}

/// Yields a connection that has grabbed the X server. No other program can draw until that is dropped.
pub(super) type PendingGrab = oneshot::Receiver<Result<RustConnection>>;

impl KDrive {
    pub(crate) fn find(session: &SessionId, display: Display) -> Result<Self> {
        let port = NxOptions::read_any(session).and_then(|options| options.port());
        let (port, server) = port
            .zip(agent_of(session))
            .context("the session has ended")?;
        let pid = server.pid.as_raw();
        Ok(Self { display, pid, port })
    }

    /// Another program's grab can delay this one for good.
    pub(super) fn request_grab(&self) -> PendingGrab {
        let display = self.display.clone();
        let grab = move || {
            let x = display.connect()?;
            x.grab_server()?.check()?;
            Ok(x)
        };
        let (sender, grabbed) = oneshot::channel();
        thread::spawn(move || drop(sender.send(grab())));
        grabbed
    }

    /// Returns whether a thread is at work, or the client has yet to take some data.
    pub(super) fn is_busy(&self) -> bool {
        let threads = runtime::procfs::Process::new(self.pid).threads();
        let is_awake =
            |status: Status| status.field("State").is_some_and(|it| !it.starts_with('S'));
        threads.filter_map(|thread| thread.status()).any(is_awake)
            || has_unsent_data(self.port).unwrap_or(false)
    }
}

/// Grabs the X server until the result is dropped, and returns when KDrive has sent its last picture.
pub(crate) async fn stop(session: &SessionId, display: Display) -> Result<RustConnection> {
    let kdrive = KDrive::find(session, display)?;
    let x = timeout(QUIET_TIMEOUT, kdrive.request_grab()).await???;
    let until = Instant::now() + QUIET_TIMEOUT;
    while kdrive.is_busy() && Instant::now() < until {
        sleep(PAUSE).await;
    }
    Ok(x)
}

/// For the hook of x2gosuspend-session. Prints a line when the suspension may go on, and returns when it is done.
pub(crate) async fn stop_until_suspended(session: &SessionId) -> Result<()> {
    let is_in_use = || ClientState::read(session) == ClientState::InUse;
    let options = NxOptions::read_any(session).filter(|_| is_kdrive(session) && is_in_use());
    let Some(options) = options else {
        return Ok(());
    };
    let _grab = stop(session, Display::of_user(&options.display.to_string())?).await?;
    writeln!(io::stdout())?;
    let until = Instant::now() + SUSPENSION_TIMEOUT;
    while is_in_use() && Instant::now() < until {
        sleep(PAUSE).await;
    }
    Ok(())
}

/// A client on this host takes the remaining pictures within milliseconds, and a lost one never.
const QUIET_TIMEOUT: Duration = Duration::from_secs(3);
/// x2gosuspend-session first unmounts the shared folders.
const SUSPENSION_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);
