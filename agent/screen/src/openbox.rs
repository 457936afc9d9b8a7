//! The window manager on the screen of a rootless session, and requests to it (Extended Window Manager Hints).

use std::time::Duration;
use std::{fs, thread};

use agent::host::browser_programs::OPENBOX;
use anyhow::{Context as _, Result, bail};
use tokio::process::Child;
use tokio::time::{sleep, timeout};
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::xproto::{
    Atom, AtomEnum, ChangeWindowAttributesAux, ClientMessageEvent, ConnectionExt as _, EventMask,
    Window,
};
use x11rb::rust_connection::RustConnection;

use super::commands::last_log_line;
use super::vnc_server::VncServer;
use super::x11::{Display, root_of, title_of};

x11rb::atom_manager! {
    Atoms: AtomsCookie {
        _NET_ACTIVE_WINDOW, _NET_CLIENT_LIST, _NET_CLIENT_LIST_STACKING, _NET_FRAME_EXTENTS, _NET_MOVERESIZE_WINDOW,
        _NET_WM_NAME, _NET_WM_WINDOW_TYPE, _NET_WM_WINDOW_TYPE_DIALOG, _NET_WORKAREA,
    }
}

/// A connection to a screen that Openbox manages. Its methods block.
pub(crate) struct Openbox {
    x: RustConnection,
    root: Window,
    atoms: Atoms,
}

/// An event on the screen that bears on which window is active.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScreenEvent {
    Resized,
    /// The session's client has asked Openbox to activate a main window.
    ClientActivated(Window),
    /// We have asked for that, or the client has for a dialog. Clicks and keys cause no request.
    Activated(Window),
}

/// Returns Openbox when it manages the screen.
pub(super) async fn start(vnc: &VncServer) -> Result<Child> {
    let [settings, log] = ["openbox.xml", "openbox.log"].map(|name| vnc.folder().join(name));
    fs::write(&settings, include_str!("openbox.xml"))?;
    let mut command = vnc.screen.display.command(OPENBOX);
    command
        .args(["--sm-disable", "--config-file"])
        .arg(settings);
    // It would write to the home folder, which may be full.
    command
        .env("XDG_CACHE_HOME", vnc.folder())
        .stderr(fs::File::create(&log)?);
    let mut process = command.spawn().context("Openbox can't be started")?;
    let openbox = Openbox::connect(&vnc.screen.display)?;
    let ready = async {
        // It sets this last, after it has looked for existing windows.
        while openbox
            .property(openbox.root, openbox.atoms._NET_CLIENT_LIST)?
            .is_none()
        {
            sleep(PAUSE).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        ready = timeout(START_TIMEOUT, ready) => ready.context("Openbox does not start")??,
        _ = process.wait() => bail!("Openbox does not start: {}", last_log_line(&log)),
    }
    thread::spawn(move || openbox.keep_windows_on_screen());
    Ok(process)
}

impl Openbox {
    pub(crate) fn connect(screen: &Display) -> Result<Self> {
        let x = screen.connect()?;
        let atoms = Atoms::new(&x)?.reply()?;
        Ok(Self {
            root: root_of(&x)?,
            atoms,
            x,
        })
    }

    /// Returns the windows in the order in which they have appeared.
    pub(crate) fn windows(&self) -> Result<Vec<Window>> {
        Ok(self
            .property(self.root, self.atoms._NET_CLIENT_LIST)?
            .unwrap_or_default())
    }

    pub(crate) fn windows_from_bottom(&self) -> Result<Vec<Window>> {
        Ok(self
            .property(self.root, self.atoms._NET_CLIENT_LIST_STACKING)?
            .unwrap_or_default())
    }

    pub(crate) fn active_window(&self) -> Result<Option<Window>> {
        Ok(self
            .property(self.root, self.atoms._NET_ACTIVE_WINDOW)?
            .and_then(|mut windows| windows.pop()))
    }

    pub(crate) fn title(&self, window: Window) -> Result<String> {
        title_of(&self.x, window)
    }

    /// Raises a window with its dialogs, and gives it the focus.
    pub(crate) fn activate(&self, window: Window) -> Result<()> {
        self.request(
            window,
            self.atoms._NET_ACTIVE_WINDOW,
            [FROM_PAGER, 0, 0, 0, 0],
        )
    }

    /// Makes [`Self::wait_for_change`] return for the properties of this window.
    pub(crate) fn watch(&self, window: Window) -> Result<()> {
        let events = ChangeWindowAttributesAux::new()
            .event_mask(EventMask::PROPERTY_CHANGE | EventMask::STRUCTURE_NOTIFY);
        self.x
            .change_window_attributes(window, &events)?
            .ignore_error();
        Ok(self.x.flush()?)
    }

    pub(crate) fn watch_screen(&self) -> Result<()> {
        self.watch(self.root)
    }

    /// Returns when windows have come or gone, or a title or the focus has changed.
    pub(crate) fn wait_for_change(&self) -> Result<()> {
        let Atoms {
            _NET_ACTIVE_WINDOW: focus,
            _NET_CLIENT_LIST: list,
            _NET_WM_NAME: title,
            ..
        } = self.atoms;
        let watched = [focus, list, title, AtomEnum::WM_NAME.into()];
        while !matches!(self.x.wait_for_event()?, Event::PropertyNotify(changed) if watched.contains(&changed.atom))
        {
        }
        Ok(())
    }

    /// Drops the changes so far.
    pub(crate) fn skip_changes(&self) -> Result<()> {
        while self.x.poll_for_event()?.is_some() {}
        Ok(())
    }

    /// Makes [`Self::take_events`] return the events from now on.
    pub(crate) fn watch_events(&self) -> Result<()> {
        let events = ChangeWindowAttributesAux::new()
            .event_mask(EventMask::STRUCTURE_NOTIFY | EventMask::SUBSTRUCTURE_NOTIFY);
        Ok(self
            .x
            .change_window_attributes(self.root, &events)?
            .check()?)
    }

    /// Returns the events since the last call, without waiting.
    pub(crate) fn take_events(&self) -> Result<Vec<ScreenEvent>> {
        let mut events = Vec::new();
        while let Some(event) = self.x.poll_for_event()? {
            events.push(match event {
                Event::ConfigureNotify(changed) if changed.window == self.root => {
                    ScreenEvent::Resized
                }
                Event::ClientMessage(request) if request.type_ == self.atoms._NET_ACTIVE_WINDOW => {
                    let [source, ..] = request.data.as_data32();
                    if source == FROM_PAGER || self.is_dialog(request.window) {
                        ScreenEvent::Activated(request.window)
                    } else {
                        ScreenEvent::ClientActivated(request.window)
                    }
                }
                _ => continue,
            });
        }
        Ok(events)
    }

    fn is_dialog(&self, window: Window) -> bool {
        let types = self.property(window, self.atoms._NET_WM_WINDOW_TYPE);
        matches!(types, Ok(Some(types)) if types.contains(&self.atoms._NET_WM_WINDOW_TYPE_DIALOG))
    }

    /// Openbox leaves a dialog as large as it was on a larger screen, with its buttons out of reach.
    fn keep_windows_on_screen(&self) -> Result<()> {
        self.watch_screen()?;
        self.remove_work_area()?;
        loop {
            match self.x.wait_for_event()? {
                Event::PropertyNotify(changed) if changed.atom == self.atoms._NET_WORKAREA => {
                    self.remove_work_area()?;
                    continue;
                }
                Event::ConfigureNotify(_) => {}
                Event::PropertyNotify(changed) if changed.atom == self.atoms._NET_CLIENT_LIST => {}
                _ => continue,
            }
            for window in self.windows()? {
                let _has_gone = self.move_onto_screen(window);
            }
        }
    }

    /// When the screen has grown, the client of KDrive reads this before Openbox has updated it, and never again. There is
    /// no panel, so the work area is the whole screen anyway.
    fn remove_work_area(&self) -> Result<()> {
        Ok(self
            .x
            .delete_property(self.root, self.atoms._NET_WORKAREA)?
            .check()?)
    }

    fn move_onto_screen(&self, window: Window) -> Result<()> {
        let screen = self.x.get_geometry(self.root)?.reply()?;
        let size = self.x.get_geometry(window)?.reply()?;
        let place = self
            .x
            .translate_coordinates(window, self.root, 0, 0)?
            .reply()?;
        let borders = self
            .property(window, self.atoms._NET_FRAME_EXTENTS)?
            .unwrap_or_default();
        let [left, right, top, bottom] = borders.try_into().unwrap_or_default();
        let horizontal = Span::new(place.dst_x, size.width, [left, right]);
        let vertical = Span::new(place.dst_y, size.height, [top, bottom]);
        if horizontal.is_within(screen.width) && vertical.is_within(screen.height) {
            return Ok(());
        }
        let [x, width] = horizontal.fitted(screen.width);
        let [y, height] = vertical.fitted(screen.height);
        self.request(
            window,
            self.atoms._NET_MOVERESIZE_WINDOW,
            [MOVE_AND_RESIZE, x, y, width, height],
        )
    }

    fn property(&self, window: Window, name: Atom) -> Result<Option<Vec<u32>>> {
        let found = self
            .x
            .get_property(false, window, name, AtomEnum::ANY, 0, MAX_WORDS)?
            .reply()?;
        Ok(found.value32().map(Iterator::collect))
    }

    fn request(&self, window: Window, name: Atom, data: [u32; 5]) -> Result<()> {
        let receivers = EventMask::SUBSTRUCTURE_REDIRECT | EventMask::SUBSTRUCTURE_NOTIFY;
        let message = ClientMessageEvent::new(32, window, name, data);
        Ok(self
            .x
            .send_event(false, self.root, receivers, message)?
            .check()?)
    }
}

/// The extent of a window's frame along one axis.
#[derive(Clone, Copy)]
struct Span {
    start: i64,
    length: u32,
    borders: u32,
}

impl Span {
    fn new(content_start: i16, content_length: u16, [before, after]: [u32; 2]) -> Self {
        let borders = before.saturating_add(after);
        Self {
            start: i64::from(content_start) - i64::from(before),
            length: borders.saturating_add(content_length.into()),
            borders,
        }
    }

    fn is_within(self, screen: u16) -> bool {
        self.start >= 0 && self.start + i64::from(self.length) <= screen.into()
    }

    /// Returns the start of the frame and the length of the content, as near to the present ones as the screen allows.
    fn fitted(self, screen: u16) -> [u32; 2] {
        let length = self.length.min(screen.into());
        let start = u32::try_from(self.start).unwrap_or_default();
        [
            start.min(u32::from(screen) - length),
            length.saturating_sub(self.borders).max(1),
        ]
    }
}

/// The source of a request that the user has made directly.
const FROM_PAGER: u32 = 2;
/// North-west gravity, and the flags for the position and the size.
const MOVE_AND_RESIZE: u32 = 1 | 0xf << 8 | FROM_PAGER << 12;
/// More windows than a page shows.
const MAX_WORDS: u32 = 256;
const PAUSE: Duration = Duration::from_millis(10);
/// A start takes a tenth of a second on an idle server, and seconds if the fonts have no cache.
const START_TIMEOUT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::Span;

    #[test]
    fn window_is_moved_first_and_shrunk_only_if_it_must() {
        for (start, length, expected) in [
            (120, 300, None),
            (20, 575, None),
            (20, 576, Some([0, 575])),
            (400, 300, Some([275, 300])),
            (-50, 300, Some([0, 300])),
            (100, 2000, Some([0, 575])),
        ] {
            let span = Span::new(start, length, [20, 5]);
            assert_eq!(
                (!span.is_within(600)).then(|| span.fitted(600)),
                expected,
                "{start}, {length}"
            );
        }
    }
}
