//! The workaround for the logo that hides a desktop which is ready.

use x11rb::protocol::xproto::{ConnectionExt as _, Window};
use x11rb::rust_connection::RustConnection;

/// x2goagent removes its logo after some seconds, or when a window is reparented. An attempt that fails is enough.
///
/// Symptom: the first windows appear seconds late, unless a window manager frames them. Affects x2goagent 3.5.99.
pub(crate) fn remove_splash(session: &RustConnection, root: Window) {
    if let Ok(request) = session.reparent_window(root, root, 0, 0) {
        let _is_refused = request.check();
    }
}
