//! The windows of a rootless session, for the toolbar of the page.

use std::collections::HashMap;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use x11rb::protocol::xproto::{AtomEnum, ConnectionExt as _, PropMode, Window};
use x11rb::rust_connection::RustConnection;
use x11rb::wrapper::ConnectionExt as _;

use super::openbox::Openbox;
use super::x11::{managed_windows, title_of};

#[derive(Clone, PartialEq, Eq, Serialize)]
pub(super) struct ListedWindow {
    pub(super) id: u32,
    pub(super) title: String,
    pub(super) is_active: bool,
}

/// The order in which windows have appeared. A resume creates the screen's windows anew, in another order, so each window of
/// the session keeps its serial number in a property.
struct SerialNumbers<'a> {
    session: &'a RustConnection,
    /// By the window on the screen.
    known: HashMap<Window, u32>,
}

impl SerialNumbers<'_> {
    /// Finds or assigns the number of a window on the screen. Only the title tells which window of the session it shows.
    fn look_up(&mut self, shown: Window, title: &str) -> Result<()> {
        if self.known.contains_key(&shown) {
            return Ok(());
        }
        let x = self.session;
        let name = x.intern_atom(false, b"_X2GOBROKER_SERIAL")?.reply()?.atom;
        let read = |window| {
            let property = x
                .get_property(false, window, name, AtomEnum::CARDINAL, 0, 1)
                .ok()?;
            property.reply().ok()?.value32()?.next()
        };
        let all = Vec::from_iter(
            managed_windows(x)?
                .into_iter()
                .map(|window| (window, read(window))),
        );
        let is_taken = |number: &u32| self.known.values().any(|known| known == number);
        let mut untaken = all
            .iter()
            .filter(|(_, number)| !number.as_ref().is_some_and(is_taken));
        let number = match untaken
            .find(|(window, _)| title_of(x, *window).is_ok_and(|found| found == title))
        {
            None => return Ok(()),
            Some((_, Some(number))) => *number,
            Some((window, None)) => {
                let numbers = all.iter().filter_map(|(_, number)| *number);
                let last = numbers.chain(self.known.values().copied()).max();
                let number = last.unwrap_or_default().saturating_add(1);
                x.change_property32(
                    PropMode::REPLACE,
                    *window,
                    name,
                    AtomEnum::CARDINAL,
                    &[number],
                )?
                .check()?;
                number
            }
        };
        self.known.insert(shown, number);
        Ok(())
    }

    /// Windows without a number come last. Forgets the windows that have gone.
    fn sort(&mut self, windows: &mut [ListedWindow]) {
        self.known
            .retain(|id, _| windows.iter().any(|window| window.id == *id));
        windows.sort_by_key(|window| self.known.get(&window.id).copied().unwrap_or(u32::MAX));
    }
}

/// Reports the list now and after each change, until that fails or the screen is closed. Blocks.
pub(super) fn watch(
    openbox: &Openbox,
    session: &RustConnection,
    report: impl Fn(Vec<ListedWindow>) -> Result<()>,
) -> Result<()> {
    openbox.watch_screen()?;
    let mut numbers = SerialNumbers {
        session,
        known: HashMap::new(),
    };
    let mut reported = None;
    loop {
        openbox.skip_changes()?;
        let active = openbox.active_window()?;
        let mut windows = Vec::new();
        for id in openbox.windows()? {
            openbox.watch(id)?;
            // The window may be gone by now.
            if let Ok(title) = openbox.title(id) {
                let _or_last = numbers.look_up(id, &title);
                windows.push(ListedWindow {
                    id,
                    title: proto::reason_line(&title),
                    is_active: active == Some(id),
                });
            }
        }
        numbers.sort(&mut windows);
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
