//! The workarounds for rootless sessions whose windows come back in another order.
//!
//! Symptom: after a resume, the window that the user has worked in is covered, and keys go to another one. Affects
//! x2goagent 3.5.99 and x2gokdrive 0.0.0.3.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use proto::SessionKind;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use x11rb::protocol::xproto::{ConnectionExt as _, MapState, WindowClass};
use x11rb::rust_connection::RustConnection;

use crate::openbox::Openbox;
use crate::x11::{Display, root_of, title_of};

/// What is known of the order before a resume.
pub(crate) enum OldOrder {
    /// x2goagent shows its topmost window first, so that each further one covers it.
    Reversed,
    /// The title of the window that had the focus.
    Focused(String),
}

impl OldOrder {
    /// Call this before the session has a client again. Only KDrive answers quickly then.
    pub(crate) async fn read(kind: SessionKind, session: Display) -> Option<Self> {
        if !kind.is_kdrive() {
            return Some(Self::Reversed);
        }
        let title = timeout(TIMEOUT, spawn_blocking(move || focused_title(&session))).await;
        title.ok()?.ok()?.ok().map(Self::Focused)
    }

    /// If this fails, the user can still pick a window in the toolbar.
    pub(crate) async fn restore(self, screen: Display, session: Display) {
        let restored = spawn_blocking(move || -> Result<()> {
            let openbox = Openbox::connect(&screen)?;
            let n_expected = count_windows(&session.connect()?)?;
            for _ in 0..MAX_PAUSES {
                if openbox.windows()?.len() >= n_expected {
                    break;
                }
                thread::sleep(PAUSE);
            }
            let mut windows = openbox.windows()?;
            if let Self::Focused(title) = self {
                windows.retain(|window| openbox.title(*window).is_ok_and(|found| found == title));
            }
            windows
                .into_iter()
                .rev()
                .try_for_each(|window| openbox.activate(window))
        });
        let _or_other_order = timeout(TIMEOUT, restored).await;
    }
}

/// Toolkits give the focus to a child without a title.
fn focused_title(session: &Display) -> Result<String> {
    let x = session.connect()?;
    let mut window = x.get_input_focus()?.reply()?.focus;
    loop {
        let tree = x.query_tree(window)?.reply()?;
        if tree.parent == tree.root {
            return title_of(&x, window);
        }
        window = tree.parent;
    }
}

/// Counts the windows that a window manager gets.
fn count_windows(x: &RustConnection) -> Result<usize> {
    let children = x.query_tree(root_of(x)?)?.reply()?.children;
    let asked: Result<Vec<_>, _> = children
        .into_iter()
        .map(|window| x.get_window_attributes(window))
        .collect();
    let windows = asked?.into_iter().filter_map(|answer| answer.reply().ok());
    let managed = windows.filter(|window| {
        window.map_state == MapState::VIEWABLE
            && window.class == WindowClass::INPUT_OUTPUT
            && !window.override_redirect
    });
    Ok(managed.count())
}

const PAUSE: Duration = Duration::from_millis(20);
/// Openbox takes some hundredths of a second for a window.
const MAX_PAUSES: usize = 150;
const TIMEOUT: Duration = Duration::from_secs(10);
