//! The workaround for desktops that keep their size.

use x11rb::errors::ReplyError;
use x11rb::protocol::xproto::{
    CONFIGURE_NOTIFY_EVENT, ConfigureNotifyEvent, ConnectionExt as _, EventMask, Window,
};
use x11rb::rust_connection::RustConnection;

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
