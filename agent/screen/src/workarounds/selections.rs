//! The workaround for a clipboard whose owner has ended, as the connection of a browser does.

use std::thread;

use anyhow::Result;
use tokio::sync::oneshot;
use x11rb::connection::Connection as _;
use x11rb::protocol::Event;
use x11rb::protocol::xproto::{
    AtomEnum, ConnectionExt as _, EventMask, SELECTION_NOTIFY_EVENT, SelectionNotifyEvent,
};
use x11rb::{CURRENT_TIME, NONE};

use crate::x11::{Display, root_of};

/// Owns the selections that have no owner, until somebody copies something or the session ends.
///
/// x2goagent hands a selection to its client only from a living owner.
///
/// Symptom: after a paste in a browser, nothing can be pasted from X2Go Client. Affects x2goagent 3.5.99.
pub(crate) async fn hold_orphans(display: Display) {
    // Tells operators what is left of this process.
    let _or_old_name = std::fs::write("/proc/self/comm", "empty-clipboard");
    let (done, outcome) = oneshot::channel();
    thread::spawn(move || done.send(hold(&display)));
    let _or_session_has_ended = outcome.await;
}

fn hold(display: &Display) -> Result<()> {
    let x = display.connect()?;
    let root = root_of(&x)?;
    let mut held = Vec::new();
    for selection in [
        x.intern_atom(false, b"CLIPBOARD")?.reply()?.atom,
        AtomEnum::PRIMARY.into(),
    ] {
        if x.get_selection_owner(selection)?.reply()?.owner == NONE {
            x.set_selection_owner(root, selection, CURRENT_TIME)?
                .check()?;
            held.push(selection);
        }
    }
    while !held.is_empty() {
        match x.wait_for_event()? {
            Event::SelectionClear(lost) => held.retain(|selection| *selection != lost.selection),
            Event::SelectionRequest(request) => {
                let refusal = SelectionNotifyEvent {
                    response_type: SELECTION_NOTIFY_EVENT,
                    time: request.time,
                    requestor: request.requestor,
                    selection: request.selection,
                    target: request.target,
                    ..SelectionNotifyEvent::default()
                };
                x.send_event(false, request.requestor, EventMask::NO_EVENT, refusal)?;
                x.flush()?;
            }
            _ => {}
        }
    }
    Ok(())
}
