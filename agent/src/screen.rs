//! `x2gobroker-screen`: shows an X2Go session to a browser. A broker starts it through sshd, as the user.
//!
//! It takes the part of X2Go Client on the server itself: it starts or resumes the session, and runs nxproxy on the
//! display of a private VNC server. Standard input and output carry VNC, see [`proto::screen`]. When the program ends,
//! x2goagent suspends the session, as it does when X2Go Client loses its connection.

mod clipboard;
mod commands;
mod input;
mod keymap;
mod session;
mod vnc_server;
mod window;

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use proto::screen::{SILENCE_LIMIT, STARTED, ScreenRequest};
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use clipboard::Clipboard;
pub(crate) use commands::missing_program;
use input::Action;
use keymap::Keymap;
use session::Session;
use vnc_server::VncServer;
use window::Fit;

/// Connect an X2Go session to a browser. Brokers start this program over SSH; it is not intended to
/// be run manually.
#[derive(Debug, Parser)]
#[command(name = "x2gobroker-screen", version = runtime::version())]
struct Options {}

pub fn main() -> ExitCode {
    Options::parse();
    let shown = runtime::process::run(async |stop| {
        let shown = stop.run_until_cancelled(Box::pin(show())).await;
        shown.context("the connection was stopped on the server")?
    });
    runtime::process::finish("x2gobroker-screen", shown.map(|()| String::new()))
}

/// Returns when the session is suspended or has ended, or the browser is gone.
async fn show() -> Result<()> {
    let request = timeout(SILENCE_LIMIT, spawn_blocking(read_request)).await;
    let request = request.context("no request has arrived")???;
    // A start takes seconds, so both run at once. It is not abandoned halfway, which would leave x2goagent waiting.
    let (vnc, session) = tokio::join!(VncServer::start(&request), Session::prepare(&request));
    let vnc = vnc?;
    let mut session = session?;
    let mut fit = window::keep_fitted(vnc.connect_x()?)?;
    let mut proxy = attach(&session, &vnc, &mut fit).await?;
    session.begin(&request).await?;

    let mut browser = relay(&session, &vnc, request.clipboard.allows_paste)?;
    loop {
        tokio::select! {
            _ = proxy.wait() => return Ok(()),
            heard = timeout(SILENCE_LIMIT, browser.changed()) => match heard {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => {
                    // If this fails, x2goserver notices the suspension by itself.
                    let _failed = session.suspend(proxy).await;
                    bail!("the connection to the screen was lost");
                }
            },
            () = window::has_wrong_size(&mut fit) => {
                session.suspend_and_resume(&request).await?;
                drop(proxy);
                proxy = attach(&session, &vnc, &mut fit).await?;
            }
        }
    }
}

fn read_request() -> Result<ScreenRequest> {
    let mut input = io::stdin();
    let mut length = [0; 2];
    input.read_exact(&mut length).context("no request")?;
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    input.read_exact(&mut bytes).context("no request")?;
    Ok(ScreenRequest::from_bytes(&bytes)?)
}

/// Starts nxproxy, and returns it when the window of the session is on the screen.
async fn attach(
    session: &Session,
    vnc: &VncServer,
    fit: &mut watch::Receiver<Fit>,
) -> Result<Child> {
    let attached = async {
        fit.wait_for(|fit| *fit == Fit::NoWindow).await?;
        let mut proxy = session.start_proxy(vnc)?;
        tokio::select! {
            shown = fit.wait_for(|fit| *fit != Fit::NoWindow) => drop(shown?),
            _ = proxy.wait() => bail!("nxproxy can't show the session: {}", session::proxy_error(vnc)),
        }
        Ok(proxy)
    };
    let attached = timeout(WINDOW_LIMIT, attached).await;
    attached.context("the session opens no window")?
}

/// Announces the session, and starts the threads that copy VNC. The result changes with each message of the browser,
/// and closes with the connection.
fn relay(session: &Session, vnc: &VncServer, allows_paste: bool) -> Result<watch::Receiver<()>> {
    let mut keymap = Keymap::new(session, vnc)?;
    let clipboard = Clipboard::start(session.connect_x()?)?;
    // Unlike standard output, a file has no line buffer.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    writeln!(output, "{STARTED}{}", session.id)?;
    let to_vnc = vnc.socket.try_clone()?;
    let mut from_vnc = vnc.socket.try_clone()?;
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
        input::forward(io::stdin().lock(), to_vnc, |action| {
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

/// x2goagent waits as long for nxproxy.
const WINDOW_LIMIT: Duration = Duration::from_secs(60);
