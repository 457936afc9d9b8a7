//! The workaround for desktops that lose their input focus at a resume.

use std::time::Duration;

use anyhow::Result;
use proto::SessionId;
use x11rb::CURRENT_TIME;
use x11rb::protocol::xproto::{AtomEnum, ConnectionExt as _, InputFocus};
use x11rb::rust_connection::RustConnection;

use super::nx_options::NxOptions;
use crate::x11::{root_of, with_display};

/// Gives the focus back to the active window, once the client of a resume has connected. Until then, the display does
/// not answer.
///
/// x2goagent creates its keyboard anew for a browser, and for a client with another keyboard type. That resets the focus
/// without an event, so the window manager does not notice.
///
/// Symptom: after a resume, keys go to the window under the pointer instead of the active one. Affects x2goagent 3.5.99.
pub(crate) fn restore(session: &SessionId) -> Result<()> {
    let Some(options) = NxOptions::read(session) else {
        return Ok(());
    };
    with_display(
        format!(":{}", options.display),
        CLIENT_TIMEOUT,
        focus_active_window,
    )
}

fn focus_active_window(x: &RustConnection) -> Result<()> {
    let root = root_of(x)?;
    let name = x.intern_atom(false, b"_NET_ACTIVE_WINDOW")?.reply()?.atom;
    let property = x
        .get_property(false, root, name, AtomEnum::WINDOW, 0, 1)?
        .reply()?;
    let active = property.value32().and_then(|mut windows| windows.next());
    if let Some(active @ 1..) = active
        && x.get_input_focus()?.reply()?.focus == u32::from(InputFocus::POINTER_ROOT)
    {
        x.set_input_focus(InputFocus::POINTER_ROOT, active, CURRENT_TIME)?
            .check()?;
    }
    Ok(())
}

/// x2goagent waits as long for its client.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
