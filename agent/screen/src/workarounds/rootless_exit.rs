//! Keeps x2goagent from ending a rootless session by itself.
//!
//! It does that 30 s after a window is destroyed while no other is mapped, even an invisible one, and whatever programs are
//! still connected. Only its command line can turn this off.
//!
//! Symptom: an application's session ends 30 s after its splash screen, or after its program has handed over. Affects
//! x2goagent 3.5.99.

use std::time::Duration;

use anyhow::Result;
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{ConnectionExt as _, CreateWindowAux, Window, WindowClass};
use x11rb::rust_connection::RustConnection;
use x11rb::{COPY_DEPTH_FROM_PARENT, COPY_FROM_PARENT};

use crate::x11::root_of;

/// How long a session without windows can do without a placeholder, with a margin for a busy server.
pub(crate) const SAFE_TIME: Duration = Duration::from_secs(10);

/// Maps a single pixel outside the screen, which window managers ignore.
pub(crate) fn map_placeholder(x: &RustConnection) -> Result<Window> {
    let window = x.generate_id()?;
    x.create_window(
        COPY_DEPTH_FROM_PARENT,
        window,
        root_of(x)?,
        -100,
        -100,
        1,
        1,
        0,
        WindowClass::INPUT_OUTPUT,
        COPY_FROM_PARENT,
        &CreateWindowAux::new().override_redirect(1),
    )?;
    x.map_window(window)?.check()?;
    Ok(window)
}
