//! The workarounds for rootless sessions whose windows come back in another order, or lose the focus.
//!
//! Symptom: after a resume, the window that the user has worked in is covered, and keys go to another one. Affects
//! x2goagent 3.5.99 and x2gokdrive 0.0.0.3.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use proto::SessionKind;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use x11rb::CURRENT_TIME;
use x11rb::protocol::xproto::{
    AtomEnum, ConfigureWindowAux, ConnectionExt as _, InputFocus, Window,
};
use x11rb::rust_connection::RustConnection;

use crate::openbox::Openbox;
use crate::x11::{Display, managed_windows, title_of};

/// What is known of the order before a resume.
pub(crate) enum OldOrder {
    /// x2goagent shows its topmost window first, so that each further one covers it.
    Reversed,
    /// The title of the window that had the focus.
    Focused(String),
}

impl OldOrder {
    /// Call this before the session has a client again. Only KDrive answers quickly then. Also prepares its windows.
    pub(crate) async fn read(kind: SessionKind, session: Display) -> Option<Self> {
        if !kind.is_kdrive() {
            return Some(Self::Reversed);
        }
        let title = spawn_blocking(move || {
            let x = session.connect()?;
            uncover_windows(&x)?;
            focused_title(&x)
        });
        let title = timeout(TIMEOUT, title).await;
        title.ok()?.ok()?.ok().map(Self::Focused)
    }

    /// If this fails, the user can still pick a window in the toolbar.
    pub(crate) async fn restore(self, screen: Display, session: Display) {
        let restored = spawn_blocking(move || -> Result<()> {
            let openbox = Openbox::connect(&screen)?;
            let n_expected = managed_windows(&session.connect()?)?.len();
            for _ in 0..MAX_PAUSES {
                if openbox.windows()?.len() >= n_expected {
                    break;
                }
                thread::sleep(PAUSE);
            }
            match self {
                Self::Reversed => openbox
                    .windows()?
                    .into_iter()
                    .rev()
                    .try_for_each(|window| openbox.activate(window)),
                Self::Focused(title) => activate_until_settled(&openbox, &title),
            }
        });
        let _or_other_order = timeout(TIMEOUT, restored).await;
    }
}

/// Moves the main windows so that a column of pixels of each is visible. Openbox maximises them again.
///
/// The client of KDrive hides a window that is fully covered when it first hears of it.
///
/// Symptom: after a resume, a window is missing from the toolbar. Affects x2gokdriveclient 0.0.0.1.
fn uncover_windows(x: &RustConnection) -> Result<()> {
    let is_main = |window: &Window| {
        let asked = x.get_property(
            false,
            *window,
            AtomEnum::WM_TRANSIENT_FOR,
            AtomEnum::ANY,
            0,
            1,
        );
        asked.is_ok_and(|asked| asked.reply().is_ok_and(|parent| parent.value.is_empty()))
    };
    for (window, column) in managed_windows(x)?.into_iter().filter(is_main).zip(0..) {
        let _has_gone = x
            .configure_window(window, &ConfigureWindowAux::new().x(column))?
            .check();
    }
    Ok(())
}

/// The client of KDrive names a window after it has shown it, and activates others while it restores their order.
fn activate_until_settled(openbox: &Openbox, title: &str) -> Result<()> {
    let has_title = |window: &Window| openbox.title(*window).is_ok_and(|found| found == title);
    let mut n_quiet_pauses = 0;
    for _ in 0..MAX_PAUSES {
        if openbox.active_window()?.filter(has_title).is_some() {
            n_quiet_pauses += 1;
        } else if let Some(window) = openbox.windows()?.into_iter().find(has_title) {
            n_quiet_pauses = 0;
            openbox.activate(window)?;
        }
        if n_quiet_pauses == SETTLED_PAUSES {
            break;
        }
        thread::sleep(PAUSE);
    }
    Ok(())
}

/// Starts a thread that keeps the focus of a KDrive session on the screen's active window, until the screen is closed.
///
/// The client of KDrive reports a window as focused if it has ever had the focus. Whenever it reports a move or a new
/// order, KDrive gives the focus to that window.
///
/// Symptom: keys go to a covered window, and a click does not help. Affects x2gokdriveclient 0.0.0.1.
pub(crate) fn follow_active_window(screen: Display, session: Display) {
    thread::spawn(move || -> Result<()> {
        let (openbox, session) = (Openbox::connect(&screen)?, session.connect()?);
        loop {
            if let Some(active) = openbox.active_window()? {
                let _has_gone = openbox
                    .title(active)
                    .and_then(|title| focus(&session, &title));
            }
            thread::sleep(FOCUS_PAUSE);
        }
    });
}

/// Only the title tells which window of the session a window of the screen shows.
fn focus(x: &RustConnection, title: &str) -> Result<()> {
    if focused_title(x).is_ok_and(|focused| focused == title) {
        return Ok(());
    }
    let mut from_top = managed_windows(x)?.into_iter().rev();
    if let Some(window) = from_top.find(|window| title_of(x, *window).is_ok_and(|it| it == title)) {
        x.set_input_focus(InputFocus::PARENT, window, CURRENT_TIME)?
            .check()?;
    }
    Ok(())
}

/// Toolkits give the focus to a child without a title.
fn focused_title(x: &RustConnection) -> Result<String> {
    let mut window = x.get_input_focus()?.reply()?.focus;
    loop {
        let tree = x.query_tree(window)?.reply()?;
        if tree.parent == tree.root {
            return title_of(x, window);
        }
        window = tree.parent;
    }
}

/// No event tells when the client has reported a window.
const FOCUS_PAUSE: Duration = Duration::from_millis(150);
const PAUSE: Duration = Duration::from_millis(20);
/// Openbox takes some hundredths of a second for a window.
const MAX_PAUSES: usize = 150;
const SETTLED_PAUSES: usize = 15;
const TIMEOUT: Duration = Duration::from_secs(10);
