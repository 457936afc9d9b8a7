//! Puts the browser's text into the clipboard of the session.
//!
//! x2goagent could fetch it from the screen, but would not tell the programs of the session. A terminal that has found
//! the clipboard empty would keep its Paste command disabled.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::watch;
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::xproto::{
    AtomEnum, ConnectionExt as _, CreateWindowAux, EventMask, PropMode, SELECTION_NOTIFY_EVENT,
    SelectionNotifyEvent, SelectionRequestEvent, Window, WindowClass,
};
use x11rb::rust_connection::RustConnection;
use x11rb::wrapper::ConnectionExt as _;
use x11rb::{CURRENT_TIME, NONE};

use crate::x11::root_of;

x11rb::atom_manager! {
    Atoms: AtomsCookie { CLIPBOARD, PRIMARY, TARGETS, UTF8_STRING, }
}

/// The owner of the session's selections after a paste.
pub(super) struct Clipboard {
    x: Arc<RustConnection>,
    window: Window,
    atoms: Atoms,
    text: watch::Sender<Vec<u8>>,
}

impl Clipboard {
    /// Starts a thread that answers the programs of this display.
    pub(super) fn start(x: RustConnection) -> Result<Self> {
        let root = root_of(&x)?;
        let window = x.generate_id()?;
        let atoms = Atoms::new(&x)?.reply()?;
        let class = WindowClass::INPUT_ONLY;
        x.create_window(
            0,
            window,
            root,
            0,
            0,
            1,
            1,
            0,
            class,
            0,
            &CreateWindowAux::new(),
        )?;
        let (text, current) = watch::channel(Vec::new());
        let x = Arc::new(x);
        let for_thread = Arc::clone(&x);
        thread::spawn(move || {
            while let Ok(event) = for_thread.wait_for_event() {
                if let Event::SelectionRequest(request) = event {
                    let text = current.borrow().clone();
                    let _program_is_gone = answer(&for_thread, atoms, &request, &text);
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
        self.text.send_replace(text);
        // Terminals paste the second one for Shift+Insert.
        for selection in [self.atoms.CLIPBOARD, self.atoms.PRIMARY] {
            self.x
                .set_selection_owner(self.window, selection, CURRENT_TIME)?
                .check()?;
        }
        thread::sleep(TIME_TO_LOOK);
        Ok(())
    }
}

/// Follows section 2.2 of the ICCCM.
fn answer(
    x: &RustConnection,
    atoms: Atoms,
    request: &SelectionRequestEvent,
    text: &[u8],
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
    } else if target == atoms.UTF8_STRING {
        x.change_property8(PropMode::REPLACE, requestor, property, target, text)?;
    } else if target == u32::from(AtomEnum::STRING) {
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

/// Programs don't tell when they are done. They need a few milliseconds, and users hardly notice this much.
const TIME_TO_LOOK: Duration = Duration::from_millis(200);
