//! The workarounds for desktops that keep their size.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use x11rb::errors::ReplyError;
use x11rb::protocol::xproto::{
    CONFIGURE_NOTIFY_EVENT, ConfigureNotifyEvent, ConnectionExt as _, EventMask, Window,
};
use x11rb::rust_connection::RustConnection;

use crate::x11::root_of;

/// Tells x2goagent that the screen has changed, whereupon it gives the desktop the size of its window.
///
/// It usually does that when the window changes. But a resume on a screen that is smaller than the desktop turns that off
/// for the rest of the session.
///
/// Symptom: the desktop no longer follows the browser's window. Affects x2goagent 3.5.99.
pub(crate) fn announce_size(x: &RustConnection, root: Window) -> Result<(), ReplyError> {
    let screen = x.get_geometry(root)?.reply()?;
    let event = ConfigureNotifyEvent {
        response_type: CONFIGURE_NOTIFY_EVENT,
        event: root,
        window: root,
        width: screen.width,
        height: screen.height,
        ..ConfigureNotifyEvent::default()
    };
    x.send_event(false, root, EventMask::STRUCTURE_NOTIFY, event)?
        .check()
}

/// Announces the size of `screen` again until `desktop` has it. Blocks.
///
/// x2goagent drops a resize while a program has grabbed the server, as screen savers and window managers do. Our query
/// of the desktop's size waits for the end of that grab.
///
/// Symptom: now and then, a resumed or resized desktop keeps its old size. Affects x2goagent 3.5.99.
pub(crate) fn repeat_until_resized(
    screen: &RustConnection,
    desktop: &RustConnection,
) -> Result<()> {
    let geometry = |x: &RustConnection| {
        let root = root_of(x)?;
        anyhow::Ok(x.get_geometry(root)?.reply()?)
    };
    for _ in 0..MAX_REPEATS {
        thread::sleep(RESIZE_TIME);
        let found = geometry(desktop)?;
        let wanted = geometry(screen)?;
        if (found.width, found.height) == (wanted.width, wanted.height) {
            break;
        }
        announce_size(screen, wanted.root)?;
    }
    Ok(())
}

/// x2goagent waits half a second for further changes of its window.
const RESIZE_TIME: Duration = Duration::from_secs(1);
/// Each repeat can meet another grab.
const MAX_REPEATS: usize = 5;
