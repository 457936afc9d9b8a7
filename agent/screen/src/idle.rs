//! The time since the last key or pointer event. x2goagent counts it for all kinds of client.

use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use x11rb::connection::Connection as _;
use x11rb::protocol::screensaver::query_info;

use crate::x11::Display;

/// Returns a line with the milliseconds.
pub(crate) fn time(display: String) -> Result<String> {
    let (sender, answer) = mpsc::channel();
    thread::spawn(move || sender.send(ask(&display)));
    let milliseconds = answer
        .recv_timeout(TIMEOUT)
        .context("the display does not answer")??;
    Ok(format!("{milliseconds}\n"))
}

fn ask(display: &str) -> Result<u32> {
    let connection = Display::of_user(display)?.connect()?;
    let screen = connection
        .setup()
        .roots
        .first()
        .context("the display has no screen")?;
    Ok(query_info(&connection, screen.root)?
        .reply()?
        .ms_since_user_input)
}

const TIMEOUT: Duration = Duration::from_secs(5);
