//! The time since the last key or pointer event. x2goagent counts it for all kinds of client.

use std::time::Duration;

use anyhow::{Context as _, Result};
use x11rb::connection::Connection as _;
use x11rb::protocol::screensaver::query_info;
use x11rb::rust_connection::RustConnection;

use crate::x11::with_display;

/// Returns a line with the milliseconds.
pub(crate) fn time(display: String) -> Result<String> {
    let milliseconds = with_display(display, TIMEOUT, ask)?;
    Ok(format!("{milliseconds}\n"))
}

fn ask(connection: &RustConnection) -> Result<u32> {
    let screen = connection
        .setup()
        .roots
        .first()
        .context("the display has no screen")?;
    Ok(query_info(connection, screen.root)?
        .reply()?
        .ms_since_user_input)
}

const TIMEOUT: Duration = Duration::from_secs(5);
