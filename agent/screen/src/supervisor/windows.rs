//! The windows that the user of an application's session has not closed.
//!
//! x2goagent unmaps a window that is minimised in X2Go Client, or is on another workspace there. So a window counts from its
//! appearance until its program destroys or withdraws it (ICCCM 4.1.4).

use std::collections::BTreeSet;
use std::os::fd::{AsFd as _, BorrowedFd};

use anyhow::Result;
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::xproto::{
    AtomEnum, ChangeWindowAttributesAux, ConnectionExt as _, EventMask, Window,
};
use x11rb::rust_connection::RustConnection;

use crate::startup::is_visible;
use crate::workarounds::rootless_exit::map_placeholder;
use crate::x11::{Display, managed_windows, root_of};

pub(super) struct WindowTracker {
    /// None if the display can't be opened, or has been closed.
    x: Option<RustConnection>,
    open: BTreeSet<Window>,
    /// A splash screen does not count: a long pause can follow it.
    has_had_window: bool,
    placeholder: Option<Window>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WindowState {
    NoneYet,
    Open,
    AllClosed,
    NoDisplay,
}

impl WindowTracker {
    /// Watches the display in the environment.
    pub(super) fn connect() -> Self {
        let connect = || {
            let x = Display::of_user(&std::env::var("DISPLAY")?)?.connect()?;
            let events =
                ChangeWindowAttributesAux::new().event_mask(EventMask::SUBSTRUCTURE_NOTIFY);
            x.change_window_attributes(root_of(&x)?, &events)?.check()?;
            anyhow::Ok(x)
        };
        Self {
            x: connect().ok(),
            open: BTreeSet::new(),
            has_had_window: false,
            placeholder: None,
        }
    }

    /// Blocks until the display has answered.
    pub(super) fn observe(&mut self) -> WindowState {
        if self.scan().is_err() {
            self.x = None;
        }
        match self.x {
            None => WindowState::NoDisplay,
            Some(_) if !self.open.is_empty() => WindowState::Open,
            Some(_) if self.has_had_window => WindowState::AllClosed,
            Some(_) => WindowState::NoneYet,
        }
    }

    /// Handles the events that have arrived, and returns whether there were any. If not, the socket signals the next one.
    pub(super) fn read_events(&mut self) -> bool {
        let events = self
            .x
            .iter()
            .flat_map(|x| std::iter::from_fn(|| x.poll_for_event().ok()?));
        let mut has_events = false;
        for event in events.take(MAX_EVENTS) {
            has_events = true;
            match &event {
                Event::UnmapNotify(withdrawn) if event.sent_event() => {
                    self.open.remove(&withdrawn.window)
                }
                // Its ID can return before the next scan.
                Event::DestroyNotify(destroyed) => self.open.remove(&destroyed.window),
                Event::ReparentNotify(embedded) => self.open.remove(&embedded.window),
                _ => continue,
            };
        }
        has_events
    }

    /// Keeps x2goagent from ending the session for its lack of windows.
    pub(super) fn prevent_exit(&mut self) {
        if let (Some(x), None) = (&self.x, self.placeholder) {
            self.placeholder = map_placeholder(x).ok();
        }
    }

    pub(super) fn allow_exit(&mut self) {
        if let (Some(x), Some(placeholder)) = (&self.x, self.placeholder.take()) {
            // The next observation notices a closed display.
            let _ = x.destroy_window(placeholder).map(|sent| sent.check());
        }
    }

    pub(super) fn socket(&self) -> Option<BorrowedFd<'_>> {
        self.x.as_ref().map(|x| x.stream().as_fd())
    }

    fn scan(&mut self) -> Result<()> {
        let Some(x) = &self.x else { return Ok(()) };
        for window in managed_windows(x)? {
            // A window may be gone by now.
            if !self.open.contains(&window) && is_visible(x, window).unwrap_or(false) {
                self.open.insert(window);
                self.has_had_window |= !is_splash(x, window).unwrap_or(true);
            }
        }
        Ok(())
    }
}

fn is_splash(x: &RustConnection, window: Window) -> Result<bool> {
    let atom = |name: &str| anyhow::Ok(x.intern_atom(false, name.as_bytes())?.reply()?.atom);
    let types = x.get_property(
        false,
        window,
        atom("_NET_WM_WINDOW_TYPE")?,
        AtomEnum::ATOM,
        0,
        1,
    )?;
    let preferred = types.reply()?.value32().and_then(|mut types| types.next());
    Ok(preferred == Some(atom("_NET_WM_WINDOW_TYPE_SPLASH")?))
}

/// For one call, so that a flood does not keep the supervisor from its children.
const MAX_EVENTS: usize = 1000;
