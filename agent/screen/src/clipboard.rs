//! Puts the browser's text into the clipboard of the session, and for KDrive, the session's text into that of the screen.
//!
//! x2goagent could fetch pasted text from the screen, but would not tell the programs of the session. A terminal that has
//! found the clipboard empty would keep its Paste command disabled.
//!
//! x2gokdriveclient 0.0.0.1 could offer copied text on the screen, but refuses requests without a time, as TigerVNC's are.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::xfixes::{ConnectionExt as _, SelectionEventMask};
use x11rb::protocol::xproto::{
    AtomEnum, ConnectionExt as _, EventMask, PropMode, SELECTION_NOTIFY_EVENT,
    SelectionNotifyEvent, SelectionRequestEvent, Window,
};
use x11rb::rust_connection::RustConnection;
use x11rb::wrapper::ConnectionExt as _;
use x11rb::{CURRENT_TIME, NONE};

use crate::x11::create_hidden_window;

x11rb::atom_manager! {
    Atoms: AtomsCookie { CLIPBOARD, INCR, PRIMARY, TARGETS, UTF8_STRING, }
}

/// The owner of a display's selections, once it has text.
pub(super) struct Clipboard {
    x: Arc<RustConnection>,
    window: Window,
    atoms: Atoms,
    /// None if the text is too long.
    text: watch::Sender<Option<Vec<u8>>>,
}

impl Clipboard {
    /// Starts a thread that answers the programs of this display.
    pub(super) fn start(x: RustConnection) -> Result<Self> {
        let window = create_hidden_window(&x)?;
        let atoms = Atoms::new(&x)?.reply()?;
        let (text, current) = watch::channel(None);
        let x = Arc::new(x);
        let for_thread = Arc::clone(&x);
        thread::spawn(move || {
            while let Ok(event) = for_thread.wait_for_event() {
                if let Event::SelectionRequest(request) = event {
                    let text = current.borrow().clone();
                    let _program_is_gone = answer(&for_thread, atoms, &request, text.as_deref());
                }
            }
        });
        Ok(Self {
            x,
            window,
            atoms,
            text,
        })
    }

    /// Blocks, so that the key that pastes arrives after the programs have looked at the clipboard.
    pub(super) fn set(&self, text: Vec<u8>) -> Result<()> {
        self.own(Some(text))?;
        thread::sleep(TIME_TO_LOOK);
        Ok(())
    }

    /// Starts a thread that offers here each text that is copied in `session`.
    pub(super) fn mirror(self, session: RustConnection) -> Result<()> {
        let window = create_hidden_window(&session)?;
        let atoms = Atoms::new(&session)?.reply()?;
        let (selection, utf_8) = (atoms.CLIPBOARD, atoms.UTF8_STRING);
        session.xfixes_query_version(2, 0)?.reply()?;
        session
            .xfixes_select_selection_input(
                window,
                selection,
                SelectionEventMask::SET_SELECTION_OWNER,
            )?
            .check()?;
        thread::spawn(move || -> Result<()> {
            loop {
                match session.wait_for_event()? {
                    Event::XfixesSelectionNotify(copy) if copy.owner != NONE => {
                        session.convert_selection(
                            window,
                            selection,
                            utf_8,
                            utf_8,
                            copy.timestamp,
                        )?;
                        session.flush()?;
                    }
                    Event::SelectionNotify(answer) if answer.property != NONE => {
                        let text = session
                            .get_property(
                                false,
                                window,
                                utf_8,
                                AtomEnum::ANY,
                                0,
                                MAX_COPY_BYTES / 4,
                            )?
                            .reply()?;
                        let is_whole = text.type_ != atoms.INCR && text.bytes_after == 0;
                        self.own(is_whole.then_some(text.value))?;
                    }
                    _ => {}
                }
            }
        });
        Ok(())
    }

    fn own(&self, text: Option<Vec<u8>>) -> Result<()> {
        self.text.send_replace(text);
        // Terminals paste the second one for Shift+Insert.
        for selection in [self.atoms.CLIPBOARD, self.atoms.PRIMARY] {
            self.x
                .set_selection_owner(self.window, selection, CURRENT_TIME)?
                .check()?;
        }
        Ok(())
    }
}

/// Follows section 2.2 of the ICCCM.
fn answer(
    x: &RustConnection,
    atoms: Atoms,
    request: &SelectionRequestEvent,
    text: Option<&[u8]>,
) -> Result<()> {
    let SelectionRequestEvent {
        requestor,
        target,
        mut property,
        ..
    } = *request;
    if target == atoms.TARGETS {
        let targets = [atoms.TARGETS, atoms.UTF8_STRING];
        x.change_property32(
            PropMode::REPLACE,
            requestor,
            property,
            AtomEnum::ATOM,
            &targets,
        )?;
    } else if let Some(text) = text.filter(|_| target == atoms.UTF8_STRING) {
        x.change_property8(PropMode::REPLACE, requestor, property, target, text)?;
    } else if let Some(text) = text.filter(|_| target == u32::from(AtomEnum::STRING)) {
        let text = String::from_utf8_lossy(text);
        let latin_1: Vec<u8> = text.chars().map(|c| c.try_into().unwrap_or(b'?')).collect();
        x.change_property8(PropMode::REPLACE, requestor, property, target, &latin_1)?;
    } else {
        property = NONE;
    }
    let done = SelectionNotifyEvent {
        response_type: SELECTION_NOTIFY_EVENT,
        sequence: 0,
        time: request.time,
        requestor,
        selection: request.selection,
        target,
        property,
    };
    x.send_event(false, requestor, EventMask::NO_EVENT, done)?;
    Ok(x.flush()?)
}

/// As with x2goagent. Programs send longer texts in parts.
const MAX_COPY_BYTES: u32 = 256 * 1024;
/// Programs don't tell when they are done. They need a few milliseconds, and users hardly notice this much.
const TIME_TO_LOOK: Duration = Duration::from_millis(200);
