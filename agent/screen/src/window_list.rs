//! The windows of a rootless session, for the toolbar of the page.

use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use super::openbox::Openbox;

#[derive(Clone, PartialEq, Eq, Serialize)]
pub(super) struct ListedWindow {
    pub(super) id: u32,
    pub(super) title: String,
    pub(super) is_active: bool,
}

/// Reports the list now and after each change, until that fails or the screen is closed. Blocks.
pub(super) fn watch(
    openbox: &Openbox,
    report: impl Fn(Vec<ListedWindow>) -> Result<()>,
) -> Result<()> {
    openbox.watch_screen()?;
    let mut reported = None;
    loop {
        openbox.skip_changes()?;
        let active = openbox.active_window()?;
        let mut windows = Vec::new();
        for id in openbox.windows()? {
            openbox.watch(id)?;
            // The window may be gone by now.
            if let Ok(title) = openbox.title(id) {
                windows.push(ListedWindow {
                    id,
                    title: proto::reason_line(&title),
                    is_active: active == Some(id),
                });
            }
        }
        if reported.as_ref() != Some(&windows) {
            reported = Some(windows.clone());
            report(windows)?;
        }
        openbox.wait_for_change()?;
        thread::sleep(PAUSE);
    }
}

/// Some programs show their progress in the title, many times a second.
const PAUSE: Duration = Duration::from_millis(100);
