//! What pages and programs of 0.6.0 must still receive, although this version reads none of it. Delete this module, and the
//! fields that it fills, when [`runtime::OLDEST_MEMBER`] rises.

use proto::Text;

use crate::x11::Display;

/// Without it, a page would offer no transfers of folders.
pub(crate) const HAS_FOLDERS: bool = true;

/// A page shows the message of a download only if this is there, too.
pub(crate) fn warning(message: &Text) -> String {
    message.to_string()
}

/// After a downgrade, a connection would refuse the endpoints of a running desktop without it.
pub(crate) fn session_display(display: &Display) -> String {
    display.name()
}
