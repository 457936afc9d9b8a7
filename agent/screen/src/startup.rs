//! Notices the first window of a desktop, so that the broker can tell a quick logout from a broken start.

use std::io::{self, Write as _};
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use proto::screen::Report;
use proto::{SessionId, SessionKind};
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{
    ChangeWindowAttributesAux, ConnectionExt as _, EventMask, MapState, Window, WindowClass,
};
use x11rb::rust_connection::RustConnection;

use crate::session_id::own_name;
use crate::workarounds::splash::remove_splash;
use crate::x11::{root_of, with_display};

/// Dropping it writes [`Report::Started`] if the desktop has shown a window.
pub(super) struct StartupWatch(Receiver<Result<()>>);

impl StartupWatch {
    pub(super) fn start(session: RustConnection) -> Self {
        let (sender, result) = sync_channel(1);
        thread::spawn(move || sender.send(wait_for_window(&session)));
        Self(result)
    }
}

impl Drop for StartupWatch {
    fn drop(&mut self) {
        if matches!(self.0.try_recv(), Ok(Ok(()))) {
            let _broker_is_gone = writeln!(io::stderr(), "{}", Report::Started);
        }
    }
}

/// Watches the start of a desktop for a client that is no browser, only to remove x2goagent's logo.
pub(super) fn remove_splash_of(session: &SessionId) -> Result<()> {
    let has_logo = |user: &_| session.kind(user) == Some(SessionKind::Desktop);
    let user = own_name().filter(has_logo);
    match user.and_then(|user| session.display(&user)) {
        Some(number) => with_display(format!(":{number}"), SPLASH_TIMEOUT, wait_for_window),
        None => Ok(()),
    }
}

/// Also removes x2goagent's logo, which would hide that window.
fn wait_for_window(x: &RustConnection) -> Result<()> {
    let root = root_of(x)?;
    let events = ChangeWindowAttributesAux::new().event_mask(EventMask::SUBSTRUCTURE_NOTIFY);
    x.change_window_attributes(root, &events)?;
    loop {
        let mut windows = x.query_tree(root)?.reply()?.children.into_iter();
        // A window may be gone by now.
        if windows.any(|window| is_visible(x, window).unwrap_or(false)) {
            remove_splash(x, root);
            return Ok(());
        }
        x.wait_for_event()?;
        while x.poll_for_event()?.is_some() {}
    }
}

pub(super) fn is_visible(x: &RustConnection, window: Window) -> Result<bool> {
    let attributes = x.get_window_attributes(window)?.reply()?;
    Ok(attributes.map_state == MapState::VIEWABLE
        && attributes.class == WindowClass::INPUT_OUTPUT
        && x.get_geometry(window)?.reply()?.width > MAX_HELPER_WIDTH)
}

/// Toolkits and window managers keep tiny windows for their own use.
const MAX_HELPER_WIDTH: u16 = 10;
/// Enough for a client to connect over a slow line. After that, the logo soon goes by itself.
const SPLASH_TIMEOUT: Duration = Duration::from_secs(15);
