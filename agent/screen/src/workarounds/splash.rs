//! The workaround for the logo that hides a desktop which is ready.

use std::time::Duration;

use anyhow::Result;
use proto::{SessionId, SessionKind};
use x11rb::protocol::xproto::{ConnectionExt as _, Window};
use x11rb::rust_connection::RustConnection;

use super::nx_options::NxOptions;
use crate::session_id::own_name;
use crate::startup::wait_for_window;
use crate::x11::with_display;

/// For clients other than browsers, whose connection does this itself. Only desktops on x2goagent have the logo.
pub(crate) fn remove_at_first_window(session: &SessionId) -> Result<()> {
    let kind = own_name().and_then(|user| session.kind(&user));
    match NxOptions::read(session).filter(|_| kind == Some(SessionKind::Desktop)) {
        Some(options) => with_display(format!(":{}", options.display), TIMEOUT, wait_for_window),
        None => Ok(()),
    }
}

/// x2goagent removes its logo after some seconds, or when a window is reparented. An attempt that fails is enough.
///
/// Symptom: the first windows appear seconds late, unless a window manager frames them. Affects x2goagent 3.5.99.
pub(crate) fn remove_splash(session: &RustConnection, root: Window) {
    if let Ok(request) = session.reparent_window(root, root, 0, 0) {
        let _is_refused = request.check();
    }
}

/// Enough for a client to connect over a slow line. After that, the logo soon goes by itself.
const TIMEOUT: Duration = Duration::from_secs(15);
