//! A window manager that keeps the window of the session as large as the screen, which the browser resizes.
//!
//! Without a window manager, x2goagent would switch to full screen, and stay so in X2Go Client.

use std::future::pending;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use proto::SessionKind;
use proto::screen::Size;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;
use x11rb::connection::Connection as _;
use x11rb::errors::ReplyError;
use x11rb::protocol::Event;
use x11rb::protocol::xproto::{
    CONFIGURE_NOTIFY_EVENT, ChangeWindowAttributesAux, ConfigureNotifyEvent, ConfigureWindowAux,
    ConnectionExt as _, EventMask, Window, WindowClass,
};
use x11rb::rust_connection::RustConnection;

use crate::workarounds::resize::{announce_size, repeat_until_resized};
use crate::x11::{Display, root_of};

/// How the window of the session fits the screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    NoWindow,
    Fits,
    /// x2goagent takes the size of the screen only when it is resumed, as in its full screen mode.
    WrongSize,
}

/// Starts a thread that resizes the window with the screen, until the display is closed.
pub(super) fn keep_fitted(x: RustConnection, kind: SessionKind) -> Result<watch::Receiver<Fit>> {
    let root = root_of(&x)?;
    let events = EventMask::STRUCTURE_NOTIFY
        | EventMask::SUBSTRUCTURE_NOTIFY
        | EventMask::SUBSTRUCTURE_REDIRECT;
    let attributes = ChangeWindowAttributesAux::new().event_mask(events);
    x.change_window_attributes(root, &attributes)?.check()?;
    let (report, fits) = watch::channel(Fit::NoWindow);
    thread::spawn(move || {
        let mut desktop = None;
        while let Ok(event) = x.wait_for_event() {
            match event {
                Event::MapRequest(it) if desktop.is_none() && is_visible(&x, it.window) => {
                    let _has_gone =
                        fit(&x, root, it.window).and_then(|_| x.map_window(it.window)?.check());
                }
                Event::MapNotify(it) if desktop.is_none() && is_visible(&x, it.window) => {
                    desktop = Some(it.window);
                }
                // The client of KDrive asks for the size of each picture, also of an outdated one. Without an answer, it
                // would take the request as granted, and resize the session.
                Event::ConfigureRequest(it) if kind.is_kdrive() && desktop == Some(it.window) => {
                    let _has_gone = refuse_request(&x, it.window);
                    continue;
                }
                Event::UnmapNotify(it) if desktop == Some(it.window) => desktop = None,
                Event::ConfigureNotify(it)
                    if !event.sent_event() && (it.window == root || desktop == Some(it.window)) => {
                }
                _ => continue,
            }
            // The window may be gone already.
            let fit = desktop.and_then(|window| fit(&x, root, window).ok());
            if fit == Some(Fit::Fits) {
                let _is_closed = announce_size(&x, root);
            }
            report.send_replace(fit.unwrap_or(Fit::NoWindow));
        }
    });
    Ok(fits)
}

/// Starts a thread that makes sure that the desktop follows its window, until either display is closed.
pub(super) fn verify_resizes(screen: Display, desktop: Display, mut fit: watch::Receiver<Fit>) {
    let runtime = Handle::current();
    thread::spawn(move || -> Result<()> {
        let (screen, desktop) = (screen.connect()?, desktop.connect()?);
        loop {
            let fits = *fit.borrow_and_update() == Fit::Fits;
            if fits {
                repeat_until_resized(&screen, &desktop)?;
            }
            runtime.block_on(fit.changed())?;
        }
    });
}

/// Returns the size of a screen when this connection was opened.
pub(super) fn size_of(x: &RustConnection) -> Result<Size> {
    let screen = x.setup().roots.first().context("no screen")?;
    Ok(Size::nearest(
        screen.width_in_pixels.into(),
        screen.height_in_pixels.into(),
    ))
}

/// Returns when the window has the wrong size, and the user has stopped resizing.
pub(super) async fn wait_for_size_mismatch(fit: &mut watch::Receiver<Fit>) {
    while fit.wait_for(|fit| *fit == Fit::WrongSize).await.is_ok() {
        if timeout(SETTLED_AFTER, fit.changed()).await.is_err() {
            return;
        }
    }
    pending::<()>().await;
}

/// x2goagent also has windows for input only, and of one pixel.
fn is_visible(x: &RustConnection, window: Window) -> bool {
    let look = || -> Result<bool, ReplyError> {
        let class = x.get_window_attributes(window)?.reply()?.class;
        Ok(class == WindowClass::INPUT_OUTPUT && x.get_geometry(window)?.reply()?.width > 1)
    };
    look().unwrap_or(false)
}

fn fit(x: &RustConnection, root: Window, window: Window) -> Result<Fit, ReplyError> {
    let screen = x.get_geometry(root)?.reply()?;
    let now = x.get_geometry(window)?.reply()?;
    if (now.x, now.y, now.width, now.height) == (0, 0, screen.width, screen.height) {
        return Ok(Fit::Fits);
    }
    if x.get_window_attributes(window)?.reply()?.override_redirect {
        return Ok(Fit::WrongSize);
    }
    let [width, height] = [screen.width, screen.height].map(u32::from);
    let full = ConfigureWindowAux::new()
        .x(0)
        .y(0)
        .width(width)
        .height(height);
    x.configure_window(window, &full)?.check()?;
    Ok(Fit::Fits)
}

/// Follows section 4.1.5 of the ICCCM.
fn refuse_request(x: &RustConnection, window: Window) -> Result<(), ReplyError> {
    let now = x.get_geometry(window)?.reply()?;
    let unchanged = ConfigureNotifyEvent {
        response_type: CONFIGURE_NOTIFY_EVENT,
        event: window,
        window,
        width: now.width,
        height: now.height,
        ..ConfigureNotifyEvent::default()
    };
    x.send_event(false, window, EventMask::STRUCTURE_NOTIFY, unchanged)?
        .check()
}

/// Longer than the pauses while a user drags the edge of a window.
const SETTLED_AFTER: Duration = Duration::from_millis(700);
