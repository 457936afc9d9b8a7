//! The workaround for a copy that x2goagent can't pass on.

use anyhow::Result;
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{AtomEnum, ConnectionExt as _};
use x11rb::rust_connection::RustConnection;
use x11rb::wrapper::ConnectionExt as _;

use crate::x11::root_of;

/// Removes the text that the VNC server has last fetched from x2goagent. Blocks.
///
/// x2goagent reports success for a copy that is too long for one X request. TigerVNC leaves the previous text in a
/// property of its window, and would send that again.
///
/// Symptom: after a copy of more than 256 KB, the browser gets the previous copy. Affects x2goagent 3.5.99.
pub(crate) fn forget_last_copy(screen: &RustConnection) -> Result<()> {
    let root = root_of(screen)?;
    let utf_8 = screen.intern_atom(false, b"UTF8_STRING")?.reply()?.atom;
    for window in screen.query_tree(root)?.reply()?.children {
        for property in [utf_8, AtomEnum::STRING.into()] {
            screen.delete_property(window, property)?.ignore_error();
        }
    }
    screen.sync()?;
    // Each client is told of new keymaps.
    while screen.poll_for_event()?.is_some() {}
    Ok(())
}
