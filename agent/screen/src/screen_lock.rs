//! Notices when a screen lock covers a desktop.
//!
//! Lockers have no common interface, but all cover the screen with a window that bypasses the window manager, and grab
//! the keyboard. A screen saver that asks for no password looks the same, and counts until the user wakes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use x11rb::CURRENT_TIME;
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{
    AtomEnum, ChangeWindowAttributesAux, ConnectionExt as _, EventMask, GrabMode, GrabStatus,
    MapState, Window, WindowClass,
};
use x11rb::rust_connection::RustConnection;

use crate::x11::{create_hidden_window, root_of};

/// Whether the desktop is locked. Clones share the state.
#[derive(Clone, Default)]
pub(super) struct ScreenLock(Arc<AtomicBool>);

/// Keeps a [`ScreenLock`] up to date.
pub(super) struct LockWatch {
    x: RustConnection,
    hidden: Window,
    lock: ScreenLock,
}

/// What lies on the screen.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cover {
    None,
    /// A window that looks like a lock, but leaves the keyboard alone, at least so far.
    Overlay,
    Lock,
}

impl ScreenLock {
    pub(super) fn is_locked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, is_locked: bool) {
        self.0.store(is_locked, Ordering::Relaxed);
    }
}

impl LockWatch {
    /// Sets `lock` before it returns.
    pub(super) fn new(x: RustConnection, lock: ScreenLock) -> Result<Self> {
        let events = ChangeWindowAttributesAux::new().event_mask(EventMask::SUBSTRUCTURE_NOTIFY);
        x.change_window_attributes(root_of(&x)?, &events)?;
        let hidden = create_hidden_window(&x)?;
        let watch = Self { x, hidden, lock };
        watch.lock.set(watch.cover()? == Cover::Lock);
        Ok(watch)
    }

    /// Starts a thread that reports each change. If the display goes away, the last state stays.
    pub(super) fn start(self, report: impl Fn(bool) + Send + 'static) {
        thread::spawn(move || -> Result<()> {
            loop {
                let was_locked = self.lock.is_locked();
                if was_locked {
                    self.wait_for_unlock()?;
                } else {
                    self.wait_for_lock()?;
                }
                self.lock.set(!was_locked);
                report(!was_locked);
            }
        });
    }

    fn wait_for_lock(&self) -> Result<()> {
        loop {
            match self.cover()? {
                Cover::Lock => return Ok(()),
                // A grab causes no event.
                Cover::Overlay => {}
                Cover::None => drop(self.x.wait_for_event()?),
            }
            thread::sleep(PAUSE);
        }
    }

    fn wait_for_unlock(&self) -> Result<()> {
        let mut n_clear = 0;
        while n_clear < CLEAR_LOOKS {
            if self.cover()? == Cover::Lock {
                n_clear = 0;
            } else {
                n_clear += 1;
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn cover(&self) -> Result<Cover> {
        while self.x.poll_for_event()?.is_some() {}
        let mut windows = self.x.query_tree(root_of(&self.x)?)?.reply()?.children;
        // A window may be gone by now.
        windows.retain(|&window| self.is_cover(window).unwrap_or(false));
        let is_of_saver = |&window: &Window| self.is_of_saver(window).unwrap_or(false);
        Ok(if windows.is_empty() {
            Cover::None
        } else if windows.iter().any(is_of_saver) || self.is_keyboard_grabbed()? {
            Cover::Lock
        } else {
            Cover::Overlay
        })
    }

    /// The window need not fill the screen, since anybody can enlarge the browser faster than a locker follows.
    fn is_cover(&self, window: Window) -> Result<bool> {
        let attributes = self.x.get_window_attributes(window)?.reply()?;
        if !attributes.override_redirect
            || attributes.map_state != MapState::VIEWABLE
            || attributes.class != WindowClass::INPUT_OUTPUT
        {
            return Ok(false);
        }
        let place = self.x.get_geometry(window)?.reply()?;
        Ok((place.x, place.y) == (0, 0) && place.width.min(place.height) >= MIN_COVER_SIDE)
    }

    /// The savers of MATE and XFCE count without a grab, which they release now and then to renew it.
    fn is_of_saver(&self, window: Window) -> Result<bool> {
        let class = self
            .x
            .get_property(false, window, AtomEnum::WM_CLASS, AtomEnum::ANY, 0, 64)?;
        Ok(String::from_utf8_lossy(&class.reply()?.value).contains("screensaver"))
    }

    /// A grab for a hidden window always fails, so this disturbs no program. The reason tells of another grab.
    fn is_keyboard_grabbed(&self) -> Result<bool> {
        let mode = GrabMode::ASYNC;
        let grab = self
            .x
            .grab_keyboard(false, self.hidden, CURRENT_TIME, mode, mode)?;
        Ok(grab.reply()?.status == GrabStatus::ALREADY_GRABBED)
    }
}

/// Shorter than anybody needs to leave a computer to another person.
const PAUSE: Duration = Duration::from_millis(250);
/// A locker may replace its window when the screen changes.
const CLEAR_LOOKS: u32 = 4;
/// The side of the smallest screen.
const MIN_COVER_SIDE: u16 = 200;
